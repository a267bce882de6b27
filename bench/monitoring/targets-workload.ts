/** The steps of the monitoring workload on a running cluster, and what is measured in each. */

import { once } from 'node:events';
import { createServer } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import type { HealthCheck } from '../../shared/model/catalog.ts';
import { LISTEN_BACKLOG } from '../../shared/node/dual-stack.ts';
import { freePorts } from '../../shared/testing/ports.ts';
import { httpRequestBytes, runHttpLoad } from '../harness/http-load.ts';
import { cpuUs, privateKib, residentKib } from '../harness/process-usage.ts';
import { call, createToken } from '../harness/targets-cluster.ts';
import { startBystander } from './bystander.ts';
import { type Discovery, startDiscoverers, TAG } from './discoverers.ts';
import { type MonitoredCluster, type MonitoredOptions, startMonitoredCluster } from './monitored-cluster.ts';

export type Report = Map<string, number>;

export interface Workload {
  readonly cluster: MonitoredCluster;
  readonly targets: number;
  readonly token: string;
  readonly bystanderToken: string;
  readonly report: Report;
  /** Stops or starts the server that all checks probe. */
  readonly setExporter: (isUp: boolean) => Promise<unknown>;
}

export interface WorkloadOptions extends Omit<MonitoredOptions, 'maxConnections'> {
  readonly targets: number;
  /** For the registrations. */
  readonly connections: number;
}

export interface DiscoveryOptions {
  readonly prometheus: string;
  readonly steadyMs: number;
  readonly beforeSteady?: () => Promise<unknown>;
  readonly afterSteady?: () => Promise<unknown>;
}

/** The rows that must be zero. */
export const FAULTS = {
  lost: 'targets lost',
  bystander: "bystander's failures",
  discovery: 'discovery errors before the restart',
  elections: 'elections',
  outages: 'outages at the gateway',
} as const;

/** Prometheus's defaults: the least time between two requests for a service, and the wait of a blocking query. */
const [REFRESH_MS, WATCH_MS] = [30_000, 120_000];
/** Consul and Proconsul add up to a sixteenth to a wait. */
const JITTER_MS = WATCH_MS / 16;
/** From discovery until the watches are open, because the first request for a service does not block. */
export const OPENING_MS = REFRESH_MS + JITTER_MS;
/** Prometheus's pause after an error. */
const RETRY_MS = 15_000;
const POLL_MS = 1000;
const TIMEOUT_MS = 900_000;

export const RULES = `service_prefix "" { policy = "write" }
node_prefix "" { policy = "read" }
agent_prefix "" { policy = "read" }`;

/** Resolves when all targets are registered and pass their checks. */
export async function startWorkload(
  options: WorkloadOptions,
  cleanup: AsyncDisposableStack,
): Promise<Workload> {
  const { connections, isSecured, targets, without } = options;
  const cluster = await startMonitoredCluster({ ...options, maxConnections: targets + 5000 }, cleanup);
  const tokenFor = async (name: string) =>
    isSecured && without !== 'acls' ? createToken(cluster, name, RULES) : '';
  const [token, bystanderToken] = [await tokenFor('targets'), await tokenFor('bystander')];
  const [port = 0] = await freePorts(1);
  const exporter = createServer((_, response) => response.end('ok\n'));
  const setExporter = async (isUp: boolean) => {
    if (isUp) await once(exporter.listen(port, '127.0.0.1', LISTEN_BACKLOG), 'listening');
    else exporter.close().closeAllConnections();
  };
  await setExporter(true);
  cleanup.defer(() => setExporter(false));
  const workload = {
    cluster,
    targets,
    token,
    bystanderToken,
    setExporter,
    report: new Map<string, number>(),
  };
  await register(workload, port, connections);
  return workload;
}

async function register(workload: Workload, port: number, connections: number): Promise<void> {
  const { cluster, report, targets, token } = workload;
  const { urls } = cluster;
  const service = (n: number) => ({
    Name: `host-${n}`,
    Tags: [TAG],
    Address: '127.0.0.1',
    Port: port,
    Meta: { rack: `rack-${n % 40}` },
    Check: { HTTP: `http://127.0.0.1:${port}/`, Interval: '15s' },
  });
  const [startMs, startUs] = [performance.now(), cpuUs(cluster.pids())];
  await Promise.all(
    urls.map((url, i) =>
      runHttpLoad({
        url,
        connections: Math.ceil(connections / urls.length),
        requests: Math.ceil((targets - i) / urls.length),
        request: (n) => {
          const body = Buffer.from(JSON.stringify(service(n * urls.length + i)));
          return httpRequestBytes('PUT', url, '/v1/agent/service/register', body, token);
        },
      }),
    ),
  );
  report.set('registrations per second', (targets / (performance.now() - startMs)) * 1000);
  report.set('CPU time per registration, ms', (cpuUs(cluster.pids()) - startUs) / 1000 / targets);
  await secondsUntilPassing(workload, targets);
}

/** Starts Prometheus, reloads it, lets its watches expire, restarts the front end, and fails all checks. */
export async function discover(workload: Workload, options: DiscoveryOptions): Promise<void> {
  const { cluster, report, targets, token } = workload;
  const [firstTerm, earlierOutages] = [await raftTerm(cluster), cluster.outages()];
  cluster.takeLongestTurnsMs();
  await using cleanup = new AsyncDisposableStack();
  const bystander = cleanup.use(
    startBystander(new URL('/v1/health/service/host-0', cluster.frontEnd.url), workload.bystanderToken),
  );
  const discoverers = await startDiscoverers(options.prometheus, cluster, token, cleanup);
  let [lost, failures] = [0, 0];
  const countLost = async () => {
    for (const each of await discoverers.read()) lost = Math.max(lost, targets - each.targets);
  };
  const watchFor = async (durationMs: number) => {
    for (const endMs = performance.now() + durationMs; performance.now() < endMs; await sleep(POLL_MS))
      await countLost();
  };
  const endStep = async (step: string) => {
    const taken = await bystander.take();
    failures += taken.failures;
    report.set(`${step}: p99 of lookups, ms`, taken.p99Ms).set(`${step}: slowest lookup, ms`, taken.maxMs);
    for (const [role, ms] of cluster.takeLongestTurnsMs())
      report.set(`${step}: longest turn, ${role}, ms`, ms);
    for (const [name, value] of report)
      if (name.startsWith(step)) console.error(`    ${name}: ${value.toFixed(1)}`);
  };
  /** Waits until both servers have all targets, and have counted something once more for each. */
  const secondsUntilEach = (counter: 'updates' | 'requests', before: readonly Discovery[]) =>
    secondsUntil(`Prometheus's ${counter}`, async () =>
      (await discoverers.read()).every(
        (now, i) => now.targets === targets && now[counter] >= (before[i]?.[counter] ?? 0) + targets,
      ),
    );
  const openWatches = async (step: string, before: readonly Discovery[]) => {
    const [startUs, frontEndUs] = [cpuUs(cluster.pids()), cpuUs(cluster.frontEnd.pids())];
    report.set(`${step}: time to discovery, s`, await secondsUntilEach('updates', before));
    await watchFor(OPENING_MS);
    report.set(`${step}: CPU time, s`, (cpuUs(cluster.pids()) - startUs) / 1e6);
    report.set(`${step}: of the gateway or nginx, s`, (cpuUs(cluster.frontEnd.pids()) - frontEndUs) / 1e6);
    await endStep(step);
  };

  await openWatches('start', []);
  const started = await discoverers.read();
  discoverers.reload();
  await openWatches('reload', started);

  await options.beforeSteady?.();
  const watching = await discoverers.read();
  await Promise.all([measureSteadyUsage(workload, options.steadyMs), watchFor(options.steadyMs)]);
  if (options.steadyMs >= WATCH_MS) await secondsUntilEach('requests', watching);
  await endStep('steady');
  const errors = (await discoverers.read()).reduce((sum, each) => sum + each.failures, 0);
  for (const line of discoverers.errors()) console.error(`  ${line}`);
  await options.afterSteady?.();

  console.error('  … restarting');
  const stopMs = performance.now();
  await bystander.excusing(() => cluster.frontEnd.restart());
  report.set('restart: time until ready, s', (performance.now() - stopMs) / 1000);
  await watchFor(REFRESH_MS + RETRY_MS);
  await endStep('restart');

  const restarted = await discoverers.read();
  await workload.setExporter(false);
  report.set('mass failure: time to publish, s', await secondsUntilPassing(workload, 0));
  // Shows that every watch has come back after the restart.
  await secondsUntilEach('updates', restarted);
  await endStep('mass failure');
  report.set(FAULTS.lost, lost).set(FAULTS.bystander, failures).set(FAULTS.discovery, errors);
  report.set(FAULTS.elections, (await raftTerm(cluster)) - firstTerm);
  report.set(FAULTS.outages, cluster.outages() - earlierOutages);
  await workload.setExporter(true);
}

/** Kills a client agent, and waits until all its services pass their checks on other agents. */
export async function reassign(workload: Workload): Promise<void> {
  const { cluster, report, targets } = workload;
  await secondsUntilPassing(workload, targets);
  const [check] = await passingChecks(cluster);
  const victim = cluster.clients.find(({ name }) => name === check?.Node);
  if (victim === undefined) throw new Error('the services are not assigned to client agents');
  victim.process.kill('SIGKILL');
  const isReassigned = async () =>
    (await passingChecks(cluster)).filter(({ Node }) => Node !== victim.name).length === targets;
  report.set('time to reassign, s', await secondsUntil(`the services of ${victim.name}`, isReassigned));
}

/** Memory is the mean of one sample per second, because it rises and falls with garbage collection. */
export async function measureSteadyUsage(
  { cluster, report }: Pick<Workload, 'cluster' | 'report'>,
  steadyMs: number,
): Promise<void> {
  console.error('  … measuring the steady state');
  const roles = Object.entries({
    servers: cluster.servers.map(({ process }) => process.pid),
    'client agents': cluster.clients.map(({ process }) => process.pid),
    'gateway or nginx': cluster.frontEnd.pids(),
  }).map(([role, pids]) => ({ role, pids, startUs: cpuUs(pids) }));
  const add = (name: string, value: number) => report.set(name, (report.get(name) ?? 0) + value);
  const startMs = performance.now();
  const samples = steadyMs / 1000;
  for (let i = 0; i < samples; i++) {
    await sleep(1000);
    for (const { pids, role } of roles)
      for (const pid of pids) {
        if (residentKib(pid) === 0) throw new Error('a process of the cluster has exited');
        add('steady: RSS, MiB', residentKib(pid) / samples / 1024);
        for (const name of ['steady: private memory, MiB', `  ${role}, MiB`])
          add(name, privateKib(pid) / samples / 1024);
      }
  }
  for (const { pids, role, startUs } of roles)
    for (const name of ['steady: CPU time, ms/s', `  ${role}, ms/s`])
      add(name, (cpuUs(pids) - startUs) / (performance.now() - startMs));
}

export async function raftTerm(cluster: MonitoredCluster): Promise<number> {
  const urls = [new URL((await cluster.leader()).url)];
  const { Stats } = await call<{ Stats: { raft: { term: string } } }>({ ...cluster, urls }, 'agent/self');
  return Number(Stats.raft.term);
}

function secondsUntilPassing({ cluster }: Workload, count: number): Promise<number> {
  return secondsUntil(`${count} passing checks`, async () => (await passingChecks(cluster)).length === count);
}

async function passingChecks(cluster: MonitoredCluster): Promise<HealthCheck[]> {
  const checks = await call<HealthCheck[]>(cluster, 'health/state/passing');
  return checks.filter(({ ServiceID }) => ServiceID !== '');
}

/** Unlike `eventually`, fails on the first error, and polls slowly enough to leave the CPU to the cluster. */
export async function secondsUntil(what: string, isDone: () => Promise<boolean>): Promise<number> {
  console.error(`  … waiting for ${what}`);
  const startMs = performance.now();
  while (!(await isDone())) {
    if (performance.now() - startMs > TIMEOUT_MS) throw new Error(`timed out waiting for ${what}`);
    await sleep(POLL_MS);
  }
  return (performance.now() - startMs) / 1000;
}

export function printRow(name: string, cells: readonly string[]): void {
  console.log(name.padEnd(44) + cells.map((cell) => cell.padStart(11)).join(''));
}
