/** Circuit breaker tests as transcripts of timed events and resulting states. */

import { expect, test } from 'vitest';
import { admits, type Circuit, type CircuitEvent, CLOSED, shareOf, step } from './circuit-breaker.ts';

/**
 * Runs `time event` lines; `look` only prints the state. Jitter is fixed at its midpoint, so times are exact.
 */
function transcript(lines: string): string {
  let circuit: Circuit = CLOSED;
  return lines
    .trim()
    .split('\n')
    .map((line) => {
      const [time = '', event = ''] = line.trim().split(/\s+/);
      const nowMs = Number(time);
      if (event !== 'look') circuit = step(circuit, event as CircuitEvent, nowMs, 0.5);
      return `${time.padStart(6)} ${event.padEnd(9)} ${describe(circuit, nowMs)}`;
    })
    .join('\n');
}

function describe(circuit: Circuit, nowMs: number): string {
  const share = Math.round(shareOf(circuit, nowMs) * 100);
  const detail =
    circuit.state === 'open'
      ? `until ${circuit.untilMs} (${circuit.trips}${circuit.isSlow ? ', slow' : ''})`
      : circuit.state === 'closed'
        ? `${share}%${circuit.timeouts > 0 ? ` silences ${circuit.timeouts}` : ''}`
        : `(${circuit.trips})`;
  return `${circuit.state} ${detail}, admits ${admits(circuit, nowMs)}`;
}

test('opens on failure, reopens after a failed trial and recovers with slow start', () => {
  expect(
    transcript(`
      0 answered
      100 broken
      599 look
      600 look
      600 trial
      601 look
      650 broken
      1650 trial
      1700 answered
      1700 look
      6700 look
      11700 look
      12000 broken
    `),
  ).toMatchInlineSnapshot(`
    "     0 answered  closed 100%, admits all
       100 broken    open until 600 (1), admits none
       599 look      open until 600 (1), admits none
       600 look      open until 600 (1), admits trial
       600 trial     half-open (1), admits none
       601 look      half-open (1), admits none
       650 broken    open until 1650 (2), admits none
      1650 trial     half-open (2), admits none
      1700 answered  closed 10%, admits all
      1700 look      closed 10%, admits all
      6700 look      closed 50%, admits all
     11700 look      closed 100%, admits all
     12000 broken    open until 12500 (1), admits none"
  `);
});

test('backs off exponentially up to 2 s and counts simultaneous failures once', () => {
  expect(
    transcript(`
      0 broken
      0 broken
      499 broken
      500 broken
      1500 broken
      3500 broken
      7500 broken
      15500 broken
      31500 broken
      61500 broken
    `),
  ).toMatchInlineSnapshot(`
    "     0 broken    open until 500 (1), admits none
         0 broken    open until 500 (1), admits none
       499 broken    open until 500 (1), admits none
       500 broken    open until 1500 (2), admits none
      1500 broken    open until 3500 (3), admits none
      3500 broken    open until 5500 (4), admits none
      7500 broken    open until 9500 (5), admits none
     15500 broken    open until 17500 (6), admits none
     31500 broken    open until 33500 (7), admits none
     61500 broken    open until 63500 (8), admits none"
  `);
});

test('an agent that has just joined is tried at once', () => {
  expect(
    transcript(`
      0 joined
      0 broken
      500 broken
      600 joined
      600 trial
      700 broken
    `),
  ).toMatchInlineSnapshot(`
    "     0 joined    closed 100%, admits all
         0 broken    open until 500 (1), admits none
       500 broken    open until 1500 (2), admits none
       600 joined    open until 600 (0), admits trial
       600 trial     half-open (0), admits none
       700 broken    open until 1200 (1), admits none"
  `);
});

test('opens after three consecutive timeouts, but not after one', () => {
  expect(
    transcript(`
      0 silent
      1 silent
      2 answered
      3 silent
      4 silent
      5 silent
      600 trial
      700 silent
    `),
  ).toMatchInlineSnapshot(`
    "     0 silent    closed 100% silences 1, admits all
         1 silent    closed 100% silences 2, admits all
         2 answered  closed 100%, admits all
         3 silent    closed 100% silences 1, admits all
         4 silent    closed 100% silences 2, admits all
         5 silent    open until 505 (1), admits none
       600 trial     half-open (1), admits none
       700 silent    open until 1700 (2), admits none"
  `);
});

test('an agent ejected as slow stays ejected despite responses, then gets one trial', () => {
  expect(
    transcript(`
      0 slow
      10 slow
      20 answered
      500 look
      500 trial
      510 answered
      5510 look
    `),
  ).toMatchInlineSnapshot(`
    "     0 slow      open until 500 (1, slow), admits none
        10 slow      open until 500 (1, slow), admits none
        20 answered  open until 500 (1, slow), admits none
       500 look      open until 500 (1, slow), admits trial
       500 trial     half-open (1), admits none
       510 answered  closed 10%, admits all
      5510 look      closed 50%, admits all"
  `);
});

test('an expired trial allows another', () => {
  expect(
    transcript(`
      0 broken
      500 trial
      3499 look
      3500 look
      3500 trial
      3600 answered
    `),
  ).toMatchInlineSnapshot(`
    "     0 broken    open until 500 (1), admits none
       500 trial     half-open (1), admits none
      3499 look      half-open (1), admits none
      3500 look      half-open (1), admits trial
      3500 trial     half-open (1), admits none
      3600 answered  closed 10%, admits all"
  `);
});
