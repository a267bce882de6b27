/**
 * Writes and reads of 500 kB values over one HTTP/2 connection with TLS, through a proxy that delays both directions.
 * The client has the flow-control windows of Go's. Each cluster has one secured server.
 *
 * npm run bench -- large-values [--consul PROGRAM] [--baseline RELEASE] [--round-trip-ms 50] [--rounds 3]
 *   [--seconds 1.5]
 */

import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { type ClientHttp2Session, connect as connectHttp2 } from 'node:http2';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import { type ClusterOptions, startCluster } from '../../launch/local-cluster.ts';
import { eventually } from '../../shared/testing/eventually.ts';
import { baselineBuild } from '../../test/releases.ts';
import { exitWithUsageError, parseFlags } from '../harness/flags.ts';
import { alternate, printRounds, type Sample } from '../harness/rounds.ts';

interface Client {
  readonly session: ClientHttp2Session;
  readonly token: string;
}

const VALUE = randomBytes(500_000);
const READ_PATH = '/v1/kv/0';

const flags = parseFlags({
  consul: { type: 'string' },
  baseline: { type: 'string' },
  'round-trip-ms': { type: 'string', default: '50' },
  rounds: { type: 'string', default: '3' },
  seconds: { type: 'string', default: '1.5' },
});
if (Number(flags.rounds) < 1 || Number(flags.seconds) === 0)
  exitWithUsageError('--rounds and --seconds must be positive');

await using cleanup = new AsyncDisposableStack();
const clients = new Map<string, Client>();
await addCluster('Proconsul', {});
if (flags.consul !== undefined) await addCluster('Consul', { consul: flags.consul });
if (flags.baseline !== undefined)
  await addCluster(flags.baseline, { release: baselineBuild(flags.baseline) });
// V8 has not optimized anything in the first round.
for (const client of clients.values()) await measure(client);
const results = await alternate(clients, Number(flags.rounds), measure);
for (const part of ['agent', 'gateway'])
  printRounds(
    `At the ${part}, with a round trip of ${flags['round-trip-ms']} ms`,
    new Map([...results].filter(([name]) => name.endsWith(part) || name.startsWith('Consul'))),
  );

async function addCluster(name: string, options: ClusterOptions): Promise<void> {
  const settings = options.consul === undefined ? {} : { performance: { raft_multiplier: 1 } };
  const cluster = cleanup.use(
    await startCluster({ ...options, servers: 1, isSecured: true, hasGateway: false, settings }),
  );
  const tls = {
    ca: cluster.readInitFile('client/ca.pem'),
    cert: cluster.readInitFile('client/cert.pem'),
    key: cluster.readInitFile('client/key.pem'),
    servername: 'server.dc1.consul',
  };
  const addClient = async (part: string, url: string): Promise<void> => {
    const port = await startDelayingProxy(Number(new URL(url).port));
    await eventually(async () => {
      const session = connectHttp2(`https://127.0.0.1:${port}`, {
        ...tls,
        settings: { initialWindowSize: 4 << 20 },
        maxSessionMemory: 1000,
      });
      cleanup.defer(() => session.destroy());
      await once(session, 'connect');
      session.setLocalWindowSize(1 << 30);
      const client = { session, token: cluster.token };
      await send(client, '/v1/kv/0', VALUE);
      return clients.set(`${name} ${part}`, client);
    }, `the ${part} of ${name}`);
  };
  await addClient('agent', cluster.gatewayNodes[0] ?? '');
  if (options.consul !== undefined) return;
  const gateway = await cluster.gateway('gateway', {
    GATEWAY_TLS_CERT: join(cluster.folder, 'init/server1/cert.pem'),
    GATEWAY_TLS_KEY: join(cluster.folder, 'init/server1/key.pem'),
  });
  gateway.start();
  await addClient('gateway', gateway.url);
}

/** @returns its port */
async function startDelayingProxy(port: number): Promise<number> {
  const delayMs = Number(flags['round-trip-ms']) / 2;
  // HTTP/2's flow control bounds the data in transit.
  const relay = (from: Socket, to: Socket): void => {
    from.setNoDelay().on('data', (chunk) => setTimeout(() => to.write(chunk), delayMs));
    for (const event of ['error', 'close']) from.on(event, () => to.destroy());
  };
  const proxy = createServer((client) => {
    const server = connect(port, '127.0.0.1');
    relay(client, server);
    relay(server, client);
  }).listen(0, '127.0.0.1');
  await once(proxy.unref(), 'listening');
  return (proxy.address() as AddressInfo).port;
}

async function measure(client: Client): Promise<Sample> {
  const write = (caller: number): Promise<void> => send(client, `/v1/kv/${caller}`, VALUE);
  return {
    'writes/s, 8 callers': await rate(8, write),
    'writes/s, 1 caller': await rate(1, write),
    'reads/s, 8 callers': await rate(8, () => send(client, READ_PATH)),
  };
}

/** A failed request fails the benchmark. */
async function rate(callers: number, request: (caller: number) => Promise<void>): Promise<number> {
  const startMs = performance.now();
  let completed = 0;
  const loop = async (caller: number): Promise<void> => {
    for (; performance.now() - startMs < 1000 * Number(flags.seconds); completed++) await request(caller);
  };
  await Promise.all(Array.from({ length: callers }, (_, caller) => loop(caller)));
  return (1000 * completed) / (performance.now() - startMs);
}

async function send({ session, token }: Client, path: string, body?: Buffer): Promise<void> {
  const write = body && { ':method': 'PUT', 'content-length': body.length };
  const stream = session.request({ ':path': path, 'x-consul-token': token, ...write });
  if (body !== undefined) stream.end(body);
  const [{ ':status': status }] = await once(stream, 'response');
  let bytes = 0;
  stream.on('data', (chunk) => {
    bytes += chunk.length;
  });
  await once(stream, 'end');
  if (status !== 200 || (body === undefined && bytes < VALUE.length))
    throw new Error(`${path}: status ${status} with ${bytes} bytes`);
}
