/** The load benchmarks' workloads and their data: ten service instances with checks and 1,000 keys. */

import { runDnsLoad } from './dns-load.ts';
import { hostOf, httpRequestBytes, type LoadResult, runHttpLoad } from './http-load.ts';

/** Every service, node and key of the workloads starts with the prefix. */
export interface Scope {
  readonly prefix: string;
  readonly token: string;
}

export interface Target extends Scope {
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
/** The `register` workload keeps changing this many instances per target. */
const REGISTERED = 200;
const DEFAULT_SCOPE: Scope = { prefix: 'bench', token: '' };
export const VALUE = Buffer.alloc(128, 'x');

const dns =
  (type: number): Workload['run'] =>
  ({ dnsPort, prefix, url }, { connections, durationMs }) =>
    dnsPort === undefined
      ? undefined
      : runDnsLoad({
          host: hostOf(url),
          port: dnsPort,
          name: `${prefix}.service.consul`,
          type,
          inFlight: connections,
          durationMs,
        });

export interface HttpWorkload {
  readonly name: string;
  /** Pre-encodes the requests and returns a function that gives the n-th one. */
  readonly requests: (url: URL, scope?: Scope) => (n: number) => Buffer;
}

export const HTTP_WORKLOADS: readonly HttpWorkload[] = [
  { name: 'catalog', requests: always('GET', '/v1/catalog/service/{prefix}') },
  { name: 'health', requests: always('GET', '/v1/health/service/{prefix}?passing') },
  { name: 'kv-get', requests: onKeys('GET', randomIndex) },
  { name: 'kv-put', requests: onKeys('PUT', (n) => n, VALUE) },
];

export const WORKLOADS: readonly Workload[] = [
  ...HTTP_WORKLOADS.map(({ name, requests }) => ({
    name,
    run: (target: Target, options: LoadOptions) =>
      runHttpLoad({ url: target.url, ...options, request: requests(target.url, target) }),
  })),
  {
    name: 'register',
    run: (target, options) =>
      runHttpLoad({ url: target.url, ...options, request: () => registration(target) }),
  },
  { name: 'dns-a', run: dns(1) },
  { name: 'dns-srv', run: dns(33) },
];

export const LEGEND = `catalog, health: list the ${INSTANCES} instances of one service; health with their checks
kv-get, kv-put:  read or change one of ${KEYS} keys of ${VALUE.length} bytes
register:        register one of ${REGISTERED} instances again, with new metadata
dns-a, dns-srv:  resolve that service over UDP`;

export function always(method: string, path: string): HttpWorkload['requests'] {
  return (url, { prefix, token } = DEFAULT_SCOPE) => {
    const bytes = httpRequestBytes(method, url, path.replace('{prefix}', prefix), undefined, token);
    return () => bytes;
  };
}

function onKeys(method: string, keyOf: (n: number) => number, body?: Buffer): HttpWorkload['requests'] {
  return (url, { prefix, token } = DEFAULT_SCOPE) => {
    const all = Array.from({ length: KEYS }, (_, key) =>
      httpRequestBytes(method, url, `/v1/kv/${prefix}/${key}`, body, token),
    );
    const request = (n: number) => all[keyOf(n) % KEYS] as Buffer;
    return body === undefined ? request : (n) => withNewValue(request(n));
  };
}

let valuesWritten = 0;

/** Each registration has a new Meta value, because an unchanged one needs no write. */
function registration({ name, prefix, token, url }: Target): Buffer {
  const n = ++valuesWritten;
  const service = {
    ID: `${prefix}-${name.replace(/\W/g, '-')}-${n % REGISTERED}`,
    Name: `${prefix}-registered`,
    Address: '192.0.2.1',
    Port: 10_000 + (n % REGISTERED),
    Meta: { revision: String(n) },
  };
  return httpRequestBytes(
    'PUT',
    url,
    '/v1/agent/service/register',
    Buffer.from(JSON.stringify(service)),
    token,
  );
}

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
export async function fill(url: URL, scope = DEFAULT_SCOPE): Promise<void> {
  const { prefix, token } = scope;
  for (let i = 0; i < INSTANCES; i++) {
    const instance = {
      Node: `${prefix}-${i}`,
      Address: `192.0.2.${i + 1}`,
      Service: { Service: prefix, Tags: ['a', 'b'], Port: 8000 + i },
      Checks: [{ Name: 'alive', CheckID: 'alive', Status: 'passing', ServiceID: prefix }],
    };
    await send(url, token, 'PUT', '/v1/catalog/register', instance);
  }
  await runHttpLoad({
    url,
    connections: 16,
    requests: KEYS,
    request: onKeys('PUT', (n) => n, VALUE)(url, scope),
  });
}

/** A list that ACLs have emptied also has status 200. */
export async function requireInstances({ prefix, token, url }: Target): Promise<void> {
  const { length } = JSON.parse(await send(url, token, 'GET', `/v1/health/service/${prefix}?passing`));
  if (length !== INSTANCES) throw new Error(`${url.host} lists ${length} of ${INSTANCES} instances`);
}

/** Removes all that `fill` and the workloads have written through the target. Tries every part before it rejects. */
export async function remove({ prefix, token, url }: Target): Promise<void> {
  const call = (method: string, path: string, body?: object) => send(url, token, method, `/v1/${path}`, body);
  const removeRegistered = async () => {
    const filter = encodeURIComponent(`Service == "${prefix}-registered"`);
    for (const id of Object.keys(JSON.parse(await call('GET', `agent/services?filter=${filter}`))))
      if (id.startsWith(`${prefix}-`)) await call('PUT', `agent/service/deregister/${id}`);
  };
  const parts = [
    removeRegistered(),
    call('DELETE', `kv/${prefix}/?recurse`),
    ...Array.from({ length: INSTANCES }, (_, i) =>
      call('PUT', 'catalog/deregister', { Node: `${prefix}-${i}` }),
    ),
  ];
  await Promise.allSettled(parts);
  await Promise.all(parts);
}

/** The path that the fan-out benchmarks watch: a service with one instance. */
export const WATCHED_PATH = '/v1/health/service/watched';

/** Changes the watched service by registering it with a new port. */
export function changeWatched(base: URL, port: number): Promise<void> {
  const service = { Service: 'watched', Port: port };
  return put(base, '/v1/catalog/register', { Node: 'watched', Address: '10.0.0.1', Service: service });
}

export async function put(base: URL, path: string, body: unknown): Promise<void> {
  await send(base, '', 'PUT', path, body);
}

async function send(base: URL, token: string, method: string, path: string, body?: unknown): Promise<string> {
  const response = await fetch(new URL(path, base), {
    method,
    headers: token === '' ? {} : { 'X-Consul-Token': token },
    body: body instanceof Buffer ? body : JSON.stringify(body),
  });
  const text = await response.text();
  if (!response.ok) throw new Error(`${path}: ${response.status} ${text}`);
  return text;
}

export function median(values: readonly number[]): number {
  const sorted = values.toSorted((a, b) => a - b);
  const middle = (sorted.length - 1) / 2;
  return ((sorted[Math.floor(middle)] ?? 0) + (sorted[Math.ceil(middle)] ?? 0)) / 2;
}
