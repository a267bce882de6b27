import { expect, test } from 'vitest';
import { silentLogger } from '../../shared/log.ts';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { Metrics } from '../lib/metrics.ts';
import { createRequestLimits } from './request-limits.ts';

type Mode = 'disabled' | 'permissive' | 'enforcing';

function limits(mode: Mode, isLeader = false) {
  const env = simulatedEnv(1);
  const requestLimits = { mode, readRate: 1, writeRate: 0.1 };
  const count = createRequestLimits({
    requestLimits,
    env,
    log: silentLogger,
    metrics: new Metrics(),
    isLeader: () => isLeader,
  });
  return { env, count };
}

test('allows a ten-second burst, then the configured rate', () => {
  const { count, env } = limits('enforcing');
  for (let i = 0; i < 10; i++) count('read', 'KVS.Get');
  expect(() => count('read', 'KVS.Get')).toThrow('try again later or against a different server');
  env.clock.advance(1000);
  count('read', 'KVS.Get');
  expect(() => count('read', 'KVS.Get')).toThrow('rate limit exceeded');
  count('read', 'Status.Leader');
});

test('the leader reports that writes cannot be retried on another server', () => {
  const { count } = limits('enforcing', true);
  count('write', 'KVS.Apply');
  expect(() => count('write', 'KVS.Apply')).toThrow('can only be performed by the leader');
});

test.each<Mode>(['disabled', 'permissive'])('%s mode rejects nothing', (mode) => {
  const { count } = limits(mode);
  for (let i = 0; i < 100; i++) count('write', 'KVS.Apply');
});
