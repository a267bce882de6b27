/**
 * Measures blocking-query fan-out: the time from sending a change until each watcher has its complete
 * response, and the memory per watcher. Each watcher has its own connection, and the change repeats for
 * several rounds.
 *
 * The targets are one agent, a gateway in front of a cluster, and a bare socket server as a lower bound.
 * `--consul` adds Consul, alone and behind nginx if that is installed. Linux only.
 *
 * npm run bench:watchers -- [--watchers 5000] [--rounds 3] [--consul PROGRAM] [--gateway-env NAME=VALUE]
 * npm run bench:watchers -- --streams [--rounds 3] [--baseline RELEASE]
 * npm run bench:watchers -- --failover [--watchers 5000] [--baseline RELEASE]
 *
 * `--failover` measures a leader change instead, and `--streams` change streams: 20 follow each of two services, of 10 and
 * 17,000 instances, which take turns to receive 10 status changes a second.
 *
 * Each target and this process need one file descriptor per watcher (`ulimit -n`).
 */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { startDevAgent } from '../../launch/dev-agent.ts';
import { startCluster } from '../../launch/local-cluster.ts';
import { startProcess } from '../../launch/process.ts';
import { freePorts } from '../../launch/programs.ts';
import { baselineBuild } from '../../test/releases.ts';
import { parseFlags } from '../harness/flags.ts';
import { isNginxInstalled, startNginx } from '../harness/nginx.ts';
import { childrenOf, cpuUs, residentKib } from '../harness/process-usage.ts';
import { changeWatched, WATCHED_PATH } from '../harness/workloads.ts';
import { measureFailover } from './watcher-failover.ts';
import { maxWatchers, quantileOf, WatcherGroup, waitingAtGateway } from './watcher-group.ts';
import { measureStreams } from './watcher-streams.ts';

const flags = parseFlags({
  watchers: { type: 'string', default: '5000' },
  rounds: { type: 'string', default: '3' },
  streams: { type: 'boolean', default: false },
  failover: { type: 'boolean', default: false },
  baseline: { type: 'string' },
  consul: { type: 'string' },
  'gateway-env': { type: 'string', multiple: true, default: [] },
});
const watchers = maxWatchers(Number(flags.watchers));
if (watchers < Number(flags.watchers))
  console.log(`the file descriptor limit allows only ${watchers} watchers`);

/** Time for the server to receive all queries and start blocking. */
const SETTLE_MS = 2000;
const settled = () => new Promise<void>((resolve) => setTimeout(resolve, SETTLE_MS));
const BASELINE_SERVER = fileURLToPath(new URL('./baseline-server.ts', import.meta.url));

const baseline = flags.baseline === undefined ? undefined : baselineBuild(flags.baseline);
if (flags.streams) await measureStreams(Number(flags.rounds), baseline);
else if (flags.failover) await measureFailover(watchers, baseline);
else await measureBlockingQueries();

async function measureBlockingQueries(): Promise<void> {
  await measureAgent('one agent');
  if (flags.consul !== undefined) {
    await measureAgent('Consul', flags.consul);
    if (isNginxInstalled()) await measureAgent('Consul behind nginx', flags.consul, true);
  }
  await measureGateway();
  await measureSystem();
}

async function measureAgent(name: string, program?: string, isBehindNginx = false): Promise<void> {
  const limit = `-hcl=limits { http_max_conns_per_client = ${watchers + 100} }`;
  const { process: agent, url } = await startDevAgent(
    {},
    ['-log-level=error', limit, '-grpc-tls-port=-1'],
    program,
  );
  await using cleanup = new AsyncDisposableStack();
  cleanup.defer(() => agent.stop('SIGKILL'));
  let front = new URL(url);
  if (isBehindNginx) {
    const folder = mkdtempSync(join(tmpdir(), 'proconsul-watchers-'));
    cleanup.defer(() => rmSync(folder, { recursive: true, force: true }));
    const port = (await freePorts(1))(0).http;
    const nginx = await startNginx({
      port,
      upstreamPorts: [Number(front.port)],
      folder,
      maxClients: watchers,
    });
    cleanup.defer(() => nginx.stop());
    front = nginx.url;
  }
  await wakeAll(name, front, agent.pid, settled);
}

async function measureGateway(): Promise<void> {
  const given = Object.fromEntries(flags['gateway-env'].map((pair) => pair.split(/=(.*)/s).slice(0, 2)));
  // Use the gateway's default number of processes.
  const gatewayEnv = { GATEWAY_PROCESSES: '0', ...given };
  const pool = await startCluster({ servers: 3, clients: 2, gatewayEnv });
  try {
    const url = new URL(pool.firstGateway.url);
    await wakeAll('a gateway', url, pool.firstGateway.process.pid, () => waitingAtGateway(url, watchers));
  } finally {
    await pool.stop();
  }
}

/** Measures the lower bound: only writing a response of typical size to each socket. */
async function measureSystem(): Promise<void> {
  const port = Promise.withResolvers<string>();
  const sender = startProcess({ name: 'sender', args: [BASELINE_SERVER, '1000'], onOutput: port.resolve });
  try {
    const url = new URL(`http://127.0.0.1:${Number(await port.promise)}`);
    await wakeAll('bare sockets', url, sender.pid, settled);
  } finally {
    await sender.stop('SIGKILL');
  }
}

/** @param settled resolves when all watchers are blocking */
async function wakeAll(name: string, url: URL, pid: number, settled: () => Promise<void>): Promise<void> {
  await changeWatched(url, 1);
  const pids = [pid, ...childrenOf(pid)];
  const usedKib = () => pids.reduce((sum, each) => sum + residentKib(each), 0);
  const idleKib = usedKib();
  const group = new WatcherGroup({ url, path: WATCHED_PATH, watchers, progress: console.log });
  try {
    await group.open();
    await settled();
    const waitingKib = usedKib();
    const each = ((waitingKib - idleKib) / watchers).toFixed(1);
    console.log(
      `\n${name}: ${mib(idleKib)} MiB, with ${watchers} watchers ${mib(waitingKib)}: ${each} KiB each`,
    );
    for (let n = 1; n <= Number(flags.rounds); n++) {
      const spentUs = cpuUs(pids);
      const { woken, tookMs } = await group.wake(() => changeWatched(url, n + 1));
      const wakeUs = ((cpuUs(pids) - spentUs) / Math.max(1, woken)).toFixed(0);
      const at = (q: number) => quantileOf(tookMs, q).toFixed(0);
      console.log(
        `${woken} woken; ms after the change was sent: p50 ${at(0.5)}, p99 ${at(0.99)}, last ${at(1)}; ${wakeUs} µs of CPU each`,
      );
      await group.watch();
      await settled();
    }
  } finally {
    group.close();
  }
}

function mib(kib: number): string {
  return (kib / 1024).toFixed(0);
}
