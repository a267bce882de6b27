/**
 * Compares the gateway with Consul behind nginx, each in front of three durable servers and two client agents.
 * Prints medians of alternating rounds. CPU time is that of the agents and the front end. Linux only.
 * KV reads are also compared with the minimal program in floor-server.ts.
 *
 * npm run bench:compare -- --consul PROGRAM [--rounds 21] [--seconds 1] [--fresh-clusters 3] [--only kv-put]
 */

import { once } from 'node:events';
import { createServer } from 'node:http';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { fetchJson } from '../launch/pool.ts';
import { startProcess } from '../launch/process.ts';
import { eventually } from '../shared/testing/eventually.ts';
import { freePorts } from '../shared/testing/ports.ts';
import { type HttpLoad, httpRequestBytes, type LoadResult, runHttpLoad } from './http-load.ts';
import { isNginxInstalled } from './nginx.ts';
import { cpuUs } from './process-usage.ts';
import { startTargetsCluster } from './targets-cluster.ts';
import { fillCatalog, httpWorkloads, median, putKeys } from './workloads.ts';

interface Cluster {
  readonly url: URL;
  readonly pids: readonly number[];
}

interface Product {
  readonly name: string;
  readonly start: (cleanup: AsyncDisposableStack) => Promise<Cluster>;
}

interface Sample extends LoadResult {
  readonly cpuUsPerRequest: number;
}

const KEYS = 5000;
const CONNECTIONS = 64;
const SERVICES = 700;
const REGISTRATION_CONNECTIONS = 16;
const WARM_UP_MS = 4000;
const ROWS = ['register', 'health', 'kv-get', 'kv-put'];

const { values: flags } = parseArgs({
  options: {
    consul: { type: 'string' },
    rounds: { type: 'string', default: '21' },
    seconds: { type: 'string', default: '1' },
    'fresh-clusters': { type: 'string', default: '3' },
    only: { type: 'string', multiple: true, default: ROWS },
  },
});
if (flags.consul === undefined) throw new Error('--consul must name the Consul binary');
if (!isNginxInstalled()) throw new Error('nginx is not installed (set NGINX to its path)');
if (!flags.only.every((row) => ROWS.includes(row)))
  throw new Error(`--only must be one of ${ROWS.join(', ')}`);
for (const flag of ['rounds', 'seconds', 'fresh-clusters'] as const)
  if (!/^[1-9]\d*$/.test(flags[flag])) throw new Error(`--${flag} must be a positive integer`);

/** Ratios are relative to the first. */
const products: readonly Product[] = [
  { name: 'Consul', start: (cleanup) => startCluster(flags.consul, cleanup) },
  { name: 'Proconsul', start: (cleanup) => startCluster(undefined, cleanup) },
];

printRow(['workload', 'product', 'req/s', 'p99 ms', 'CPU µs/req', 'ratio', 'range']);
if (flags.only.includes('register'))
  await compare('register', products, Number(flags['fresh-clusters']), registerOnFreshCluster);
if (flags.only.some((row) => row !== 'register')) await compareWarmClusters();

async function startCluster(consul: string | undefined, cleanup: AsyncDisposableStack): Promise<Cluster> {
  const { urls, pids } = await startTargetsCluster(
    { consul, isSecured: false, maxConnections: 1000 },
    cleanup,
  );
  const [url] = urls;
  if (url === undefined) throw new Error('the cluster has no front end');
  return { url, pids };
}

async function startFloor(cleanup: AsyncDisposableStack): Promise<Cluster> {
  const program = fileURLToPath(new URL('floor-server.ts', import.meta.url));
  const start = async (name: string, argument: number) => {
    const child = startProcess({ name, args: [program, name, String(argument)] });
    cleanup.defer(() => child.stop('SIGKILL'));
    const port = await eventually(async () => /^\d+$/m.exec(child.output())?.[0], `the ${name} to listen`);
    return { pid: child.pid, port: Number(port) };
  };
  const store = await start('store', KEYS);
  const gateway = await start('gateway', store.port);
  return { url: new URL(`http://127.0.0.1:${gateway.port}`), pids: [store.pid, gateway.pid] };
}

/** Only one cluster runs at a time, because its checks would take CPU time from the next. */
async function registerOnFreshCluster(product: Product): Promise<Sample> {
  await using cleanup = new AsyncDisposableStack();
  const [port = 0] = await freePorts(1);
  const exporter = createServer((_, response) => response.end('ok\n')).listen(port, '127.0.0.1');
  cleanup.defer(() => exporter.close().closeAllConnections());
  await once(exporter, 'listening');
  const cluster = await product.start(cleanup);
  const request = (n: number) => {
    const body = JSON.stringify({
      Name: `host-${n}`,
      Tags: ['node-exporter'],
      Address: '127.0.0.1',
      Port: port,
      Meta: { rack: `rack-${n % 40}` },
      Check: { HTTP: `http://127.0.0.1:${port}/`, Interval: '15s' },
    });
    return httpRequestBytes('PUT', cluster.url, '/v1/agent/service/register', Buffer.from(body));
  };
  const sample = await measure(cluster, {
    connections: REGISTRATION_CONNECTIONS,
    requests: SERVICES,
    request,
  });
  await eventually(async () => {
    const names = Object.keys((await fetchJson<object>(`${cluster.url}v1/catalog/services`)) ?? {});
    return names.filter((name) => name.startsWith('host-')).length === SERVICES;
  }, 'the catalog to list all services');
  return sample;
}

async function compareWarmClusters(): Promise<void> {
  await using cleanup = new AsyncDisposableStack();
  const clusters = [];
  for (const { name, start } of products) {
    const cluster = await start(cleanup);
    await fillCatalog(cluster.url);
    await putKeys(cluster.url, KEYS);
    clusters.push({ name, ...cluster });
  }
  for (const { name, requests } of httpWorkloads(KEYS)) {
    if (!flags.only.includes(name)) continue;
    const subjects =
      name === 'kv-get' ? [...clusters, { name: 'Node floor', ...(await startFloor(cleanup)) }] : clusters;
    const run = (cluster: Cluster, durationMs: number) =>
      measure(cluster, { connections: CONNECTIONS, durationMs, request: requests(cluster.url) });
    for (const cluster of subjects) await run(cluster, WARM_UP_MS);
    await compare(name, subjects, Number(flags.rounds), (cluster) =>
      run(cluster, Number(flags.seconds) * 1000),
    );
  }
}

async function measure({ url, pids }: Cluster, load: Omit<HttpLoad, 'url'>): Promise<Sample> {
  const startUs = cpuUs(pids);
  const result = await runHttpLoad({ url, ...load });
  return { ...result, cpuUsPerRequest: (cpuUs(pids) - startUs) / result.requests };
}

/** Reverses the order every round and computes ratios per round, so that drifting machine speed cancels out. */
async function compare<T extends { readonly name: string }>(
  workload: string,
  subjects: readonly T[],
  rounds: number,
  run: (subject: T) => Promise<Sample>,
): Promise<void> {
  const series = subjects.map((subject) => ({ subject, samples: [] as Sample[] }));
  for (let round = 0; round < rounds; round++)
    for (const { subject, samples } of round % 2 === 0 ? series : series.toReversed())
      samples.push(await run(subject));
  for (const { subject, samples } of series) {
    const of = (key: keyof Sample) => median(samples.map((sample) => sample[key]));
    const ratios = samples.map(
      ({ perSecond }, round) => perSecond / (series[0]?.samples[round]?.perSecond ?? 0),
    );
    printRow([
      workload,
      subject.name,
      of('perSecond').toFixed(0),
      of('p99').toFixed(1),
      of('cpuUsPerRequest').toFixed(0),
      median(ratios).toFixed(2),
      `${Math.min(...ratios).toFixed(2)}–${Math.max(...ratios).toFixed(2)}`,
    ]);
  }
}

function printRow(cells: readonly string[]): void {
  console.log(cells.map((cell, i) => (i < 2 ? cell.padEnd(11) : cell.padStart(13))).join(''));
}
