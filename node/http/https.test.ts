/** Tests the HTTPS API with curl. */

import { execFile } from 'node:child_process';
import { mkdtempSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TlsOptions } from 'node:tls';
import { connect, type TLSSocket } from 'node:tls';
import { afterEach, expect, test } from 'vitest';
import { eventually } from '../../shared/testing/eventually.ts';
import { isPosix } from '../../shared/testing/platform.ts';
import { testCa } from '../tls/testing/certificates.ts';
import { startTestServer, type TestServer } from './testing/test-server.ts';

const started: TestServer[] = [];
afterEach(async () => {
  await Promise.all(started.splice(0).map(({ server }) => server.close(0)));
});

const folder = mkdtempSync(join(tmpdir(), 'https-test-'));
function fileOf(name: string, content: string): string {
  const path = join(folder, name);
  writeFileSync(path, content);
  return path;
}

const ca = testCa();
const [ofServer, ofServerLater, ofClient] = [
  await ca.issue('localhost'),
  await ca.issue('localhost'),
  await ca.issue('client'),
];
const caFile = fileOf('ca.pem', ca.cert);
const CLIENT = [
  '--cert',
  fileOf('client.pem', ofClient.cert),
  '--key',
  fileOf('client-key.pem', ofClient.key),
];
const TLS_OPTIONS: TlsOptions = { ...ofServer, ca: ca.cert, ALPNProtocols: ['h2', 'http/1.1'] };

async function start(tls: () => TlsOptions = () => TLS_OPTIONS): Promise<TestServer> {
  const server = await startTestServer({}, {}, { tls });
  server.backend.stub('Status.Leader', () => '127.0.0.1:8300');
  server.backend.stub('KVS.Apply', () => true);
  started.push(server);
  return server;
}

/**
 * Windows' curl has neither HTTP/2 nor PEM client certificates.
 * @returns curl's output: the body, HTTP version and status, or an error message
 */
function curl(url: string, ...args: readonly string[]): Promise<string> {
  const options = ['-sS', '--cacert', caFile, '-w', ' HTTP/%{http_version} %{http_code}', ...args, url];
  return new Promise((resolve) => {
    execFile('curl', options, (error, out, err) => resolve(error === null ? out : err));
  });
}

test.runIf(isPosix)('HTTP/2 and HTTP/1.1 get the same responses on the HTTPS port', async () => {
  const { url } = await start();
  expect(url).toMatch(/^https:/);
  const leader = `${url}/v1/status/leader`;
  expect(await curl(leader)).toBe('"127.0.0.1:8300" HTTP/2 200');
  expect(await curl(leader, '--http1.1')).toBe('"127.0.0.1:8300" HTTP/1.1 200');
  expect(await curl(`${url}/v1/nope`)).toMatch(/^Invalid URL path: .*\n HTTP\/2 404$/);
  expect(await curl(leader, '--head', '-o', '/dev/null')).toBe(' HTTP/2 405');
});

test.runIf(isPosix).each(['--http2', '--http1.1'])(
  'receives a complete body over %s, with and without Content-Length',
  async (version) => {
    const { backend, url } = await start();
    const value = fileOf('value', 'x'.repeat(300_000));
    for (const header of ['Expect:', 'Transfer-Encoding: chunked'])
      expect(
        await curl(`${url}/v1/kv/a`, version, '-T', value, '-H', version === '--http2' ? 'Expect:' : header),
      ).toMatch(/^true HTTP/);
    const sizes = backend.calls.map(({ args }) => (args as { value: Uint8Array }).value.length);
    expect(sizes).toEqual([300_000, 300_000]);
  },
);

test.runIf(isPosix)('plain HTTP gets an explanatory error', async () => {
  const { url } = await start();
  expect(await curl(url.replace('https:', 'http:'))).toBe(
    'Client sent an HTTP request to an HTTPS server.\n HTTP/1 400',
  );
});

test.runIf(isPosix)('rejects a client without a required certificate', async () => {
  const { url } = await start(() => ({ ...TLS_OPTIONS, requestCert: true, rejectUnauthorized: true }));
  // curl may see either the TLS alert or the closed connection first.
  expect(await curl(`${url}/v1/status/leader`)).toMatch(/^curl: \(\d+\)/);
  expect(await curl(`${url}/v1/status/leader`, ...CLIENT)).toBe('"127.0.0.1:8300" HTTP/2 200');
});

test.runIf(isPosix)('a new certificate applies to new connections and keeps existing ones open', async () => {
  let tlsOptions = TLS_OPTIONS;
  const { server, url } = await start(() => tlsOptions);
  const { host, port } = server.addresses[0] ?? expect.fail();
  const open = async (): Promise<TLSSocket> => {
    const socket = connect({ host, port, ca: ca.cert, servername: 'localhost' });
    await new Promise((resolve) => socket.once('secureConnect', resolve));
    return socket;
  };
  const ask = (socket: TLSSocket) =>
    new Promise<string>((resolve) => {
      socket.once('data', (bytes) => resolve(bytes.toString().slice(0, 15)));
      socket.write('GET /v1/status/leader HTTP/1.1\r\nHost: a\r\n\r\n');
    });
  const before = await open();
  expect(await ask(before)).toBe('HTTP/1.1 200 OK');
  tlsOptions = { ...TLS_OPTIONS, ...ofServerLater };
  const after = await open();
  expect(after.getPeerX509Certificate()?.toString()).toBe(ofServerLater.cert);
  expect(before.getPeerX509Certificate()?.toString()).toBe(ofServer.cert);
  expect([await ask(before), await ask(after)]).toEqual(['HTTP/1.1 200 OK', 'HTTP/1.1 200 OK']);
  for (const socket of [before, after]) socket.destroy();
  expect(await curl(`${url}/v1/status/leader`)).toContain('200');
});

test('closes an HTTP/2 connection whose client leaves without GOAWAY, as curl does', async () => {
  const { host, port } = (await start()).server.addresses[0] ?? expect.fail();
  const socket = connect({ host, port, ca: ca.cert, servername: 'localhost', ALPNProtocols: ['h2'] });
  socket.once('data', () => socket.end());
  await eventually(() => socket.closed);
});
