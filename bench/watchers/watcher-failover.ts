/**
 * Replaces the leader of a secured cluster while one gateway process holds a blocking query on each of many keys. As
 * soon as a server has won the election, it deletes all of the keys. A bystander reads through the gateway meanwhile.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import { type LocalCluster, startCluster } from '../../launch/local-cluster.ts';
import type { AgentMember, Build } from '../../launch/member.ts';
import { cpuUs } from '../harness/process-usage.ts';
import { quantileOf, WatcherGroup, waitingAtGateway } from './watcher-group.ts';

const KEYS_PER_TRANSACTION = 64;
const SETTLE_MS = 3000;
const POLL_MS = 10;

type Replacement = (cluster: LocalCluster, leader: AgentMember) => Promise<unknown>;

const EVENTS: Readonly<Record<string, Replacement>> = {
  'transfer-leader': (cluster, leader) =>
    cluster.fetch(leader, 'operator/raft/transfer-leader', { method: 'POST' }),
  SIGTERM: (_, leader) => leader.process.stop('SIGTERM'),
  SIGKILL: (_, leader) => leader.crash(),
};

export async function measureFailover(watchers: number, release: Build | undefined): Promise<void> {
  console.log(`${watchers} watchers; ms after the election, and the bystander's latency from then on`);
  for (const [name, replace] of Object.entries(EVENTS)) {
    await using cluster = await startCluster({
      servers: 3,
      isSecured: true,
      release,
      gatewayEnv: { GATEWAY_PROCESSES: '1' },
    });
    console.log(`${name}: ${await measure(cluster, watchers, replace).catch(failure)}`);
  }
}

function failure(error: unknown): string {
  process.exitCode = 1;
  return String(error);
}

async function measure(cluster: LocalCluster, watchers: number, replace: Replacement): Promise<string> {
  await createKeys(cluster, watchers);
  const group = new WatcherGroup({
    url: new URL(cluster.firstGateway.url),
    path: '/v1/kv/bystander',
    pathOf: (watcher) => `/v1/kv/watched/${watcher}`,
    wakeStatus: 404,
    token: cluster.token,
    watchers,
    progress: console.log,
  });
  using cleanup = new DisposableStack();
  cleanup.defer(() => group.close());
  await group.open();
  await waitingAtGateway(new URL(cluster.firstGateway.url), watchers, cluster.token);
  await sleep(SETTLE_MS);
  const old = await cluster.leader();
  const replaced = replace(cluster, old);
  const leader = await successor(cluster, old);
  const spentMs = [cluster.firstGateway, leader].map(({ process: { pid } }) => {
    const startUs = cpuUs([pid]);
    return () => ((cpuUs([pid]) - startUs) / 1000).toFixed(0);
  });
  const woken = group.wake(async () => {
    await cluster.fetch(leader, 'kv/watched/?recurse', { method: 'DELETE' });
  });
  const [{ tookMs }, lookupsMs] = await Promise.all([woken, lookUpUntil(cluster, woken), replaced]);
  const summary = (ms: Float64Array) =>
    `p50 ${quantileOf(ms, 0.5).toFixed(0)}, max ${quantileOf(ms, 1).toFixed(0)}`;
  const cpu = `CPU time of the gateway and the leader ${spentMs.map((read) => read()).join(' and ')}`;
  return `none failed; current after ${summary(tookMs)}; ${lookupsMs.length} lookups, ${summary(lookupsMs)}; ${cpu}`;
}

/** The bystander's key comes last, so that its index suits every watcher. */
async function createKeys(cluster: LocalCluster, watchers: number): Promise<void> {
  const keys = [...Array.from({ length: watchers }, (_, i) => `watched/${i}`), 'bystander'];
  while (keys.length > 0) {
    const operations = keys.splice(0, KEYS_PER_TRANSACTION).map((Key) => ({ KV: { Verb: 'set', Key } }));
    await cluster.call(cluster.firstGateway, 'txn', operations);
  }
}

async function successor(cluster: LocalCluster, old: AgentMember): Promise<AgentMember> {
  const others = cluster.servers.filter((server) => server !== old);
  for (; ; await sleep(POLL_MS))
    for (const server of others)
      if ((await cluster.call(server, 'status/leader?stale')) === server.rpcAddress) return server;
}

/** @returns the latencies, ascending */
async function lookUpUntil(cluster: LocalCluster, end: Promise<unknown>): Promise<Float64Array> {
  const ended = Promise.allSettled([end]);
  const tookMs: number[] = [];
  do {
    const startMs = performance.now();
    await cluster.call(cluster.firstGateway, 'kv/bystander');
    tookMs.push(performance.now() - startMs);
  } while ((await Promise.race([ended, sleep(POLL_MS)])) === undefined);
  return Float64Array.from(tookMs).sort();
}
