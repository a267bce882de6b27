import { expect, test } from 'vitest';
import { Harness } from '../../testing/harness.ts';
import { withUse } from './retirements.ts';

test.each([
  ['is due again', [-200, -20], 100, undefined],
  ['has asked once since', [-20, 160], 200, undefined],
  ['has asked twice since', [160, 340], 350, true],
  ['has stopped', [-200, -20], 400, false],
])('after a removal at 0, a client that polls every three minutes and %s', (_, lookupsS, nowS, isInUse) => {
  const [previousSeenMs, seenMs] = lookupsS.map((seconds) => 1000 * seconds);
  const lookup = { kind: 'service', watchers: 0 };
  const records = [{ service: 'web', lookup, intervalMs: 30_000, previousSeenMs, seenMs }];
  const known = { records, isComplete: true, nowMs: 1000 * nowS, originMs: 0 };
  const steps = withUse([{ Service: 'web', TimeMs: 0 }], new Harness().store.tables, known);
  let step = steps.next();
  while (!step.done) step = steps.next();
  expect(step.value).toEqual([{ Service: 'web', IsInUse: isInUse }]);
});
