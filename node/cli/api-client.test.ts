/**
 * How flags and environment variables map to requests, and failures to Consul's error messages.
 *
 * @module-tag unit-isolated
 */

import dns from 'node:dns';
import { once } from 'node:events';
import { mkdtempSync, writeFileSync } from 'node:fs';
import http from 'node:http';
import https from 'node:https';
import net, { type AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test, vi } from 'vitest';
import { realEnv } from '../../shared/env.ts';
import { eventually } from '../../shared/testing/eventually.ts';
import { isPosix } from '../../shared/testing/platform.ts';
import { SimulatedClock } from '../../shared/testing/simulated-env.ts';
import { encodePath } from '../cli-runtime/api-client.ts';
import { testCa } from '../tls/testing/certificates.ts';
import { type FakeAgent, startFakeAgent } from './testing/fake-agent.ts';
import { runCli } from './testing/run-cli.ts';

const folder = mkdtempSync(join(tmpdir(), 'api-client-test-'));
let agent: FakeAgent | undefined;

afterEach(async () => {
  await agent?.close();
  agent = undefined;
});

const leaders = { 'GET /v1/catalog/datacenters': { body: ['dc1'] } };

test('flags override environment variables, and the token file overrides the token', async () => {
  agent = await startFakeAgent(leaders);
  const tokenFile = join(folder, 'token');
  writeFileSync(tokenFile, '  from-file\n');
  const env = {
    CONSUL_HTTP_ADDR: '127.0.0.1:1',
    CONSUL_HTTP_TOKEN: 'from-env',
    CONSUL_HTTP_AUTH: 'me:secret',
  };
  const address = `-http-addr=http://${agent.address}/`;
  await runCli(['catalog', 'datacenters', address], { env });
  await runCli(['catalog', 'datacenters', address, '-token=from-flag'], { env });
  await runCli(['catalog', 'datacenters', address, '-token=from-flag', `-token-file=${tokenFile}`], { env });
  expect(agent.requests.map((request) => request.headers['x-consul-token'])).toEqual([
    'from-env',
    'from-flag',
    'from-file',
  ]);
  expect(agent.requests[0]?.headers.authorization).toBe(`Basic ${btoa('me:secret')}`);
});

test('sends datacenter, stale and namespace as query parameters', async () => {
  agent = await startFakeAgent(leaders);
  await runCli(['catalog', 'datacenters', '-datacenter=dc2', '-stale', '-namespace=a b'], agent);
  expect(agent.requests[0]?.query.toString()).toBe('dc=dc2&ns=a+b&stale=');
});

test.runIf(isPosix)('connects to a Unix socket', async () => {
  const path = join(folder, 'agent.sock');
  const server = http.createServer((_request, response) => response.end('["by-socket"]'));
  await new Promise<void>((resolve) => server.listen(path, resolve));
  const run = await runCli(['catalog', 'datacenters', `-http-addr=unix://${path}`]);
  server.closeAllConnections();
  server.close();
  expect(run).toEqual({ code: 0, out: 'by-socket\n', err: '' });
});

test.each([
  ['nonsense://x', 'Unknown protocol scheme: nonsense'],
  ['a b', 'invalid address "a b": use host:port'],
])('rejects the address %s', async (address, text) => {
  const run = await runCli(['catalog', 'datacenters', `-http-addr=${address}`]);
  expect(run).toEqual({ code: 1, out: '', err: `Error connecting to Consul agent: ${text}\n` });
});

test('reports the path of an unreadable file', async () => {
  const missing = join(folder, 'missing');
  const run = await runCli(['catalog', 'datacenters', `-token-file=${missing}`]);
  expect(run.code).toBe(1);
  const words = `open ${missing}: no such file or directory\n`;
  expect(run.err).toBe(`Error connecting to Consul agent: Error loading token file ${missing} : ${words}`);
  const folderRun = await runCli([
    'catalog',
    'datacenters',
    '-http-addr=https://localhost:1',
    `-ca-path=${missing}`,
  ]);
  expect(folderRun.err).toBe(
    `Error connecting to Consul agent: lstat ${missing}: no such file or directory\n`,
  );
  const https = ['catalog', 'datacenters', '-http-addr=https://localhost:1'];
  expect((await runCli([...https, `-ca-file=${missing}`])).err).toBe(
    `Error connecting to Consul agent: Error loading CA File: ${words}`,
  );
  expect((await runCli([...https, `-client-cert=${missing}`, `-client-key=${missing}`])).err).toBe(
    `Error connecting to Consul agent: ${words}`,
  );
});

test('uses the path of the address as a prefix', async () => {
  agent = await startFakeAgent({ 'GET /consul/v1/catalog/datacenters': { body: ['behind-a-proxy'] } });
  const run = await runCli(['catalog', 'datacenters', `-http-addr=http://${agent.address}/consul/`]);
  expect(run.out).toBe('behind-a-proxy\n');
});

describe('over TLS', async () => {
  const ca = testCa();
  const file = (name: string, content: string) => {
    writeFileSync(join(folder, name), content);
    return join(folder, name);
  };
  const ofServer = await ca.issue('server.dc1.consul', 'localhost');
  const [ofCli, other] = [await ca.issue('cli'), await ca.issue('other')];
  const caFile = file('ca.pem', ca.cert);
  const certFile = file('cli.pem', ofCli.cert);
  const keyFile = file('cli-key.pem', ofCli.key);
  const ask = ['catalog', 'datacenters', `-ca-file=${caFile}`];
  const certified = [`-client-cert=${certFile}`, `-client-key=${keyFile}`];
  let address = '';
  let server: https.Server;
  beforeAll(async () => {
    const options = { ...ofServer, ca: ca.cert, requestCert: true, rejectUnauthorized: true };
    server = https.createServer(options, (_request, response) => response.end('["secret"]'));
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  });
  afterAll(() => {
    server.closeAllConnections();
    server.close();
  });

  test('reads certificate paths from flags or environment variables', async () => {
    const byFlags = await runCli([...ask, ...certified, `-http-addr=https://${address}`]);
    const env = {
      CONSUL_HTTP_SSL: 'true',
      CONSUL_CACERT: caFile,
      CONSUL_CLIENT_CERT: certFile,
      CONSUL_CLIENT_KEY: keyFile,
      CONSUL_TLS_SERVER_NAME: 'server.dc1.consul',
    };
    const byVariables = await runCli(['catalog', 'datacenters', `-http-addr=http://${address}`], { env });
    const unchecked = { ...env, CONSUL_CACERT: '', CONSUL_HTTP_SSL_VERIFY: 'false' };
    const blindly = await runCli(['catalog', 'datacenters', `-http-addr=${address}`], { env: unchecked });
    for (const run of [byFlags, byVariables, blindly])
      expect(run).toEqual({ code: 0, out: 'secret\n', err: '' });
  });

  test.each([
    [
      'no authority',
      ['catalog', 'datacenters'],
      'tls: failed to verify certificate: x509: certificate signed by unknown authority',
    ],
    ['no certificate', ask, 'remote error: tls: certificate required'],
    [
      'another name',
      [...ask, ...certified, '-tls-server-name=consul.example'],
      'tls: failed to verify certificate: x509: certificate is valid for server.dc1.consul, localhost, not consul.example',
    ],
  ])('reports the cause for: %s', async (_, args, reason) => {
    const { err } = await runCli([...args, `-http-addr=https://${address}`]);
    expect(err).toBe(
      `Error listing datacenters: Get "https://${address}/v1/catalog/datacenters": ${reason}\n`,
    );
  });

  test.each([
    ['a lone certificate', [`-client-cert=${certFile}`], 'both client cert and client key must be provided'],
    [
      "another's key",
      [`-client-cert=${certFile}`, `-client-key=${file('other-key.pem', other.key)}`],
      'tls: private key does not match public key',
    ],
    [
      'a key as the CA file',
      [`-ca-file=${keyFile}`],
      `Error loading CA File: Couldn't parse PEM in: ${keyFile}`,
    ],
  ])('rejects %s', async (_, args, reason) => {
    const { err } = await runCli(['catalog', 'datacenters', ...args, `-http-addr=https://${address}`]);
    expect(err).toBe(`Error connecting to Consul agent: ${reason}\n`);
  });
});

test('warns about and ignores an invalid boolean variable', async () => {
  agent = await startFakeAgent(leaders);
  const run = await runCli(['catalog', 'datacenters'], {
    address: agent.address,
    env: { CONSUL_HTTP_SSL: 'maybe' },
  });
  expect(run).toEqual({
    code: 0,
    out: 'dc1\n',
    err: expect.stringMatching(
      /^\S+ \[WARN\] {2}consul-api: could not parse CONSUL_HTTP_SSL: error="strconv\.ParseBool: parsing \\"maybe\\": invalid syntax"\n$/,
    ),
  });
});

test("error messages match those of Consul's client", async () => {
  const refused = await runCli(['catalog', 'datacenters', '-http-addr=127.0.0.1:1']);
  expect(refused.err).toBe(
    'Error listing datacenters: Get "http://127.0.0.1:1/v1/catalog/datacenters": dial tcp 127.0.0.1:1: connect: connection refused\n',
  );
  const path = join(folder, 'nobody.sock');
  const absent = await runCli(['catalog', 'datacenters', `-http-addr=unix://${path}`]);
  expect(absent.err).toBe(
    `Error listing datacenters: Get "http://${encodeURIComponent(path)}/v1/catalog/datacenters": dial unix ${path}: connect: no such file or directory\n`,
  );
  agent = await startFakeAgent({ 'GET /v1/catalog/datacenters': { status: 500, body: 'No cluster leader' } });
  const plain = await runCli(['catalog', 'datacenters', `-http-addr=https://${agent.address}`]);
  expect(plain.err).toMatch(/: http: server gave HTTP response to HTTPS client\n$/);
  expect((await runCli(['catalog', 'datacenters'], agent)).err).toBe(
    'Error listing datacenters: Unexpected response code: 500 (No cluster leader)\n',
  );
});

test('a truncated response is an error', async () => {
  agent = await startFakeAgent({
    'GET /v1/catalog/datacenters': { headers: { 'Content-Length': '100' }, body: '["dc', staysOpen: true },
  });
  const { open } = agent;
  const running = runCli(['catalog', 'datacenters'], agent);
  await expect.poll(() => open.size).toBe(1);
  for (const response of open) response.destroy();
  expect((await running).err).toMatch(/^Error listing datacenters: .*EOF\n$/);
});

test('encodes paths like Go', () => {
  expect(encodePath('a/b c/d:e@f+g=h&i$j')).toBe('a/b%20c/d:e@f+g=h&i$j');
  expect(encodePath("(x)!'*?%;,ä")).toBe('%28x%29%21%27%2A%3F%25%3B%2C%C3%A4');
});

describe('the connect timeout', () => {
  let clock: SimulatedClock;
  beforeEach(() => {
    clock = new SimulatedClock();
    vi.spyOn(realEnv.clock, 'setTimer').mockImplementation((ms, fire) => clock.setTimer(ms, fire));
  });
  afterEach(() => vi.restoreAllMocks());

  const list = (address: string) => runCli(['catalog', 'datacenters'], { address, clock });
  async function listen(server: net.Server): Promise<string> {
    await once(server.listen(0, '127.0.0.1'), 'listening');
    return `127.0.0.1:${(server.address() as AddressInfo).port}`;
  }

  test('ends an attempt after 30 s', async () => {
    const lookup = vi.spyOn(dns, 'lookup').mockImplementation(() => undefined);
    const run = list('agent.test:8500');
    await eventually(() => lookup.mock.calls.length > 0);
    expect(clock.nextDueMs()).toBe(30_000);
    clock.fireNext();
    expect(await run).toMatchObject({
      code: 1,
      err: expect.stringContaining('": dial tcp agent.test:8500: i/o timeout'),
    });
  });

  test('includes the TLS handshake', async () => {
    await using server = net.createServer();
    const run = list(`https://${await listen(server)}`);
    const [socket] = await once(server, 'connection');
    await once(socket, 'data');
    clock.advance(30_000);
    socket.destroy();
    expect((await run).err).toContain('net/http: TLS handshake timeout');
  });

  test('never limits a response, on a new or a reused connection', async () => {
    const sockets = new Set<net.Socket>();
    await using server = http.createServer((request, response) => {
      sockets.add(request.socket);
      clock.advance(3_600_000);
      response.end('["dc1"]');
    });
    const address = await listen(server);
    expect([(await list(address)).out, (await list(address)).out]).toEqual(['dc1\n', 'dc1\n']);
    expect(sockets.size).toBe(1);
  });
});
