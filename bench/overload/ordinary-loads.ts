/** Light loads that mix fast and slow requests, from one address, through a gateway whose server is distant or has a slow disk. */

import { once } from 'node:events';
import net from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { type ClusterOptions, startCluster } from '../../launch/local-cluster.ts';
import { messageOf } from '../../shared/errors.ts';
import { eventually } from '../../shared/testing/eventually.ts';
import { freePorts } from '../../shared/testing/ports.ts';
import { hasAddress } from './dns-question.ts';
import type { Outcome } from './overload-bystander.ts';

export type Product = ClusterOptions;

export interface OrdinaryLoad {
  readonly perSecond: number;
  readonly roundTripMs: number;
  readonly diskMs?: number;
  /** A DNS name, or a path and the body of a PUT. */
  request(n: number): string | readonly [path: string, body?: unknown];
}

export const ORDINARY_LOADS: Readonly<Record<string, OrdinaryLoad>> = {
  'mixed-prefixes': {
    perSecond: 120,
    roundTripMs: 40,
    request: (n) => [`kv/${n % 10 === 0 ? 'popular' : n}/?stale&recurse`],
  },
  'mixed-keys': {
    perSecond: 250,
    roundTripMs: 30,
    request: (n) => [`kv/popular/${n % 20 === 0 ? 'key' : n}?stale`],
  },
  'mixed-transactions': {
    perSecond: 150,
    roundTripMs: 0,
    diskMs: 30,
    request: (n) => [
      'txn',
      [{ KV: n % 10 === 0 ? { Verb: 'get', Key: 'popular/key' } : { Verb: 'set', Key: `${n}`, Value: '' } }],
    ],
  },
  'mixed-names': {
    perSecond: 300,
    roundTripMs: 30,
    request: (n) => `${n % 14 === 0 ? 'consul' : n}.service.consul`,
  },
  'mixed-queries': {
    perSecond: 350,
    roundTripMs: 30,
    request: (n) => (n % 14 === 0 ? 'consul.service.consul' : `q${n}.query.consul`),
  },
};

const TIMEOUT_MS = 5000;
const WARM_UP_SECONDS = 2;

/** Sends on a fixed schedule, while a second caller sends one query per second. */
export async function runOrdinaryLoad(
  load: OrdinaryLoad,
  product: Product,
  seconds: number,
): Promise<Outcome[]> {
  const { perSecond, diskMs, roundTripMs } = load;
  const slowDisk = {
    NODE_OPTIONS: `--import=${import.meta.resolve('./slow-disk.ts')}`,
    SLOW_DISK_MS: `${diskMs}`,
  };
  await using cluster = await startCluster({
    ...product,
    ...{ servers: 1, hasGateway: false },
    ...(diskMs !== undefined && { env: slowDisk }),
  });
  const server = await cluster.leader();
  await cluster.call(server, 'kv/popular/key', 1);
  const query = { Name: 'q', Template: { Type: 'name_prefix_match' }, Service: { Service: 'consul' } };
  await cluster.fetch(server, 'query', { method: 'POST', body: JSON.stringify(query) });
  const [linkPort = 0, dnsPort = 0] = await freePorts(2);
  using _link = await startLink(linkPort, server.ports.http, roundTripMs / 2);
  const gateway = await cluster.gateway('gateway', {
    GATEWAY_NODES: `http://127.0.0.1:${linkPort}`,
    GATEWAY_DISCOVERY: 'false',
    GATEWAY_PROCESSES: '1',
    GATEWAY_DNS_LISTEN: `127.0.0.1:${dnsPort}`,
  });
  gateway.start();
  await eventually(() => cluster.call(gateway, 'kv/popular/key'), 'the gateway');

  const send = async (request: ReturnType<OrdinaryLoad['request']>, from: string): Promise<unknown> => {
    if (typeof request === 'string') return hasAddress(request, dnsPort, from, TIMEOUT_MS);
    const [path, body] = request;
    const write = body !== undefined && { method: 'PUT', body: JSON.stringify(body) };
    const response = await fetch(`${gateway.url}/v1/${path}`, {
      ...write,
      signal: AbortSignal.timeout(TIMEOUT_MS),
    });
    if (!response.ok && response.status !== 404) throw new Error(await response.text());
    return response.arrayBuffer();
  };
  const outcomes: Promise<Outcome>[] = [];
  for (let n = 0, startMs = performance.now(); n < (WARM_UP_SECONDS + seconds) * perSecond; n++) {
    await sleep(Math.max(0, startMs + (1000 * n) / perSecond - performance.now()));
    const sentMs = performance.now();
    const sent =
      n % perSecond === 1 ? send('consul.service.consul', '127.0.0.9') : send(load.request(n), '127.0.0.1');
    const failure = sent.then(() => undefined, messageOf);
    outcomes.push(failure.then((error) => ({ operation: '', error, ms: performance.now() - sentMs })));
  }
  return (await Promise.all(outcomes)).slice(WARM_UP_SECONDS * perSecond);
}

/** A TCP relay that delays each direction. */
async function startLink(port: number, targetPort: number, delayMs: number): Promise<Disposable> {
  const relay = (from: net.Socket, to: net.Socket) =>
    from
      .on('data', (chunk) => (delayMs === 0 ? to.write(chunk) : setTimeout(() => to.write(chunk), delayMs)))
      .on('error', () => to.destroy())
      .on('close', () => setTimeout(() => to.destroy(), delayMs));
  const listener = net.createServer({ noDelay: true }, (near) => {
    const far = net.connect({ host: '127.0.0.1', port: targetPort, noDelay: true });
    relay(near, far);
    relay(far, near);
  });
  await once(listener.listen(port, '127.0.0.1'), 'listening');
  return { [Symbol.dispose]: () => listener.close() };
}
