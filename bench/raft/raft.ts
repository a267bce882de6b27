/**
 * Writes and failover of three durable servers, which run as local processes.
 *
 * npm run bench:raft -- [--only puts] [--peer etcd] [--peer consul] [--rounds 7] [--seconds 3] [--connections 64]
 *
 * `--only` selects parts:
 * - `puts`: throughput, latency and CPU time per write at the leader, in alternating rounds
 * - `failover`: time from killing the leader to the next successful write, once per round
 *
 * `--peer consul` adds Consul to both parts. PROCONSUL_CONSUL names the binary.
 * `--peer etcd` adds etcd to `puts`, over gRPC. PROCONSUL_ETCD names the binary.
 * `--peer floor` adds the minimal program in `raft-floor.ts` to `puts`.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import type { LocalCluster } from '../../launch/local-cluster.ts';
import { eventually } from '../../shared/testing/eventually.ts';
import { exitWithUsageError, parseFlags } from '../harness/flags.ts';
import { cpuUs } from '../harness/process-usage.ts';
import { alternate, printRounds } from '../harness/rounds.ts';
import { startEtcd } from './etcd.ts';
import { putsAtLeader, startFloor, startRaftPool } from './raft-pool.ts';

/** V8 needs about 40,000 requests to finish optimizing. */
const WARM_UP_MS = 10_000;
/** A server holds a write and retries it at its own pace, so new writes are sent without waiting for it. */
const FAILOVER_POLL_MS = 50;
/** Lets a restarted server rejoin gossip, so that the next kill finds a healthy cluster. */
const SETTLE_MS = 2000;

const flags = parseFlags({
  only: { type: 'string', multiple: true, default: ['puts', 'failover'] },
  peer: { type: 'string', multiple: true, default: [] },
  rounds: { type: 'string', default: '7' },
  seconds: { type: 'string', default: '3' },
  connections: { type: 'string', default: '64' },
});
if (flags.only.some((part) => part !== 'puts' && part !== 'failover'))
  exitWithUsageError('--only must be puts or failover');
if (flags.peer.some((name) => !['consul', 'etcd', 'floor'].includes(name)))
  exitWithUsageError('--peer must be consul, etcd or floor');
const rounds = Number(flags.rounds);
const connections = Number(flags.connections);
const consul = programOf('consul');
const etcd = programOf('etcd');

if (flags.only.includes('puts')) await comparePuts();
if (flags.only.includes('failover')) await compareFailover();

function programOf(peer: string): string | undefined {
  if (!flags.peer.includes(peer)) return undefined;
  const variable = `PROCONSUL_${peer.toUpperCase()}`;
  const program = process.env[variable];
  if (program === undefined) throw new Error(`set ${variable} to the ${peer} binary`);
  return program;
}

async function comparePuts(): Promise<void> {
  await using cleanup = new AsyncDisposableStack();
  const targets = new Map([['Proconsul', await putsAtLeader(await startRaftPool({}, cleanup))]]);
  if (etcd !== undefined) targets.set('etcd', await startEtcd(etcd, cleanup));
  if (consul !== undefined)
    targets.set('Consul', await putsAtLeader(await startRaftPool({ consul }, cleanup)));
  if (flags.peer.includes('floor')) targets.set('Minimal Node.js program', await startFloor(cleanup));
  for (const { put } of targets.values()) await put(connections, WARM_UP_MS);
  const results = await alternate(targets, rounds, async ({ pids, put }) => {
    const [serversUs, ownUs] = [cpuUs(pids), cpuUs([process.pid])];
    const { requests, perSecond, p50, p99 } = await put(connections, Number(flags.seconds) * 1000);
    return {
      'puts per second': perSecond,
      'p50 latency, ms': p50,
      'p99 latency, ms': p99,
      'server CPU per put, µs': (cpuUs(pids) - serversUs) / requests,
      'client CPU per put, µs': (cpuUs([process.pid]) - ownUs) / requests,
    };
  });
  printRounds(`${connections} concurrent puts at the leader`, results);
}

/** The clusters run at the same time, because failover waits for timeouts rather than for the CPU. */
async function compareFailover(): Promise<void> {
  await using cleanup = new AsyncDisposableStack();
  const pools = new Map([['Proconsul', await startRaftPool({}, cleanup)]]);
  if (consul !== undefined) {
    pools.set('Consul', await startRaftPool({ consul }, cleanup));
    const extra = { performance: { raft_multiplier: 1 } };
    pools.set('Consul, multiplier 1', await startRaftPool({ consul, extra }, cleanup));
  }
  const results = await Promise.all(
    [...pools].map(async ([name, pool]) => {
      const samples = [];
      for (let round = 0; round < rounds; round++) samples.push({ 'failover, ms': await failoverMs(pool) });
      return [name, samples] as const;
    }),
  );
  printRounds('From killing the leader to the next write', new Map(results));
}

async function failoverMs(pool: LocalCluster): Promise<number> {
  await sleep(SETTLE_MS);
  const leader = await pool.leader();
  const survivor = pool.servers.find((server) => server !== leader)?.url;
  const put = (value: string) =>
    fetch(`${survivor}/v1/kv/failover`, { method: 'PUT', body: value }).then(
      async (response) => (await response.text()).trim() === 'true',
    );
  if (!(await put('before'))) throw new Error('the cluster accepts no writes');
  const startMs = performance.now();
  await leader.process.stop('SIGKILL');
  const attempts: Promise<void>[] = [];
  let endMs: number | undefined;
  const attempt = async () => {
    if (await put('after').catch(() => false)) endMs ??= performance.now();
  };
  while (endMs === undefined) {
    if (performance.now() - startMs > 60_000) throw new Error('no write succeeded after the kill');
    attempts.push(attempt());
    await sleep(FAILOVER_POLL_MS);
  }
  await Promise.all(attempts);
  leader.start();
  await eventually(
    async () => (await (await fetch(`${leader.url}/v1/kv/failover?stale&raw`)).text()) === 'after',
    `${leader.name} to catch up`,
  );
  return endMs - startMs;
}
