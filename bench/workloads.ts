/** The load benchmarks' six workloads and their data: ten service instances with checks and 1,000 keys. */

import { runDnsLoad } from './dns-load.ts';
import { httpRequestBytes, type LoadResult, runHttpLoad } from './http-load.ts';

export interface Target {
  readonly name: string;
  readonly url: URL;
  readonly dnsPort?: number;
}

export interface LoadOptions {
  readonly connections: number;
  readonly durationMs: number;
}

export interface Workload {
  readonly name: string;
  /** Returns undefined if the target does not support the workload's protocol. */
  readonly run: (target: Target, options: LoadOptions) => Promise<LoadResult> | undefined;
}

const INSTANCES = 10;
const KEYS = 1000;
export const VALUE = Buffer.alloc(128, 'x');

const dns =
  (type: number): Workload['run'] =>
  ({ dnsPort }, { connections, durationMs }) =>
    dnsPort === undefined
      ? undefined
      : runDnsLoad({
          host: '127.0.0.1',
          port: dnsPort,
          name: 'bench.service.consul',
          type,
          inFlight: connections,
          durationMs,
        });

export interface HttpWorkload {
  readonly name: string;
  /** Pre-encodes the requests and returns a function that gives the n-th one. */
  readonly requests: (url: URL) => (n: number) => Buffer;
}

export const HTTP_WORKLOADS: readonly HttpWorkload[] = [
  { name: 'catalog', requests: always('GET', '/v1/catalog/service/bench') },
  { name: 'health', requests: always('GET', '/v1/health/service/bench?passing') },
  { name: 'kv-get', requests: onKeys('GET', randomIndex) },
  { name: 'kv-put', requests: onKeys('PUT', (n) => n, VALUE) },
];

export const WORKLOADS: readonly Workload[] = [
  ...HTTP_WORKLOADS.map(({ name, requests }) => ({
    name,
    run: ({ url }: Target, options: LoadOptions) => runHttpLoad({ url, ...options, request: requests(url) }),
  })),
  { name: 'dns-a', run: dns(1) },
  { name: 'dns-srv', run: dns(33) },
];

export function always(method: string, path: string): HttpWorkload['requests'] {
  return (url) => {
    const bytes = httpRequestBytes(method, url, path);
    return () => bytes;
  };
}

function onKeys(method: string, keyOf: (n: number) => number, body?: Buffer): HttpWorkload['requests'] {
  return (url) => {
    const all = Array.from({ length: KEYS }, (_, key) =>
      httpRequestBytes(method, url, `/v1/kv/bench/${key}`, body),
    );
    const request = (n: number) => all[keyOf(n) % KEYS] as Buffer;
    return body === undefined ? request : (n) => withNewValue(request(n));
  };
}

let valuesWritten = 0;

/** Copies a put and makes its value unique, because Proconsul and Consul skip a put that changes nothing. */
export function withNewValue(put: Buffer): Buffer {
  const copy = Buffer.from(put);
  copy.writeUInt32BE(++valuesWritten, copy.length - 4);
  return copy;
}

/** A deterministic pseudo-random sequence (multiplicative hashing; Knuth, TAOCP 3, §6.4). */
export function randomIndex(n: number): number {
  const mixed = Math.imul(n ^ (n >>> 7), 2654435761);
  return (mixed ^ (mixed >>> 15)) >>> 0;
}

/** Writes the data that the workloads read. */
export async function fill(base: URL): Promise<void> {
  await fillCatalog(base);
  await putKeys(base);
}

async function putKeys(url: URL): Promise<void> {
  await runHttpLoad({
    url,
    connections: 64,
    requests: KEYS,
    request: onKeys('PUT', (n) => n, VALUE)(url),
  });
}

async function fillCatalog(base: URL): Promise<void> {
  for (let i = 0; i < INSTANCES; i++) {
    await put(base, '/v1/catalog/register', {
      Node: `bench-${i}`,
      Address: `10.0.0.${i + 1}`,
      Service: { Service: 'bench', Tags: ['a', 'b'], Port: 8000 + i },
      Checks: [{ Name: 'alive', CheckID: 'alive', Status: 'passing', ServiceID: 'bench' }],
    });
  }
}

/** The path that the fan-out benchmarks watch: a service with one instance. */
export const WATCHED_PATH = '/v1/health/service/watched';

/** Changes the watched service by registering it with a new port. */
export function changeWatched(base: URL, port: number): Promise<void> {
  const service = { Service: 'watched', Port: port };
  return put(base, '/v1/catalog/register', { Node: 'watched', Address: '10.0.0.1', Service: service });
}

export async function put(base: URL, path: string, body: unknown): Promise<void> {
  const response = await fetch(new URL(path, base), {
    method: 'PUT',
    body: body instanceof Buffer ? body : JSON.stringify(body),
  });
  if (!response.ok) throw new Error(`${path}: ${response.status} ${await response.text()}`);
}

/** Targets alternate in short turns, so that temporary background load affects them equally. */
const TURN_MS = 250;

/**
 * Runs one workload on all targets and prints the medians of their turns. Ratios compare those rates
 * to the first peer or else the first target.
 *
 * @returns requests per second by target
 */
export async function compare(
  workload: Workload,
  all: readonly Target[],
  { connections, durationMs }: LoadOptions,
): Promise<ReadonlyMap<string, number>> {
  const turn = { connections, durationMs: Math.min(TURN_MS, durationMs) };
  const turns = new Map<Target, LoadResult[]>();
  for (let round = 0; round * turn.durationMs < durationMs; round++) {
    // Alternate the order to cancel out warm-up and throttling effects.
    for (const target of round % 2 === 0 ? all : all.toReversed()) {
      const result = await workload.run(target, turn);
      if (result !== undefined) turns.set(target, [...(turns.get(target) ?? []), result]);
    }
  }
  const targets = all.filter((target) => turns.has(target));
  const base = targets.find(({ name }) => name.startsWith('peer:')) ?? targets[0];
  const rates = new Map<string, number>();
  for (const target of targets) {
    const own = turns.get(target) ?? [];
    const of = (key: keyof LoadResult) => median(own.map((result) => result[key]));
    const baseRate = median((turns.get(base ?? target) ?? []).map(({ perSecond }) => perSecond));
    const cells = [
      workload.name,
      target.name,
      of('perSecond').toFixed(0),
      of('p50').toFixed(2),
      of('p99').toFixed(2),
      `${(of('perSecond') / baseRate).toFixed(2)} × ${base?.name}`,
    ];
    console.log(tableRow(cells));
    rates.set(target.name, of('perSecond'));
  }
  return rates;
}

export function median(values: readonly number[]): number {
  return values.toSorted((a, b) => a - b)[Math.floor(values.length / 2)] ?? 0;
}

export const TABLE_HEAD = ['workload', 'through', 'req/s', 'p50 ms', 'p99 ms', 'ratio'];

export function tableRow(cells: readonly string[]): string {
  const widths = [10, 14, 9, 8, 8, 16];
  return cells
    .map((cell, i) => (i < 2 ? cell.padEnd(widths[i] ?? 0) : cell.padStart(widths[i] ?? 0)))
    .join(' ');
}

/** `NAME=URL` as the command line gives it. A peer's DNS port may follow: `NAME=URL,DNSPORT`. */
export function parsePeer(text: string): Target {
  const [name = 'peer', rest = ''] = text.split(/=(.*)/s);
  const [url = '', dnsPort] = rest.split(',');
  return {
    name: `peer:${name}`,
    url: new URL(url),
    ...(dnsPort === undefined ? {} : { dnsPort: Number(dnsPort) }),
  };
}
