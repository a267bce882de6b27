/**
 * The gateway benchmark's scenarios: request throughput, blocking-query fan-out and writes during leader
 * failure.
 */

import type { LocalAgentProcess, LocalPool } from '../launch/pool.ts';
import { fetchJson, waitUntilReady } from '../launch/pool.ts';
import { httpRequestBytes, type LoadResult, runHttpLoad } from './http-load.ts';
import { cpuUs, residentKib } from './process-usage.ts';
import { maxWatchers, quantileOf, WatcherGroup } from './watcher-group.ts';
import {
  always,
  changeWatched,
  HTTP_WORKLOADS,
  type HttpWorkload,
  median,
  tableRow,
  WATCHED_PATH,
} from './workloads.ts';
import { startWriters, type WriteGaps } from './write-gaps.ts';

/** The front end that clients connect to: the gateway, nginx or a peer. */
export interface FrontEnd {
  readonly name: string;
  readonly url: URL;
  /** Its processes on this machine; empty for a peer. */
  readonly pids: () => readonly number[];
  /** Whether it proxies the cluster that this benchmark started. */
  readonly isOurs: boolean;
}

export interface RequestOptions {
  readonly only: readonly string[];
  readonly connections: number;
  readonly seconds: number;
  readonly rounds: number;
}

const HEAD = ['workload', 'through', 'req/s', 'p50 ms', 'p99 ms', 'ratio', 'CPU µs/req'];

const WORKLOADS: readonly HttpWorkload[] = [
  ...HTTP_WORKLOADS,
  { name: 'stale', requests: always('GET', '/v1/health/service/bench?stale') },
  {
    name: 'register',
    requests: (url) => (n) =>
      httpRequestBytes(
        'PUT',
        url,
        '/v1/agent/service/register',
        Buffer.from(JSON.stringify({ ID: `r${n % 100}`, Name: 'registered', Port: n % 65_536 })),
      ),
  },
];

interface Round extends LoadResult {
  /** CPU time of the front end's own processes per request. */
  readonly cpuUs: number;
}

/** Runs each workload through all front ends in alternating rounds and reports the medians. */
export async function measureRequests(fronts: readonly FrontEnd[], options: RequestOptions): Promise<void> {
  console.log(
    `\n${options.connections} connections, ${options.rounds} rounds of ${options.seconds} s through each in turn; the median round`,
  );
  console.log(tableRow(HEAD));
  for (const workload of WORKLOADS) {
    if (options.only.length > 0 && !options.only.includes(workload.name)) continue;
    const results = new Map<FrontEnd, Round[]>(fronts.map((front) => [front, []]));
    // The first round warms up and doesn't count.
    for (let round = 0; round <= options.rounds; round++) {
      // Alternating the order cancels drift.
      for (const front of round % 2 === 0 ? fronts : fronts.toReversed()) {
        const startUs = cpuUs(front.pids());
        const result = await load(workload, front.url, options);
        if (round > 0)
          results.get(front)?.push({ ...result, cpuUs: (cpuUs(front.pids()) - startUs) / result.requests });
      }
    }
    printWorkload(workload.name, results);
  }
}

function load(
  { requests }: HttpWorkload,
  url: URL,
  { connections, seconds }: RequestOptions,
): Promise<LoadResult> {
  return runHttpLoad({ url, connections, durationMs: seconds * 1000, request: requests(url) });
}

/** Ratios are the gateway's to each of the others. */
function printWorkload(workload: string, results: ReadonlyMap<FrontEnd, readonly Round[]>): void {
  const rows = [...results].map(([front, rounds]) => ({
    front,
    rate: median(rounds.map(({ perSecond }) => perSecond)),
    p50: median(rounds.map(({ p50 }) => p50)),
    p99: median(rounds.map(({ p99 }) => p99)),
    cpu: median(rounds.map((round) => round.cpuUs)),
  }));
  const gatewayRate = rows[0]?.rate ?? Number.NaN;
  for (const { front, rate, p50, p99, cpu } of rows) {
    const ratio = front === rows[0]?.front ? '' : `${(gatewayRate / rate).toFixed(2)} × ${front.name}`;
    console.log(
      tableRow([
        workload,
        front.name,
        rate.toFixed(0),
        p50.toFixed(2),
        p99.toFixed(2),
        ratio,
        cpu > 0 ? cpu.toFixed(1) : '',
      ]),
    );
  }
}

export interface WatcherOptions {
  readonly watchers: number;
  readonly rounds: number;
  readonly progress: (line: string) => void;
}

/** Measures blocking-query fan-out through each front end in turn. */
export async function measureWatchers(
  fronts: readonly FrontEnd[],
  pool: LocalPool,
  options: WatcherOptions,
): Promise<void> {
  const watchers = maxWatchers(options.watchers);
  if (watchers < options.watchers)
    options.progress(`the file descriptor limit allows only ${watchers} watchers`);
  console.log(`\n${watchers} watchers of one service, woken ${options.rounds} times`);
  const agentPids = pool.agents.map((agent) => agent.process.pid);
  let port = 1;
  for (const front of fronts) {
    await changeWatched(front.url, ++port);
    const group = new WatcherGroup({
      url: front.url,
      path: WATCHED_PATH,
      watchers,
      progress: options.progress,
    });
    const pids = front.pids();
    const poolPids = front.isOurs ? [...pids, ...agentPids] : [];
    const before = [residentOf(pids), residentOf(poolPids)];
    try {
      await group.open();
      await untilIdle(poolPids);
      const [own = 0, whole = 0] = [residentOf(pids), residentOf(poolPids)].map(
        (kib, i) => (kib - (before[i] ?? 0)) / watchers,
      );
      if (front.isOurs)
        console.log(
          `${front.name.padEnd(14)} ${own.toFixed(1)} KiB per watcher, ${whole.toFixed(1)} including agents`,
        );
      for (let round = 1; round <= options.rounds; round++) {
        const { woken, tookMs } = await group.wake(() => changeWatched(front.url, ++port));
        const [p50, p99, last] = [0.5, 0.99, 1].map((q) => quantileOf(tookMs, q).toFixed(0));
        console.log(
          `${front.name.padEnd(14)} round ${round}: ${woken} woken; ms after the change was sent: p50 ${p50}, p99 ${p99}, last ${last}`,
        );
        await group.watch();
        await untilIdle(poolPids);
      }
    } finally {
      group.close();
    }
    await untilIdle(poolPids);
  }
}

function residentOf(pids: readonly number[]): number {
  return pids.reduce((sum, pid) => sum + residentKib(pid), 0);
}

const QUIET_SAMPLE_MS = 500;
const QUIET_SHARE = 0.25;
const QUIET_WITHIN_MS = 60_000;
const PEER_PAUSE_MS = 5000;

/** Waits until the processes are mostly idle, or for a fixed time if their PIDs are unknown. */
async function untilIdle(pids: readonly number[]): Promise<void> {
  if (pids.length === 0) return pause(PEER_PAUSE_MS);
  const until = performance.now() + QUIET_WITHIN_MS;
  for (let share = 1; share > QUIET_SHARE && performance.now() < until; ) {
    const before = cpuUs(pids);
    await pause(QUIET_SAMPLE_MS);
    share = (cpuUs(pids) - before) / (QUIET_SAMPLE_MS * 1000);
  }
}

export interface FailoverOptions {
  readonly writers: number;
  readonly timeoutMs: number;
  /** The number of leader failures per front end. */
  readonly failures: number;
  readonly progress: (line: string) => void;
}

/** `killed` sends SIGKILL. `hung` sends SIGSTOP, which leaves connections open but unresponsive. */
export type LeaderFault = 'killed' | 'hung';

const BEFORE_FAULT_MS = 2000;
/** Exceeds the writers' timeout, so that every write affected by the fault has finished. */
const AFTER_FAULT_MS = 8000;
const SETTLE_MS = 3000;

export async function measureFailover(
  fault: LeaderFault,
  fronts: readonly FrontEnd[],
  pool: LocalPool,
  options: FailoverOptions,
): Promise<void> {
  const { writers, timeoutMs, failures, progress } = options;
  console.log(
    `\nleader ${fault} ${failures} times under ${writers} writers with a ${timeoutMs / 1000} s timeout`,
  );
  for (let failure = 1; failure <= failures; failure++) {
    for (const front of fronts) {
      const { acknowledged, errors, longestGapMs, reasons } = await underFault(fault, front, pool, options);
      console.log(
        `${front.name.padEnd(14)} ${acknowledged} acknowledged, ${errors} errors, longest gap ${longestGapMs.toFixed(0)} ms`,
      );
      for (const reason of reasons) progress(reason);
    }
  }
}

async function underFault(
  fault: LeaderFault,
  front: FrontEnd,
  pool: LocalPool,
  { writers, timeoutMs }: FailoverOptions,
): Promise<WriteGaps> {
  const running = startWriters({ url: front.url, writers, timeoutMs });
  await pause(BEFORE_FAULT_MS);
  const leader = await leaderOf(pool);
  if (fault === 'killed') await leader.process.stop('SIGKILL');
  else leader.process.kill('SIGSTOP');
  await pause(AFTER_FAULT_MS);
  const gaps = await running.stop();
  if (fault === 'killed') leader.restart();
  else leader.process.kill('SIGCONT');
  await waitUntilReady(pool);
  await pause(SETTLE_MS);
  return gaps;
}

async function leaderOf(pool: LocalPool): Promise<LocalAgentProcess> {
  const address = await fetchJson<string>(`${pool.agents.at(-1)?.url}/v1/status/leader`);
  const leader = pool.agents.find(({ ports }) => address?.endsWith(`:${ports.server}`));
  if (leader === undefined) throw new Error(`no agent has the leader address ${address}`);
  return leader;
}

function pause(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}
