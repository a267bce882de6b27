/** The scenarios of the Raft benchmark. */

import { closeSync, existsSync, fdatasyncSync, openSync, readdirSync, writeSync } from 'node:fs';
import { constants, setPriority } from 'node:os';
import { join } from 'node:path';
import { fetchJson } from '../launch/pool.ts';
import { httpRequestBytes, type LoadResult, runHttpLoad } from './http-load.ts';
import { cpuUs, residentKib } from './process-usage.ts';
import type { BenchPool, BenchServer } from './raft-pool.ts';
import { Probe } from './serving-probe.ts';
import { median } from './workloads.ts';

export type Report = Map<string, { readonly value: number; readonly unit: string }>;

export interface PartOptions {
  readonly seconds: number;
  readonly connections: number;
  readonly keys: number;
  readonly progress: (line: string) => void;
}

export const VALUE = Buffer.alloc(128, 'x');
export const KEYS = 1000;
/** Operations in one transaction, Consul's limit. */
const TXN_OPS = 64;
const ENTRIES_BEFORE_RESTART = 100_000;
/** Few enough connections that the leader is not CPU-bound. */
const QUIET_CONNECTIONS = 8;
/** The time after which a new process has started all its threads. */
const STARTED_MS = 200;
/** Log messages that both Proconsul and Consul write for automatic snapshots. */
const SNAPSHOT_STARTED = 'starting snapshot up to';
const SNAPSHOT_COMPLETE = 'snapshot complete up to';

export async function measurePuts(
  pool: BenchPool,
  dataRoot: string,
  options: PartOptions,
  report: Report,
): Promise<void> {
  const url = new URL((await pool.leader()).url);
  const request = (n: number) => httpRequestBytes('PUT', url, `/v1/kv/bench/${n % KEYS}`, VALUE);
  const pids = pool.servers.map((server) => server.pid());
  await measurePutLoad((load) => runHttpLoad({ url, request, ...load }), pids, dataRoot, options, report);
}

export interface PutLoad {
  readonly connections: number;
  readonly durationMs: number;
  readonly requests?: number;
}

/** @param run sends puts in the protocol of the servers whose processes are `pids` */
export async function measurePutLoad(
  run: (load: PutLoad) => Promise<LoadResult>,
  pids: readonly number[],
  dataRoot: string,
  { connections, seconds }: PartOptions,
  report: Report,
): Promise<void> {
  // Warm up the JIT compilers.
  await run({ connections, durationMs: 10_000, requests: 20_000 });
  const before = cpuUs(pids);
  const many = await run({ connections, durationMs: seconds * 1000 });
  const cpuMs = (cpuUs(pids) - before) / 1000;
  report.set('puts', { value: many.perSecond, unit: '/s' });
  report.set('put p50', { value: many.p50, unit: 'ms' });
  report.set('put p99', { value: many.p99, unit: 'ms' });
  report.set('CPU time per put, all servers', { value: (cpuMs / many.requests) * 1000, unit: 'µs' });
  const one = await run({ connections: 1, durationMs: seconds * 1000 });
  const sync = syncMs(dataRoot);
  report.set('fdatasync of this disk, p50', { value: sync, unit: 'ms' });
  report.set('put p50, one connection', { value: one.p50, unit: 'ms' });
  report.set('put p99, one connection', { value: one.p99, unit: 'ms' });
  report.set('put p50, one connection, less two syncs', { value: one.p50 - 2 * sync, unit: 'ms' });
}

/** The median latency of 100 small writes with fdatasync. */
function syncMs(directory: string): number {
  const file = openSync(join(directory, 'sync-probe'), 'a');
  const times: number[] = [];
  for (let i = 0; i < 100; i++) {
    const start = performance.now();
    writeSync(file, VALUE);
    fdatasyncSync(file);
    times.push(performance.now() - start);
  }
  closeSync(file);
  return times.sort((a, b) => a - b)[50] ?? Number.NaN;
}

const KILLS = 5;

/** Measures the time from killing the leader to the first successful write through another server. */
export async function measureFailover(pool: BenchPool, options: PartOptions, report: Report): Promise<void> {
  const times: number[] = [];
  for (let i = 0; i < KILLS; i++) {
    const leader = await pool.leader();
    const survivor = pool.servers.find((server) => server !== leader);
    if (survivor === undefined) throw new Error('no follower');
    await put(survivor, 'bench/failover', String(i));
    const start = performance.now();
    await leader.crash();
    while (!(await succeeds(survivor, i))) await new Promise((resolve) => setTimeout(resolve, 5));
    times.push(performance.now() - start);
    options.progress(`killed ${leader.name}: ${times.at(-1)?.toFixed(0)} ms`);
    leader.restart();
    // Wait until it has caught up, so that the next kill leaves a quorum.
    await untilApplied(leader, await appliedIndex(survivor));
    await new Promise((resolve) => setTimeout(resolve, 2000));
  }
  report.set('failover time, median', { value: median(times), unit: 'ms' });
  report.set('failover time, max', { value: Math.max(...times), unit: 'ms' });
}

async function succeeds(server: BenchServer, kill: number): Promise<boolean> {
  try {
    await put(server, 'bench/failover', `after ${kill}`);
    return true;
  } catch {
    // There is no leader yet, or the write's outcome is unknown.
    return false;
  }
}

export async function measureSnapshot(pool: BenchPool, options: PartOptions, report: Report): Promise<void> {
  const leader = await pool.leader();
  const probe = new Probe(new URL(leader.url));
  const seconds = await fill(leader, options);
  report.set('fill, keys', { value: options.keys / seconds, unit: '/s' });
  report.set('longest pause while filling', { value: probe.takeLongestMs(), unit: 'ms' });
  const taken = countOf(leader, SNAPSHOT_COMPLETE);
  await untilSnapshotsFinish(leader);
  probe.takeLongestMs();
  options.progress(`${taken} snapshots while filling; triggering one by entry count`);
  await putUntilSnapshot(leader);
  report.set('longest pause during a snapshot', { value: probe.takeLongestMs(), unit: 'ms' });
  options.progress('saving an archive');
  await untilSnapshotsFinish(leader);
  probe.takeLongestMs();
  const start = performance.now();
  const response = await fetch(`${leader.url}/v1/snapshot`);
  if (!response.ok) throw new Error(`snapshot: ${response.status} ${await response.text()}`);
  let bytes = 0;
  for await (const chunk of response.body ?? []) bytes += chunk.length;
  report.set('archive', { value: bytes / 1024 / 1024, unit: 'MiB' });
  report.set('archive, time', { value: (performance.now() - start) / 1000, unit: 's' });
  report.set('longest pause while saving the archive', { value: probe.takeLongestMs(), unit: 'ms' });
  probe.stop();
  report.set('automatic snapshots while filling', { value: taken, unit: '' });
  report.set('memory of the leader', { value: residentKib(leader.pid()) / 1024, unit: 'MiB' });
}

/** Writes on a few connections until the server completes another automatic snapshot. */
async function putUntilSnapshot(leader: BenchServer): Promise<void> {
  const url = new URL(leader.url);
  const before = countOf(leader, SNAPSHOT_COMPLETE);
  const request = (n: number) => httpRequestBytes('PUT', url, `/v1/kv/bench/${n % KEYS}`, VALUE);
  const until = performance.now() + 300_000;
  while (countOf(leader, SNAPSHOT_COMPLETE) === before) {
    if (performance.now() > until) throw new Error('timed out waiting for an automatic snapshot');
    await runHttpLoad({ url, connections: QUIET_CONNECTIONS, durationMs: 500, request });
  }
}

/** Waits until no snapshot is in progress. */
async function untilSnapshotsFinish(leader: BenchServer): Promise<void> {
  const until = performance.now() + 60_000;
  while (countOf(leader, SNAPSHOT_COMPLETE) < countOf(leader, SNAPSHOT_STARTED)) {
    if (performance.now() > until) throw new Error('timed out waiting for a snapshot to finish');
    await new Promise((resolve) => setTimeout(resolve, 100));
  }
  await new Promise((resolve) => setTimeout(resolve, 2000));
}

/** @returns seconds */
async function fill(leader: BenchServer, { keys, progress }: PartOptions): Promise<number> {
  const url = new URL(leader.url);
  const start = performance.now();
  const value = VALUE.toString('base64');
  const requests = Math.ceil(keys / TXN_OPS);
  const told = setInterval(() => {
    progress(`filling: ${((performance.now() - start) / 1000).toFixed(0)} s`);
  }, 5000);
  await runHttpLoad({
    url,
    connections: 8,
    durationMs: 600_000,
    requests,
    request: (n) => {
      const ops = Array.from({ length: Math.min(TXN_OPS, keys - n * TXN_OPS) }, (_, i) => ({
        KV: { Verb: 'set', Key: `fill/${String(n * TXN_OPS + i).padStart(9, '0')}`, Value: value },
      }));
      return httpRequestBytes('PUT', url, '/v1/txn', Buffer.from(JSON.stringify(ops)));
    },
  }).finally(() => clearInterval(told));
  return (performance.now() - start) / 1000;
}

function countOf(server: BenchServer, text: string): number {
  return server.output().split(text).length - 1;
}

export async function measureRestart(pool: BenchPool, options: PartOptions, report: Report): Promise<void> {
  const leader = await pool.leader();
  const url = new URL(leader.url);
  options.progress(`${ENTRIES_BEFORE_RESTART} further entries`);
  await runHttpLoad({
    url,
    connections: options.connections,
    durationMs: 600_000,
    requests: ENTRIES_BEFORE_RESTART,
    request: (n) => httpRequestBytes('PUT', url, `/v1/kv/bench/${n % KEYS}`, Buffer.from(String(n))),
  });
  const server = pool.servers.find((other) => other !== leader);
  if (server === undefined) throw new Error('no follower');
  const index = await appliedIndex(leader);
  await untilApplied(server, index);
  await server.crash();
  const start = performance.now();
  server.restart();
  await untilApplied(server, index);
  report.set('restart, CPU time', { value: cpuUs([server.pid()]) / 1_000_000, unit: 's' });
  report.set('restart, time until caught up', { value: (performance.now() - start) / 1000, unit: 's' });
  report.set('memory after the restart', { value: residentKib(server.pid()) / 1024, unit: 'MiB' });
}

async function put(server: BenchServer, key: string, value: string): Promise<void> {
  const response = await fetch(`${server.url}/v1/kv/${key}`, { method: 'PUT', body: value });
  if (!response.ok) throw new Error(`put: ${response.status} ${await response.text()}`);
}

/**
 * The server's own applied index. A read cannot measure it, because a server without state forwards reads to
 * the leader.
 */
async function appliedIndex(server: BenchServer): Promise<number> {
  const self = await fetchJson<{ Stats: { raft?: { applied_index?: string } } }>(
    `${server.url}/v1/agent/self`,
  );
  return Number(self?.Stats.raft?.applied_index ?? 0);
}

async function untilApplied(server: BenchServer, index: number): Promise<void> {
  const until = performance.now() + 300_000;
  while (performance.now() < until) {
    if ((await appliedIndex(server)) >= index) return;
    await new Promise((resolve) => setTimeout(resolve, 10));
  }
  throw new Error(`${server.name} has not applied ${index}: ${server.output().slice(-2000)}`);
}

export async function measureFollower(pool: BenchPool, options: PartOptions, report: Report): Promise<void> {
  const leader = await pool.leader();
  const url = new URL(leader.url);
  const request = (n: number) => httpRequestBytes('PUT', url, `/v1/kv/bench/${n % KEYS}`, VALUE);
  const load = { url, connections: QUIET_CONNECTIONS, request };
  const baseline = await runHttpLoad({ ...load, durationMs: options.seconds * 1000 });
  const index = await appliedIndex(leader);
  options.progress('a fourth server joins');
  const start = performance.now();
  const server = await pool.addServer();
  setTimeout(() => lowerPriority(server.pid()), STARTED_MS);
  let isCaughtUp = false;
  const caughtUp = untilApplied(server, index).then(() => {
    isCaughtUp = true;
    return performance.now();
  });
  const histories: number[] = [];
  // Run the load in short slices, so that it ends soon after the follower catches up.
  while (!isCaughtUp) histories.push((await runHttpLoad({ ...load, durationMs: 1000 })).p99);
  const took = ((await caughtUp) - start) / 1000;
  report.set('new follower caught up, process start included', { value: took, unit: 's' });
  report.set('put p99, baseline', { value: baseline.p99, unit: 'ms' });
  report.set('put p99 during catch-up, median second', { value: median(histories), unit: 'ms' });
  report.set('put p99 during catch-up, worst second', { value: Math.max(...histories), unit: 'ms' });
}

/**
 * Gives the new server the lowest priority. Its startup and restore would otherwise compete with the leader
 * for CPU, which does not happen on separate machines. The measurement then shows only the leader's cost of
 * the transfer.
 */
function lowerPriority(pid: number): void {
  const tasks = `/proc/${pid}/task`;
  if (!existsSync(tasks)) return;
  for (const thread of readdirSync(tasks)) setPriority(Number(thread), constants.priority.PRIORITY_LOW);
}
