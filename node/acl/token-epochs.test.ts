import { expect, test, vi } from 'vitest';
import { noKnownServers } from '../../shared/errors.ts';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { createTokenEpochs } from './token-epochs.ts';

test('a token that no longer resolves may use no cached response', async () => {
  const { clock } = simulatedEnv(1);
  const callers = vi.fn(() => ({ accessor: 'a', fingerprint: 'rules' }));
  const epochOf = createTokenEpochs(callers, clock);
  expect(epochOf('secret')).toBeLessThanOrEqual(clock.monotonicMs());
  callers.mockRejectedValue(noKnownServers());
  expect(await epochOf('secret')).toBe(Infinity);
  callers.mockImplementation(() => {
    throw new Error('ACL not found');
  });
  expect(epochOf('secret')).toBe(Infinity);
});
