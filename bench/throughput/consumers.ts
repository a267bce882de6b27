/**
 * `npm run bench -- --consumers`: the cost of counting lookups. Needs Linux, `taskset` and two cores.
 *
 * A pair is two clusters of one server and one gateway that differ only in that setting. A pair's result is the
 * median ratio of adjacent slices, which leaves out rare work such as compilation and the reports. ACLs are on, so every lookup has a token.
 */

import { type LocalCluster, startCluster } from '../../launch/local-cluster.ts';
import type { ConsumerList } from '../../shared/model/consumers.ts';
import { eventually } from '../../shared/testing/eventually.ts';
import { freePorts } from '../../shared/testing/ports.ts';
import { runDnsLoad } from '../harness/dns-load.ts';
import { httpRequestBytes, type LoadResult, runHttpLoad } from '../harness/http-load.ts';
import { confidenceInterval, mean, shareOneCore } from '../harness/pairs.ts';
import { preciseCpuUs } from '../harness/process-usage.ts';
import { alternate, type Sample } from '../harness/rounds.ts';
import { fill, median } from '../harness/workloads.ts';

const TOKEN = '5b1f0c1e-7a54-4c0e-9d53-1d6f3c2b8a47';
/** Short enough for every pair to verify that it counts. */
const INTERVALS = { on: '2s', off: '0s' };
const CONNECTIONS = 16;
/** V8 starts to optimize a function fully after 20,000 calls, and its compiler must have finished before the core is shared. */
const WARM_UP_REQUESTS = 75_000;
const SLICE_MS = 45;
const SLICES = 21;
const MIN_PAIRS = 4;
const FIGURES = ['CPU time per request', 'requests/s'] as const;

interface Subject {
  readonly cluster: LocalCluster;
  readonly agent: { readonly url: string; readonly dnsPort: number };
  readonly gateway: Subject['agent'];
}

type Run = (subject: Subject, durationMs: number) => Promise<LoadResult>;

const http =
  (entry: 'agent' | 'gateway', query: string): Run =>
  (subject, durationMs) => {
    const url = new URL(subject[entry].url);
    const bytes = httpRequestBytes('GET', url, `/v1/health/service/bench?${query}`, undefined, TOKEN);
    return runHttpLoad({ url, connections: CONNECTIONS, durationMs, request: () => bytes });
  };
const dns =
  (entry: 'agent' | 'gateway'): Run =>
  (subject, durationMs) => {
    const question = { host: '127.0.0.1', name: 'bench.service.consul', type: 1 };
    return runDnsLoad({ ...question, port: subject[entry].dnsPort, inFlight: CONNECTIONS, durationMs });
  };

const WORKLOADS = [
  { name: 'agent-http', run: http('agent', 'passing') },
  { name: 'agent-dns', run: dns('agent') },
  { name: 'gateway-http', run: http('gateway', 'passing') },
  { name: 'gateway-view', run: http('gateway', 'passing&stale') },
  { name: 'gateway-dns', run: dns('gateway') },
];

interface Result {
  readonly name: string;
  /** The logarithm of on / off, for each of `FIGURES`. */
  readonly logRatios: readonly number[];
}

/** Starts new pairs for `minutes`. @param only names of workloads; fewer get more pairs */
export async function compareCounting(only: readonly string[], minutes: number): Promise<void> {
  const names = WORKLOADS.map(({ name }) => name);
  if (!only.every((name) => names.includes(name))) throw new Error(`--only takes ${names.join(', ')}`);
  const selected = WORKLOADS.filter(({ name }) => only.length === 0 || only.includes(name));
  const endMs = performance.now() + 60_000 * minutes;
  const rounds: Result[][] = [];
  while (rounds.length < MIN_PAIRS || performance.now() < endMs) {
    rounds.push(await measurePair(selected, rounds.length % 2 === 1));
  }
  const means = rounds.map((round) => ({
    name: 'mean',
    logRatios: FIGURES.map((_, at) => mean(figure(round, at))),
  }));
  console.log(`Change with counting on, and its 95 % confidence interval over ${rounds.length} pairs`);
  printRow('', ...FIGURES);
  for (const [name, results] of Map.groupBy([...rounds.flat(), ...means], (each) => each.name))
    printRow(name, ...FIGURES.map((_, at) => confidenceInterval(figure(results, at))));
}

async function measurePair(workloads: typeof WORKLOADS, isReversed: boolean): Promise<Result[]> {
  await using cleanup = new AsyncDisposableStack();
  const subjects = new Map<string, Subject>();
  for (const side of isReversed ? (['off', 'on'] as const) : (['on', 'off'] as const))
    subjects.set(side, await start(INTERVALS[side], cleanup));
  // All before the first measurement, because each workload deoptimizes code that it shares with the others.
  for (const { run } of workloads)
    await Promise.all(
      subjects.values().map(async (subject) => {
        for (let sent = 0; sent < WARM_UP_REQUESTS;) sent += (await run(subject, 250)).requests;
      }),
    );
  cleanup.use(shareOneCore([...subjects.values()].flatMap(pidsOf)));
  const results: Result[] = [];
  for (const { name, run } of workloads) {
    const { on = [], off = [] } = Object.fromEntries(
      await alternate(subjects, SLICES, (subject) => sampleOf(subject, run)),
    );
    const logRatios = FIGURES.map((each) =>
      median(on.map((sample, at) => Math.log(Number(sample[each]) / Number(off[at]?.[each])))),
    );
    results.push({ name, logRatios });
  }
  const counting = subjects.get('on');
  const counted = () => counting?.cluster.call<ConsumerList>(counting.agent, 'consumers/bench');
  await eventually(async () => Boolean((await counted())?.Consumers.length), 'the lookups to be counted');
  return results;
}

async function sampleOf(subject: Subject, run: Run): Promise<Sample> {
  const beforeUs = preciseCpuUs(pidsOf(subject));
  const { perSecond, requests } = await run(subject, SLICE_MS);
  return {
    'requests/s': perSecond,
    'CPU time per request': (preciseCpuUs(pidsOf(subject)) - beforeUs) / requests,
  };
}

const figure = (results: readonly Result[], at: number) =>
  results.map(({ logRatios }) => Number(logRatios[at]));
const printRow = (...cells: string[]) =>
  console.log(
    cells
      .map((cell) => cell.padEnd(28))
      .join('')
      .trimEnd(),
  );

async function start(interval: string, cleanup: AsyncDisposableStack): Promise<Subject> {
  const [dnsPort = 0] = await freePorts(1);
  const cluster = await startCluster({
    servers: 1,
    token: TOKEN,
    settings: {
      consumer_report_interval: interval,
      acl: { enabled: true, default_policy: 'allow', tokens: { initial_management: TOKEN, dns: TOKEN } },
    },
    gatewayEnv: {
      GATEWAY_CONSUMER_REPORT_INTERVAL: interval,
      GATEWAY_DNS_LISTEN: `127.0.0.1:${dnsPort}`,
      GATEWAY_DNS_TOKEN: TOKEN,
    },
  });
  cleanup.use(cluster);
  const { url, ports } = await cluster.leader();
  await fill(new URL(url));
  return { cluster, agent: { url, dnsPort: ports.dns }, gateway: { url: cluster.firstGateway.url, dnsPort } };
}

function pidsOf({ cluster }: Subject): number[] {
  return cluster.processes().map(({ pid }) => pid);
}
