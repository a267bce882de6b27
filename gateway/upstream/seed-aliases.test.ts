import { expect, test } from 'vitest';
import { silentLogger } from '../../shared/log.ts';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { textResponse } from '../http/message.ts';
import { NodePool } from './node-pool.ts';
import { createPoolPoller } from './pool-poller.ts';
import { UpstreamError } from './transport.ts';

test("callers' tokens reach the client agent behind a configured host name, and no other", async () => {
  const env = simulatedEnv(1);
  const agents = { s1: 'http://10.0.0.1', c1: 'http://10.0.0.2', c2: 'http://10.0.0.3' };
  let alias = 'c1';
  const send = async (url) => {
    const self = url === 'http://alias' ? alias : Object.keys(agents).find((name) => agents[name] === url);
    if (self === '') throw new UpstreamError('not-sent', 'connection refused');
    const listing = Object.entries(agents).map(([node, httpAddress]) => ({
      node,
      httpAddress,
      role: node === 's1' ? 'server' : 'client',
      status: 'alive',
      isLeader: node === 's1',
      isSelf: node === self,
    }));
    return textResponse(200, JSON.stringify(listing));
  };
  const seeds = [agents.s1, 'http://alias'];
  const pool = new NodePool(seeds, env.random);
  const transport = { send, forget: () => undefined };
  const options = {
    pool,
    seeds,
    transport,
    token: '',
    pollMs: 1000,
    isLongRunning: true,
    logger: silentLogger,
  };
  const poller = createPoolPoller({ ...env, ...options });
  const trustedAfter = async (seconds) => {
    for (let i = 0; i < seconds; i++) await env.clock.advanceAsync(1000);
    const tried = new Set();
    const pick = () =>
      pool.pick({ kind: 'any' }, tried, env.clock.monotonicMs(), Infinity, {
        isConfidential: true,
        minLevel: 0,
      });
    for (let node = pick(); node?.isAlive; node = pick()) tried.add(node);
    return [...tried].map(({ name }) => name).sort();
  };
  poller.start();
  expect(await trustedAfter(3)).toEqual(['c1', 's1']);
  alias = 'c2';
  expect(await trustedAfter(70)).toEqual(['c2', 's1']);
  alias = '';
  expect(await trustedAfter(70)).toEqual(['c2', 's1']);
  // Another agent inherits the address.
  agents.c3 = agents.c2;
  delete agents.c2;
  expect(await trustedAfter(3)).toEqual(['s1']);
  poller.stop();
});
