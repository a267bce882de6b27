import { expect, test } from 'vitest';
import { SecondOpinion } from './second-opinion.ts';

/** Plays `ms: input` lines, with ticks whenever the machine wants one, and returns its effects as text. */
function play(script, { witnesses = ['b', 'c', 'd', 'e'], status = 'critical', reconnectedMs = 0 } = {}) {
  const opinion = new SecondOpinion({ serial: 1, check: 'x', status }, witnesses, 0, reconnectedMs);
  const lines = [];
  const step = (input, ms) => {
    for (const { verdict, witness } of opinion.step(input, ms))
      lines.push(verdict ? `${ms} ${verdict.kind} ${verdict.witnesses}`.trim() : `${ms} ask ${witness}`);
  };
  const runUntil = (ms) => {
    while (opinion.nextDueMs < ms) step({ kind: 'tick' }, opinion.nextDueMs);
  };
  step({ kind: 'tick' }, 0);
  for (const [ms, witness, outcome] of script.map((line) => line.split(' '))) {
    runUntil(Number(ms));
    const result = outcome === 'unable' ? undefined : { status: outcome, output: '' };
    step({ kind: outcome === 'started' ? 'started' : 'finished', witness, result }, Number(ms));
  }
  runUntil(Number.POSITIVE_INFINITY);
  return lines;
}

test.each([
  ['a pass overrules', ['5 b passing'], {}, ['0 ask b', '5 overruled b']],
  ['a milder status overrules', ['5 b warning'], {}, ['0 ask b', '5 overruled b']],
  ['a worse status confirms', ['5 b critical'], { status: 'warning' }, ['0 ask b', '5 confirmed b']],
  ['no witness', [], { witnesses: [] }, ['0 alone']],
  [
    'a slow probe is not repeated elsewhere',
    ['5 b started', '9000 b passing'],
    {},
    ['0 ask b', '2000 unconfirmed b', '9000 overruled b'],
  ],
  ['silent witnesses are replaced', [], {}, ['0 ask b', '500 ask c', '1000 ask d', '2000 unconfirmed b,c,d']],
  [
    'a witness that cannot run the check is replaced at once',
    ['5 b unable', '9 c critical'],
    {},
    ['0 ask b', '5 ask c', '9 confirmed c'],
  ],
  [
    'a pass overrules a confirmation',
    ['600 c critical', '700 b passing'],
    {},
    ['0 ask b', '500 ask c', '600 confirmed c', '700 overruled b'],
  ],
  [
    'a new leader waits for its agents',
    ['3000 b passing'],
    { witnesses: ['b'], reconnectedMs: 5000 },
    ['0 ask b', '3000 overruled b'],
  ],
  ['but not for their probes', ['5 b started'], { reconnectedMs: 5000 }, ['0 ask b', '2005 unconfirmed b']],
])('%s', (_, script, options, expected) => {
  expect(play(script, options)).toEqual(expected);
});
