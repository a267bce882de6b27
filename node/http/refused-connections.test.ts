import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { connect } from 'node:net';
import { text } from 'node:stream/consumers';
import { connect as connectSecurely } from 'node:tls';
import { promisify } from 'node:util';
import { describe, expect, onTestFinished, test } from 'vitest';
import { createClient, RegistryUnavailableError } from '../../shared/client/client.ts';
import { createLogger } from '../../shared/log.ts';
import { eventually } from '../../shared/testing/eventually.ts';
import { isPosix } from '../../shared/testing/platform.ts';
import { Metrics } from '../lib/metrics.ts';
import { testCa } from '../tls/testing/certificates.ts';
import { HANDSHAKES, LINGER_MS, MAX_LINGERING } from './refused-connections.ts';
import { startTestServer } from './testing/test-server.ts';

const TLS = { ...(await testCa().issue('localhost')), ALPNProtocols: ['h2', 'http/1.1'] };
const GET = 'GET /v1/status/leader HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n';
const REFUSAL =
  /^HTTP\/1\.1 429 Too Many Requests\r\n.*\r\n\r\nYour IP is issuing too many concurrent connections, please rate limit your calls\n.*limits\.http_max_conns_per_client\.\n$/s;

/** An agent whose only permitted connection from this address is taken. */
async function startFull(isSecure: boolean) {
  const [metrics, logged, writes] = [new Metrics(), [], []];
  const sink = { wants: (level) => level === 'WARN', write: (record) => void logged.push(record) };
  const log = createLogger('agent.http', [sink], () => 0);
  const listener = isSecure ? { tls: () => TLS } : {};
  const { server, backend, env, url } = await startTestServer(
    { maxConnectionsPerClient: 1, httpsHandshakeTimeoutMs: 3_600_000 },
    { metrics, log },
    listener,
  );
  onTestFinished(() => server.close(0));
  backend.stub('Status.Leader', () => '127.0.0.1:8300');
  backend.stub('KVS.Apply', (write) => writes.push(write) > 0);
  const { port } = server.addresses[0];
  const dial = () => {
    const socket = connect({ port, host: '127.0.0.1' }).on('error', () => undefined);
    onTestFinished(() => void socket.destroy());
    return socket;
  };
  const open = () => (isSecure ? connectSecurely({ socket: dial(), rejectUnauthorized: false }) : dial());
  const exchange = (request: string) => {
    const socket = open();
    socket.write(request);
    return text(socket).catch(() => '');
  };
  const first = open();
  first.write(GET.replace('close', 'keep-alive'));
  await once(first, 'data');
  const refusals = () => metrics.report().Counters.find(({ Name }) => Name.endsWith('limit.refused'))?.Count;
  return { clock: env.clock, dial, exchange, first, logged, refusals, url, writes };
}

describe.each([
  ['HTTP', false],
  ['HTTPS', true],
])('above the connection limit over %s', (_, isSecure) => {
  test('a write gets 429 with the setting, and is not applied', async () => {
    const { exchange, writes } = await startFull(isSecure);
    const put = (bytes) =>
      `PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nContent-Length: ${bytes}\r\n\r\n${'x'.repeat(bytes)}`;
    expect(await exchange(put(1) + put(1))).toMatch(REFUSAL);
    expect(await exchange(put(500_000))).toMatch(REFUSAL);
    expect(writes).toEqual([]);
  });

  test('each refusal is counted, and one a minute is logged', async () => {
    const { clock, exchange, logged, refusals } = await startFull(isSecure);
    for (let i = 0; i < 3; i++) await exchange(GET);
    expect(refusals()).toBe(3);
    const fields = { from: '127.0.0.1', setting: 'limits.http_max_conns_per_client' };
    expect(logged).toMatchObject([{ fields }]);
    clock.advance(60_000);
    await exchange(GET);
    expect(logged).toMatchObject([{ fields }, { fields }]);
  });

  test('refused connections that stay open do not use up the limit, and are closed in time', async () => {
    const { clock, dial, exchange, first, refusals } = await startFull(isSecure);
    const silent = [dial().resume(), dial().resume()];
    await eventually(() => refusals() === 2);
    first.destroy();
    await eventually(async () => (await exchange(GET)).startsWith('HTTP/1.1 200'));
    clock.advance(LINGER_MS);
    await eventually(() => silent.every(({ closed }) => closed));
  });

  test('only a bounded number of refused connections stay open', async () => {
    const { dial, refusals } = await startFull(isSecure);
    const silent = Array.from({ length: MAX_LINGERING + 20 }, () => dial().resume());
    await eventually(() => refusals() === silent.length);
    await eventually(() => silent.filter(({ closed }) => closed).length === 20);
  });
});

test('a client that sends nothing gets the response too', async () => {
  const { clock, dial, refusals } = await startFull(false);
  const response = text(dial());
  await eventually(() => refusals() === 1);
  clock.advance(1000);
  expect(await response).toMatch(REFUSAL);
});

test('handshakes for refusals are rate-limited', async () => {
  const { clock, dial, exchange } = await startFull(true);
  for (let i = 0; i < HANDSHAKES.burst; i++) await once(dial().resume().end(), 'close');
  expect(await exchange(GET)).toBe('');
  clock.advance(1000 / HANDSHAKES.perSecond);
  expect(await exchange(GET)).toMatch(REFUSAL);
});

test.runIf(isPosix)('a client that prefers HTTP/2 gets the response over HTTP/1.1', async () => {
  const { url } = await startFull(true);
  const { stdout } = await promisify(execFile)('curl', ['-sk', '--http2', '-w', '%{http_code}', url]);
  expect(stdout).toMatch(/limits\.http_max_conns_per_client\.\n429$/);
});

test('the client library throws the error class of a reset, which names the setting', async () => {
  const { url } = await startFull(false);
  const error = await createClient({ address: url })
    .kv.get('k')
    .catch((error) => error);
  expect(error).toBeInstanceOf(RegistryUnavailableError);
  expect(error.message).toContain('limits.http_max_conns_per_client');
});
