import { expect, test } from 'vitest';
import { notCurrentOutput, waitOf } from './ttl-waits.ts';

const awaitedGatewayOf = (Output) => waitOf({ Output }).awaitedGateway;

test('the stored form of a wait is that of 0.5.0', () => {
  const stored =
    'This status is not current: heartbeats have had no path through the gateway gw.example:8500#1/2. The check waits for up to 5m0s.';
  expect(notCurrentOutput('gw.example:8500#1/2', 300_000)).toBe(stored);
  expect([stored, notCurrentOutput('', 1000), 'ok'].map(awaitedGatewayOf)).toEqual([
    'gw.example:8500#1/2',
    '',
    undefined,
  ]);
});
