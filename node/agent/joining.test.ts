import { expect, test } from 'vitest';
import { silentLogger } from '../../shared/log.ts';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import type { GossipPool } from '../gossip/types.ts';
import { createJoiner, createWanJoiner } from './joining.ts';

/** A pool whose `join` returns the given results in order and then repeats the last. */
function scriptedPool(results: (number | Error)[]): { pool: GossipPool; calls: (readonly string[])[] } {
  const calls: (readonly string[])[] = [];
  const join = async (addresses: readonly string[]) => {
    calls.push(addresses);
    const answer = results.length > 1 ? results.shift() : results[0];
    if (answer instanceof Error) throw answer;
    return answer ?? 0;
  };
  return { pool: { join } as unknown as GossipPool, calls };
}

const settings = {
  startJoin: ['10.0.0.2'],
  retryJoin: ['10.0.0.3'],
  retryIntervalMs: 1000,
  retryMax: 0,
};

test('retries all addresses at the interval until the join succeeds', async () => {
  const { clock } = simulatedEnv(1);
  const { pool, calls } = scriptedPool([new Error('a'), new Error('b'), 2]);
  createJoiner(pool, 'LAN', settings, clock, silentLogger).startRetrying(() => expect.unreachable());
  await clock.advanceAsync(10_000);
  expect(calls).toEqual(Array.from({ length: 3 }, () => ['10.0.0.2', '10.0.0.3']));
});

test('gives up with an error after retry_max attempts', async () => {
  const { clock } = simulatedEnv(1);
  const { pool, calls } = scriptedPool([new Error('a')]);
  const exhausted: string[] = [];
  const joiner = createJoiner(pool, 'WAN', { ...settings, retryMax: 2 }, clock, silentLogger);
  joiner.startRetrying((error) => exhausted.push(error.message));
  await clock.advanceAsync(60_000);
  expect(calls).toHaveLength(3);
  expect(exhausted).toEqual(['agent: max join WAN retry exhausted, exiting']);
});

test('stop cancels retries', async () => {
  const { clock } = simulatedEnv(1);
  const { pool, calls } = scriptedPool([new Error('a')]);
  const joiner = createJoiner(pool, 'LAN', settings, clock, silentLogger);
  joiner.startRetrying(() => expect.unreachable());
  await clock.advanceAsync(1500);
  joiner.stop();
  await clock.advanceAsync(10_000);
  expect(calls).toHaveLength(2);
});

test.each([
  ['is retried for ten minutes if it has reached only its own datacenter', 'dc2', 11],
  ['is complete if it has reached another datacenter', 'dc1', 1],
])('a WAN join that one address refuses for its name %s', async (_, dc, expected) => {
  const { clock } = simulatedEnv(1);
  let attempts = 0;
  const pool = {
    localMember: () => ({ tags: { dc: 'dc2', pc_cluster: '0123456789abcdef.1.0.0' } }),
    members: () => [{ status: 'alive', tags: { dc } }],
    subscribe: () => () => undefined,
    async join(_addresses, _ignoreOldEvents, onFailure) {
      attempts++;
      onFailure?.("Failed to join 10.0.0.2:8302: Two clusters have the datacenter name 'dc2': a and b.");
      return 1;
    },
  };
  const everyMinute = { ...settings, retryIntervalMs: 60_000 };
  createWanJoiner(pool, everyMinute, clock, silentLogger).startRetrying(() => expect.unreachable());
  await clock.advanceAsync(3_600_000);
  expect(attempts).toBe(expected);
});
