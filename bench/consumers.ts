/**
 * `npm run bench -- --consumers`: the cost of counting lookups. Two clusters of one server and one gateway differ only in
 * that setting. They get their load at the same time, because the machine's speed varies by more than the cost, and every
 * round has new processes, because so does that of compiled code. ACLs are on, so that every lookup has a token. CPU time
 * is that of both processes of a cluster.
 */

import { type LocalCluster, startCluster } from '../launch/local-cluster.ts';
import type { ConsumerList } from '../shared/model/consumers.ts';
import { eventually } from '../shared/testing/eventually.ts';
import { freePorts } from '../shared/testing/ports.ts';
import { runDnsLoad } from './dns-load.ts';
import { httpRequestBytes, type LoadResult, runHttpLoad } from './http-load.ts';
import { threadUs } from './process-usage.ts';
import { printRounds, type Sample } from './rounds.ts';
import { fill } from './workloads.ts';

const TOKEN = '5b1f0c1e-7a54-4c0e-9d53-1d6f3c2b8a47';
const ON = '30s';
const OFF = '0s';
const WARM_UP_MS = 2000;
const LOAD_MS = 2500;
const ROUNDS = 8;

interface Subject {
  readonly cluster: LocalCluster;
  readonly agent: { readonly url: string; readonly dnsPort: number };
  readonly gateway: Subject['agent'];
}

type Run = (subject: Subject, durationMs: number) => Promise<LoadResult>;

export async function compareCounting(connections: number): Promise<void> {
  const http =
    (entry: 'agent' | 'gateway', query: string): Run =>
    (subject, durationMs) => {
      const url = new URL(subject[entry].url);
      const bytes = httpRequestBytes('GET', url, `/v1/health/service/bench?${query}`, undefined, TOKEN);
      return runHttpLoad({ url, connections, durationMs, request: () => bytes });
    };
  const dns =
    (entry: 'agent' | 'gateway'): Run =>
    (subject, durationMs) => {
      const question = { host: '127.0.0.1', name: 'bench.service.consul', type: 1 };
      return runDnsLoad({ ...question, port: subject[entry].dnsPort, inFlight: connections, durationMs });
    };
  console.log('Ratios are on / off.');
  await measure(0, {
    'agent, HTTP': http('agent', 'passing'),
    'agent, DNS': dns('agent'),
    'gateway, HTTP': http('gateway', 'passing'),
    'gateway, HTTP from a view': http('gateway', 'passing&stale'),
    'gateway, DNS': dns('gateway'),
  });
  await measure(1, { 'worker thread, HTTP': http('agent', 'passing'), 'worker thread, DNS': dns('agent') });
}

async function measure(threads: number, workloads: Readonly<Record<string, Run>>): Promise<void> {
  const samples: { workload: string; interval: string; sample: Sample }[] = [];
  for (let round = 0; round < ROUNDS; round++) {
    await using cleanup = new AsyncDisposableStack();
    const subjects = new Map<string, Subject>();
    for (const interval of round % 2 === 0 ? [ON, OFF] : [OFF, ON])
      subjects.set(interval, await start(threads, interval, cleanup));
    for (const [workload, run] of Object.entries(workloads)) {
      await Promise.all(subjects.values().map((subject) => run(subject, WARM_UP_MS)));
      const measuring = subjects.entries().map(async ([interval, subject]) => {
        samples.push({ workload, interval, sample: await sampleOf(subject, run) });
      });
      await Promise.all(measuring);
    }
    // Waits for a report, so one round has to do.
    if (round > 0) continue;
    const on = subjects.get(ON);
    const counted = () => on?.cluster.call<ConsumerList>(on.agent, 'consumers/bench');
    await eventually(async () => Boolean((await counted())?.Consumers.length), 'the lookups to be counted');
  }
  for (const [workload, found] of Map.groupBy(samples, (each) => each.workload)) {
    const at = (wanted: string) =>
      found.filter(({ interval }) => interval === wanted).map(({ sample }) => sample);
    printRounds(workload, new Map(Object.entries({ on: at(ON), off: at(OFF) })));
  }
}

async function sampleOf(subject: Subject, run: Run): Promise<Sample> {
  const beforeUs = spentUs(subject);
  const { perSecond, requests } = await run(subject, LOAD_MS);
  return { 'requests/s': perSecond, 'µs of CPU per request': (spentUs(subject) - beforeUs) / requests };
}

async function start(threads: number, interval: string, cleanup: AsyncDisposableStack): Promise<Subject> {
  const [dnsPort = 0] = await freePorts(1);
  const cluster = await startCluster({
    servers: 1,
    token: TOKEN,
    settings: {
      consumer_report_interval: interval,
      performance: { http_threads: threads },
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

function spentUs({ cluster }: Subject): number {
  return cluster
    .processes()
    .flatMap(({ pid }) => [...threadUs(pid).values()])
    .reduce((sum, us) => sum + us, 0);
}
