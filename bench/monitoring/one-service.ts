/** The monitoring workload with one service, which has an instance on every host. */

import { setTimeout as sleep } from 'node:timers/promises';
import { TYPE_A, TYPE_AAAA, TYPE_SRV } from '../../shared/dns/record-types.ts';
import { lookUp, type Put, registerHosts, SERVICE, setStatus, TAG } from '../../test/large-service.ts';
import { cpuUs } from '../harness/process-usage.ts';
import { call, createToken } from '../harness/targets-cluster.ts';
import { median } from '../harness/workloads.ts';
import { startBystander } from './bystander.ts';
import { startDiscoverers } from './discoverers.ts';
import { type MonitoredCluster, startMonitoredCluster } from './monitored-cluster.ts';
import {
  FAULTS,
  measureSteadyUsage,
  type Report,
  RULES,
  raftTerm,
  secondsUntil,
  type WorkloadOptions,
} from './targets-workload.ts';

interface Site {
  readonly cluster: MonitoredCluster;
  readonly put: Put;
  /** Changes the status of one instance. */
  readonly change: () => Promise<unknown>;
  readonly tokenFor: (name: string) => Promise<string>;
}

const PERIOD_MS = 1000;
/** Prometheus reads a changing service once in this time. */
const PHASE_MS = 30_000;
const DNS_WARM_UP_MS = 3000;
/** Lets the processes collect the garbage of the registrations. */
const WARM_UP_MS = 15_000;
const LOOKUP_ROUNDS = 21;
/** Lets a change reach every member, so that no answer comes from the state before it. */
const SPREAD_MS = 100;
const LOOKUP_TIMEOUT_MS = 10_000;
const QUESTIONS = [
  ['A', `${SERVICE}.service.consul`, TYPE_A],
  ['SRV', `${SERVICE}.service.consul`, TYPE_SRV],
  ['AAAA', `${SERVICE}.service.consul`, TYPE_AAAA],
  ['A of a query', 'exporters.query.consul', TYPE_A],
] as const;

/** Two Prometheus servers watch the service while nothing changes, then one status per second, and then also with one DNS lookup per second. */
export async function measureChanges(
  options: WorkloadOptions & { readonly prometheus: string; readonly steadyMs: number },
  cleanup: AsyncDisposableStack,
): Promise<Report> {
  const { cluster, change, put, tokenFor } = await start(options, cleanup);
  const { targets } = options;
  await put('catalog/register', { Node: 'other', Address: '192.0.2.1', Service: { Service: 'other' } });
  const [firstTerm, earlierOutages] = [await raftTerm(cluster), cluster.outages()];
  const discoverers = await startDiscoverers(
    options.prometheus,
    cluster,
    await tokenFor('targets'),
    cleanup,
    2,
    TAG,
  );
  const hasAll = async () => (await discoverers.read()).every((each) => each.targets === targets);
  const report: Report = new Map([['time to discovery, s', await secondsUntil('discovery', hasAll)]]);

  const url = new URL('/v1/health/service/other', cluster.frontEnd.url);
  const bystander = cleanup.use(startBystander(url, await tokenFor('bystander')));
  const cpuMsPerSecond = async () => {
    const [startUs, startMs] = [cpuUs(cluster.pids()), performance.now()];
    await sleep(PHASE_MS);
    return (cpuUs(cluster.pids()) - startUs) / (performance.now() - startMs);
  };
  await sleep(WARM_UP_MS);
  report.set('no changes: CPU time, ms/s', await cpuMsPerSecond());
  const results: Promise<unknown>[] = [];
  const repeat = (work: () => Promise<unknown>) => {
    const timer = setInterval(() => results.push(work().catch(String)), PERIOD_MS);
    cleanup.defer(() => clearInterval(timer));
  };
  repeat(change);
  const early = await bystander.take();
  const before = await discoverers.read();
  cluster.takeLongestTurnsMs();
  await measureSteadyUsage({ cluster, report }, options.steadyMs);
  const { failures, maxMs, p99Ms } = await bystander.take();
  const after = await discoverers.read();
  const total = (field: 'updates' | 'failures', of = after) => of.reduce((sum, each) => sum + each[field], 0);

  report.set('steady: lists read by Prometheus', total('updates') - total('updates', before));
  report.set('steady: p99 of lookups, ms', p99Ms).set('steady: slowest lookup, ms', maxMs);
  for (const [role, ms] of cluster.takeLongestTurnsMs()) report.set(`steady: longest turn, ${role}, ms`, ms);

  const dnsPort = cluster.clients[0]?.ports.dns ?? 0;
  repeat(() => answerMs(dnsPort, `${SERVICE}.service.consul`, TYPE_A));
  await sleep(DNS_WARM_UP_MS);
  const starting = await bystander.take();
  report.set('with DNS: CPU time, ms/s', await cpuMsPerSecond());
  const withDns = await bystander.take();
  report.set('with DNS: slowest lookup, ms', withDns.maxMs);
  const failure = (await Promise.all(results)).find((result) => typeof result === 'string');
  if (failure !== undefined) throw new Error(failure);
  return report
    .set(FAULTS.lost, Math.max(...after.map((each) => targets - each.targets)))
    .set(FAULTS.bystander, early.failures + failures + starting.failures + withDns.failures)
    .set(FAULTS.discovery, total('failures'))
    .set(FAULTS.elections, (await raftTerm(cluster)) - firstTerm)
    .set(FAULTS.outages, cluster.outages() - earlierOutages);
}

/** Times the first DNS lookup after a change. Consul has no gateway, so that row repeats its server's. */
export async function measureLookups(
  options: WorkloadOptions,
  cleanup: AsyncDisposableStack,
): Promise<Report> {
  const { cluster, change } = await start(options, cleanup);
  const body = JSON.stringify({ Name: 'exporters', Service: { Service: SERVICE } });
  const created = await fetch(new URL('/v1/query', cluster.urls[0]), {
    method: 'POST',
    headers: { ...cluster.headers },
    body,
  });
  if (!created.ok) throw new Error(`the prepared query was refused: ${await created.text()}`);
  const server = (await cluster.leader()).ports.dns;
  const ports = {
    server,
    'client agent': cluster.clients[0]?.ports.dns ?? 0,
    gateway: cluster.frontEnd.dnsPort ?? server,
  };
  const report: Report = new Map();
  for (const [place, port] of Object.entries(ports))
    for (const [row, name, type] of QUESTIONS) {
      const timesMs = [];
      for (let round = 0; round < LOOKUP_ROUNDS; round++) {
        await change();
        await sleep(SPREAD_MS);
        timesMs.push(await answerMs(port, name, type));
      }
      report.set(`${row} at a ${place}, ms`, median(timesMs));
    }
  return report;
}

/** @throws Error unless the name has answers, or none for AAAA */
async function answerMs(port: number, name: string, type: number): Promise<number> {
  const { answers, flags, tookMs } = await lookUp(port, name, type, AbortSignal.timeout(LOOKUP_TIMEOUT_MS));
  if ((flags & 15) === 0 && answers.length > 0 !== (type === TYPE_AAAA)) return tookMs;
  throw new Error(`${name}, type ${type}: response code ${flags & 15} with ${answers.length} answers`);
}

async function start(options: WorkloadOptions, cleanup: AsyncDisposableStack): Promise<Site> {
  const cluster = await startMonitoredCluster({ ...options, hasDns: true, maxConnections: 1000 }, cleanup);
  const urls = [new URL((await cluster.leader()).url)];
  const put: Put = (path, body) => call({ ...cluster, urls }, path, Object(body));
  console.error(`  … registering ${options.targets} instances`);
  await registerHosts(put, options.targets);
  let count = 0;
  return {
    cluster,
    put,
    // Each instance fails, and passes again with the next change.
    change: () => setStatus(put, (count >> 1) % options.targets, count++ % 2 === 0 ? 'critical' : 'passing'),
    tokenFor: async (name) => (options.isSecured ? createToken(cluster, name, RULES) : ''),
  };
}
