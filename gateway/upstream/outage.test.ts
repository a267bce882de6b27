import { expect, test } from 'vitest';
import { realEnv } from '../../shared/env.ts';
import { createLogger } from '../../shared/log.ts';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { createOutageDetector } from './outage.ts';
import { RoundTrips } from './round-trips.ts';

test('an outage is logged as a warning, and once as an error if it lasts', async () => {
  const { clock } = simulatedEnv(1);
  const levels = [];
  const logger = createLogger('', [{ wants: () => true, write: ({ level }) => levels.push(level) }], () => 0);
  const pool = { nodes: () => [{ role: 'server' }] };
  const get = async () => ({ status: 500 });
  createOutageDetector({
    pool,
    get,
    roundTrips: new RoundTrips(clock),
    clock,
    logger,
    isLongRunning: true,
  }).suspect();
  await clock.advanceAsync(4000);
  expect(levels).toEqual(['WARN']);
  await clock.advanceAsync(10_000);
  expect(levels).toEqual(['WARN', 'ERROR']);
});

test('a stall of the gateway itself is no outage', async () => {
  const logger = createLogger('', [], () => 0);
  const pool = { nodes: () => [{ role: 'server' }] };
  // After a stall, overdue timers run before the responses that have arrived are read.
  const response = new Promise((resolve) => realEnv.clock.setTimer(450, () => resolve({ status: 200 })));
  const verdicts = [];
  const saved = { saveOutage: (isOutage) => verdicts.push(isOutage) };
  const get = () => response;
  const detector = createOutageDetector({
    pool,
    get,
    roundTrips: new RoundTrips(realEnv.clock),
    clock: realEnv.clock,
    logger,
    saved,
    isLongRunning: true,
  });
  detector.suspect();
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 500);
  await response;
  detector.stop();
  expect(verdicts).toEqual([]);
});
