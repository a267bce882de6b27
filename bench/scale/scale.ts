/**
 * Loads a large catalog into three durable servers, and measures load time, memory, the propagation of changes to
 * watchers and a server's restart. Fails on any error response. Linux only.
 *
 * npm run bench:scale -- [--nodes 10000] [--consul PROGRAM] [--only proconsul|consul]
 *
 * Each node has 17 instances with one check each, and one watcher (`ulimit -n`). A service has ten instances.
 */

import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { Agent, interceptors, request } from 'undici';
import type { LocalCluster } from '../../launch/local-cluster.ts';
import type { AgentMember } from '../../launch/member.ts';
import { fetchJson } from '../../launch/programs.ts';
import { exitWithUsageError, parseFlags } from '../harness/flags.ts';
import { cpuUs, residentKib } from '../harness/process-usage.ts';
import { startRaftPool } from '../raft/raft-pool.ts';

const INSTANCES_PER_NODE = 17;
const INSTANCES_PER_SERVICE = 10;
const WATCHERS_PER_SERVICE = 100;
/** Three nodes take 105 of the 128 operations that a transaction may have. */
const NODES_PER_TRANSACTION = 3;
const WRITERS = 16;
/** The query parameters of each read mode. */
const READ_MODES = { default: '', stale: '&stale', cached: '&cached' };
/** Servers count as idle below this CPU time, in ms/s. */
const IDLE_CPU = 150;
const CHECKPOINT_TIMEOUT_MS = 660_000;
const TIMEOUT_MS = 120_000;
/** Consul's defaults, without the connection limit. */
const SETTINGS = { limits: { http_max_conns_per_client: 0 } };
/** The write-ahead log is Consul's faster log store. */
const CONSUL_SETTINGS = { ...SETTINGS, raft_logstore: { backend: 'wal' } };

type Report = Map<string, number>;

const flags = parseFlags({
  nodes: { type: 'string', default: '10000' },
  consul: { type: 'string' },
  only: { type: 'string' },
});
if (!/^[1-9]\d{0,2}00$/.test(flags.nodes))
  exitWithUsageError('--nodes must be a multiple of 100, below 100,000');
const nodes = Number(flags.nodes);
const services = (nodes * INSTANCES_PER_NODE) / INSTANCES_PER_SERVICE;
const dispatcher = new Agent().compose(interceptors.responseError());

const { consul } = flags;
const products = Object.entries({
  proconsul: { extra: SETTINGS },
  ...(consul !== undefined && { consul: { consul, extra: CONSUL_SETTINGS } }),
}).filter(([name]) => name === (flags.only ?? name));
if (products.length === 0) exitWithUsageError('--only must be proconsul, or consul together with --consul');

const reports: Report[] = [];
for (const [name, options] of products) {
  console.error(`  … ${name}`);
  await using cleanup = new AsyncDisposableStack();
  const pool = await startRaftPool(options, cleanup);
  const report: Report = new Map();
  reports.push(report);
  await measure(pool, name === 'proconsul', (row, value) => {
    console.error(`  … ${row}: ${value.toFixed(1)}`);
    report.set(row, value);
  });
}
await dispatcher.destroy();

const printRow = (name: string, cells: readonly string[]) =>
  console.log(name.padEnd(56) + cells.map((cell) => cell.padStart(11)).join(''));
printRow(
  `${nodes * INSTANCES_PER_NODE} instances on ${nodes} nodes`,
  products.map(([name]) => name),
);
for (const row of reports[0]?.keys() ?? [])
  printRow(
    row,
    reports.map((report) => report.get(row)?.toFixed(1) ?? ''),
  );

async function measure(
  pool: LocalCluster,
  isProconsul: boolean,
  record: (row: string, value: number) => void,
): Promise<void> {
  const { servers } = pool;
  const leader = await pool.leader();
  const largestMib = (kibOf: (pid: number) => number) =>
    Math.max(...servers.map((server) => kibOf(server.process.pid))) / 1024;
  const startUs = cpuUs(pidsOf(servers));
  record('largest RSS, empty, MiB', largestMib(residentKib));
  record('load, s', await secondsOf(() => load(leader)));
  await untilIdle(servers);
  record('load: CPU time of servers, s', (cpuUs(pidsOf(servers)) - startUs) / 1e6);
  record('largest RSS, loaded, MiB', largestMib(residentKib));

  for (const [round, [mode, query]] of Object.entries(READ_MODES).entries()) {
    const delaysMs = await propagate(servers, leader, query, `round ${round}`);
    const label = `change reaches ${WATCHERS_PER_SERVICE} ${mode} watchers`;
    record(`${label}, median, ms`, Number(delaysMs[Math.floor(delaysMs.length / 2)]));
    record(`${label}, maximum, ms`, Number(delaysMs.at(-1)));
  }
  record('peak RSS with watchers, MiB', largestMib(peakResidentKib));

  const follower = servers.find((server) => server !== leader);
  if (follower === undefined) throw new Error('the cluster has no follower');
  record('list all checks, s', await secondsOf(() => download(`${leader.url}/v1/health/state/any`)));
  // This makes Consul store a snapshot, so that it restarts from one as a long-running server would.
  record('save a snapshot, s', await secondsOf(() => download(`${follower.url}/v1/snapshot?stale`)));
  record('peak RSS, MiB', largestMib(peakResidentKib));
  await follower.process.stop('SIGKILL');
  await setOutput(leader, 0, 'restart');
  record('restart a follower until it is current, s', await secondsOf(() => restart(follower)));
  record('peak RSS of the restarted follower, MiB', peakResidentKib(follower.process.pid) / 1024);
  await requireAllChecks(follower);
  if (isProconsul) record('hash the state for a comparison, ms', await hashTimeMs(follower));
}

/** A restart brings the next comparison of replicas forward. */
async function hashTimeMs({ url }: AgentMember): Promise<number> {
  let tookMs = 0;
  await until(
    'a checkpoint',
    async () => {
      await sleep(1000);
      const report = await fetchJson<{ Samples: { Name: string; Max: number }[] }>(`${url}/v1/agent/metrics`);
      tookMs = report?.Samples.find(({ Name }) => Name.endsWith('.raft.replica.hash'))?.Max ?? 0;
      return tookMs > 0;
    },
    CHECKPOINT_TIMEOUT_MS,
  );
  return tookMs;
}

/** Registers every node with transactions, the fastest route into both products. */
async function load(leader: AgentMember): Promise<void> {
  let next = 0;
  const writer = async () => {
    while (next < nodes) {
      const batch = Array.from({ length: Math.min(NODES_PER_TRANSACTION, nodes - next) }, () => next++);
      await transact(leader, batch.flatMap(registrationOf));
    }
  };
  await Promise.all(Array.from({ length: WRITERS }, writer));
}

function registrationOf(node: number): object[] {
  const Node = `node-${node}`;
  const instances = Array.from({ length: INSTANCES_PER_NODE }, (_, i) => node * INSTANCES_PER_NODE + i);
  return [
    { Node: { Verb: 'set', Node: { Node, Address: `10.${node >> 16}.${(node >> 8) & 255}.${node & 255}` } } },
    ...instances.flatMap((instance) => {
      const Service = {
        ID: `i-${instance}`,
        Service: `service-${instance % services}`,
        Tags: ['v1'],
        Port: 80,
      };
      return [{ Service: { Verb: 'set', Node, Service } }, checkOperation(instance, 'passing', '')];
    }),
  ];
}

function checkOperation(instance: number, Status: string, Output: string): object {
  const Node = `node-${Math.floor(instance / INSTANCES_PER_NODE)}`;
  const ServiceID = `i-${instance}`;
  const Check = { Node, CheckID: `service:${ServiceID}`, Name: 'alive', ServiceID, Status, Output };
  return { Check: { Verb: 'set', Check } };
}

/** Changes a check of the service with this number. */
function setOutput(leader: AgentMember, service: number, output: string): Promise<void> {
  return transact(leader, [checkOperation(service, 'warning', output)]);
}

async function transact({ url }: AgentMember, operations: readonly object[]): Promise<void> {
  const { body } = await request(`${url}/v1/txn`, {
    method: 'PUT',
    body: JSON.stringify(operations),
    dispatcher,
  });
  await body.arrayBuffer();
}

/**
 * Opens one blocking query per node, spread over the servers, and then changes the watched services one at a time.
 *
 * @returns the milliseconds from sending each change until its last watcher has it, sorted
 */
async function propagate(
  servers: readonly AgentMember[],
  leader: AgentMember,
  query: string,
  output: string,
): Promise<number[]> {
  const watched: Promise<unknown>[] = [];
  for (let service = 0; service < nodes / WATCHERS_PER_SERVICE; service++) {
    const urls = servers.map(({ url }) => `${url}/v1/health/service/service-${service}?wait=5m${query}`);
    const indexes = await Promise.all(urls.map(async (url) => (await read(url)).index));
    const watchers = Array.from({ length: WATCHERS_PER_SERVICE }, (_, i) =>
      watchFor(output, `${urls[i % urls.length]}`, `${indexes[i % urls.length]}`),
    );
    const all = Promise.all(watchers);
    // A failure is reported when the service's turn comes.
    all.catch(() => undefined);
    watched.push(all);
  }
  await untilIdle(servers);
  const delaysMs: number[] = [];
  for (const [service, watchers] of watched.entries())
    delaysMs.push(
      1000 * (await secondsOf(() => Promise.all([setOutput(leader, service, output), watchers]))),
    );
  return delaysMs.sort((a, b) => a - b);
}

async function watchFor(output: string, url: string, index: string): Promise<void> {
  for (let last = { index, text: '' }; !last.text.includes(output);)
    last = await read(`${url}&index=${last.index}`);
}

async function read(url: string): Promise<{ index: string; text: string }> {
  const { body, headers } = await request(url, { dispatcher });
  return { index: String(headers['x-consul-index']), text: await body.text() };
}

async function download(url: string): Promise<void> {
  await (await request(url, { dispatcher })).body.arrayBuffer();
}

/** Resolves when the server returns, from its own state, the change that was made while it was down. */
async function restart(server: AgentMember): Promise<void> {
  server.start();
  await until('the restarted server', async () => {
    await sleep(50);
    const checks = await fetchJson<{ Output: string }[]>(`${server.url}/v1/health/checks/service-0?stale`);
    // The read may have been forwarded to the leader.
    if (!checks?.some(({ Output }) => Output === 'restart')) return false;
    const self = await fetchJson<{ Stats: { raft: Record<string, string> } }>(`${server.url}/v1/agent/self`);
    const raft = self?.Stats.raft;
    return raft !== undefined && raft.last_contact !== 'never' && raft.applied_index === raft.last_log_index;
  });
}

async function requireAllChecks({ url }: AgentMember): Promise<void> {
  const { text } = await read(`${url}/v1/health/state/any?stale`);
  const count = text.split('"service:i-').length - 1;
  if (count !== nodes * INSTANCES_PER_NODE) throw new Error(`the restarted server has ${count} checks`);
}

function untilIdle(servers: readonly AgentMember[]): Promise<void> {
  return until('the servers to be idle', async () => {
    const startUs = cpuUs(pidsOf(servers));
    await sleep(1000);
    return (cpuUs(pidsOf(servers)) - startUs) / 1000 < IDLE_CPU;
  });
}

async function until(what: string, isDone: () => Promise<boolean>, limitMs = TIMEOUT_MS): Promise<void> {
  const endMs = performance.now() + limitMs;
  while (!(await isDone())) if (performance.now() > endMs) throw new Error(`timed out waiting for ${what}`);
}

async function secondsOf(work: () => Promise<unknown>): Promise<number> {
  const startMs = performance.now();
  await work();
  return (performance.now() - startMs) / 1000;
}

function pidsOf(servers: readonly AgentMember[]): number[] {
  return servers.map((server) => server.process.pid);
}

function peakResidentKib(pid: number): number {
  return Number(/VmHWM:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]);
}
