/** The loads of the overload benchmark. This module runs one of them when it is started as a worker thread. */

import dgram from 'node:dgram';
import net from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { parentPort, workerData } from 'node:worker_threads';
import { encodeQuery } from '../harness/dns-load.ts';
import { httpRequestBytes, ResponseReader } from '../harness/http-load.ts';

export interface LoadOrder {
  readonly name: string;
  readonly url: string;
  readonly dnsPort: number;
  readonly token: string;
  /** The multiple of the load's base size. */
  readonly factor: number;
  readonly durationMs: number;
  /** The base size of `missing-names`. If undefined, each answer causes the next query. */
  readonly queriesPerSecond: number | undefined;
}

export interface LoadCounts {
  sent: number;
  served: number;
}

interface HttpShape {
  /** The base size. */
  readonly connections: number;
  /** A PUT if it has a body. */
  request(n: number): readonly [path: string, body?: Buffer];
  readonly abandonAfterMs?: number;
}

/** Keeps the cluster busy while its capacity for DNS is measured. */
const QUERIES_IN_FLIGHT = 64;
const CONNECTS_PER_STEP = 50;
const LARGE_VALUE = Buffer.alloc(500_000, 'x');

const HTTP_LOADS: Readonly<Record<string, HttpShape>> = {
  none: { connections: 0, request: () => [''] },
  'small-puts': { connections: 64, request: (n) => [`kv/b/small/${n % 1000}`, Buffer.from(`${n}`)] },
  'large-puts': { connections: 8, request: (n) => [`kv/b/large/${n % 8}?flags=${n}`, LARGE_VALUE] },
  'recursive-reads': { connections: 8, request: () => ['kv/b/tree/?recurse'] },
  'abandoned-reads': {
    connections: 16,
    request: (n) => [`health/service/b-large?filter=Service.ID+!%3D+%22x${n}%22`],
    abandonAfterMs: 200,
  },
  registrations: {
    connections: 64,
    request: (n) => [
      'agent/service/register',
      Buffer.from(JSON.stringify({ Name: `b-${n % 1000}`, Port: 1 + (n % 60_001) })),
    ],
  },
  watchers: { connections: 800, request: (n) => [`kv/b/tree/${n % 20_000}?index=9999999999&wait=1s`] },
};

/** The loads whose backlog can outlast them by minutes come last. */
export const LOAD_NAMES: readonly string[] = [
  ...['none', 'small-puts', 'missing-names', 'watchers', 'large-puts'],
  ...['registrations', 'recursive-reads', 'abandoned-reads'],
];

if (parentPort !== null) {
  const order: LoadOrder = workerData;
  const shape = HTTP_LOADS[order.name];
  const counts: LoadCounts = { sent: 0, served: 0 };
  // The load runs until the parent terminates this thread.
  void (shape === undefined ? floodDns(order, counts) : floodHttp(order, shape, counts));
  await sleep(order.durationMs);
  parentPort.postMessage(counts);
}

/** Ignores errors and `Retry-After`, and reconnects at once. */
async function floodHttp(order: LoadOrder, shape: HttpShape, counts: LoadCounts): Promise<void> {
  const url = new URL(order.url);
  const buffer = Buffer.allocUnsafeSlow(256 * 1024);
  const connect = (): void => {
    const reader = new ResponseReader();
    let deadline: NodeJS.Timeout | undefined;
    const send = (): void => {
      const [path, body] = shape.request(counts.sent++);
      socket.write(httpRequestBytes(body ? 'PUT' : 'GET', url, `/v1/${path}`, body, order.token));
      clearTimeout(deadline);
      if (shape.abandonAfterMs) deadline = setTimeout(() => socket.destroy(), shape.abandonAfterMs);
    };
    const callback = (size: number): boolean => {
      const status = reader.push(buffer, size);
      if (status === 200) counts.served++;
      if (status !== undefined) send();
      return true;
    };
    const to = { host: url.hostname, port: Number(url.port) };
    const socket = net.connect({ ...to, noDelay: true, onread: { buffer, callback } }, send);
    socket.on('error', () => undefined).on('close', connect);
  };
  for (let opened = 1; opened <= shape.connections * order.factor; opened++) {
    connect();
    if (opened % CONNECTS_PER_STEP === 0) await sleep(10);
  }
}

/** Sends at a fixed rate, whether or not answers arrive. */
async function floodDns({ dnsPort, factor, queriesPerSecond }: LoadOrder, counts: LoadCounts): Promise<void> {
  const NXDOMAIN = 3;
  const socket = dgram.createSocket({ type: 'udp4', recvBufferSize: 1 << 20 });
  socket.on('message', (answer) => {
    if ((answer.readUInt8(3) & 15) === NXDOMAIN) counts.served++;
  });
  await new Promise<void>((connected) => socket.connect(dnsPort, '127.0.0.1', connected));
  const query = encodeQuery('000000000.service.consul', 1);
  const firstName = 1e8 + Math.floor(Math.random() * 8e8);
  const send = (): void => {
    query.write(`${firstName + counts.sent++}`, 13, 'latin1');
    socket.send(Buffer.from(query));
  };
  if (queriesPerSecond === undefined) {
    socket.on('message', send);
    while (counts.sent < QUERIES_IN_FLIGHT) send();
    return;
  }
  const perMs = (queriesPerSecond * factor) / 1000;
  for (const startMs = performance.now(); ; await sleep(1)) {
    const due = Math.min((performance.now() - startMs) * perMs, counts.sent + 20 * perMs);
    while (counts.sent < due) send();
  }
}
