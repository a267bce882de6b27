import { once } from 'node:events';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer as createHttpServer } from 'node:http';
import { createServer } from 'node:https';
import { type AddressInfo, connect, createServer as createTcpServer, type Server } from 'node:net';
import { tmpdir } from 'node:os';
import { delimiter, dirname, join } from 'node:path';
import type { Duplex } from 'node:stream';
import type { TLSSocket } from 'node:tls';
import { afterAll, expect, onTestFinished, test } from 'vitest';
import { fetchJson } from '../../lib/http-client.ts';
import { testCa } from '../../tls/testing/certificates.ts';
import { clusterFrom } from './kubeconfig.ts';

const folder = mkdtempSync(join(tmpdir(), 'kubeconfig-'));
afterAll(() => rmSync(folder, { recursive: true }));

function write(name: string, content: object | string): string {
  const path = join(folder, name);
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, typeof content === 'string' ? content : JSON.stringify(content));
  return path;
}

async function listen(server: Server): Promise<number> {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void server.close());
  return (server.address() as AddressInfo).port;
}

const authority = testCa();

/** Calls a server that has a certificate for `api.internal` and 127.0.0.1, and that echoes the request. */
async function call(cluster: object, user: object = {}, host = '127.0.0.1') {
  const server = createServer(
    await authority.issue('api.internal'),
    ({ headersDistinct, socket }, response) =>
      response.end(JSON.stringify({ ...headersDistinct, sni: (socket as TLSSocket).servername })),
  );
  write('ca.pem', authority.cert);
  const address = { server: `https://${host}:${await listen(server)}/`, 'certificate-authority': 'ca.pem' };
  const file = write('config', {
    'current-context': 'here',
    contexts: [{ name: 'here', context: { cluster: 'c', user: 'u' } }],
    clusters: [{ name: 'c', cluster: { ...address, ...cluster } }],
    users: [{ name: 'u', user }],
  });
  const { url, request } = clusterFrom(file, {});
  return fetchJson(url, request);
}

test('the files in KUBECONFIG are merged, and the first definition of a name wins', () => {
  write('b/token', 'from-b\n');
  const files = [
    join(folder, 'absent'),
    '',
    write('a/config', { clusters: [{ name: 'c', cluster: { server: 'https://first' } }] }),
    write('b/config', {
      'current-context': 'here',
      clusters: [{ name: 'c', cluster: { server: 'https://second', 'insecure-skip-tls-verify': true } }],
      users: [{ name: 'u', user: { tokenFile: 'token' } }],
    }),
    write('c/config', {
      'current-context': 'elsewhere',
      contexts: [{ name: 'here', context: { cluster: 'c', user: 'u' } }],
    }),
  ];
  expect(clusterFrom('', { KUBECONFIG: files.join(delimiter) })).toMatchObject({
    url: 'https://first',
    request: { headers: { authorization: 'Bearer from-b' }, tls: { rejectUnauthorized: true } },
  });
});

test('tls-server-name replaces the host in SNI and in verification', async () => {
  const named = (name: string, host?: string) => call({ 'tls-server-name': name }, {}, host);
  expect(await named('api.internal', 'localhost')).toMatchObject({ sni: 'api.internal' });
  await expect(named('127.0.0.1', 'localhost')).resolves.toBeDefined();
  await expect(named('other.internal')).rejects.toThrow('does not match');
});

test.for(['http', 'socks5'])('a proxy-url with the scheme %s carries the request', async (scheme) => {
  const tunnels: number[] = [];
  const tunnel = (client: Duplex, port: number, established: string | Buffer) => {
    tunnels.push(port);
    client.write(established);
    const upstream = connect(port, '127.0.0.1').on('error', () => client.destroy());
    client.on('error', () => upstream.destroy());
    client.pipe(upstream).pipe(client);
  };
  const proxy =
    scheme === 'http'
      ? createHttpServer().on('connect', ({ url = '' }, client) =>
          tunnel(client, Number(url.split(':')[1]), 'HTTP/1.1 200 OK\r\n\r\n'),
        )
      : // RFC 1928, without authentication.
        createTcpServer(async (client) => {
          await once(client, 'data');
          client.write(Buffer.of(5, 0));
          const [request] = await once(client, 'data');
          tunnel(client, request.readUInt16BE(request.length - 2), Buffer.of(5, 0, 0, 1, 0, 0, 0, 0, 0, 0));
        });
  const cluster = {
    'proxy-url': `${scheme}://127.0.0.1:${await listen(proxy)}`,
    'tls-server-name': 'api.internal',
  };
  expect(await call(cluster)).toMatchObject({ sni: 'api.internal' });
  expect(tunnels).toHaveLength(1);
});

test('a user can impersonate another', async () => {
  const user = {
    token: 't',
    as: 'sync',
    'as-uid': '7',
    'as-groups': ['a', 'b'],
    'as-user-extra': { 'x/y': ['z'] },
  };
  expect(await call({}, user)).toMatchObject({
    authorization: ['Bearer t'],
    'impersonate-user': ['sync'],
    'impersonate-uid': ['7'],
    'impersonate-group': ['a', 'b'],
    'impersonate-extra-x%2fy': ['z'],
  });
});

test.for([
  [
    { 'proxy-url': 'ftp://user:secret@127.0.0.1' },
    {},
    /has a proxy-url that is not an http, https or socks5 URL$/,
  ],
  [{}, { 'auth-provider': { name: 'gcp' } }, /has a user with auth-provider/],
  [{ server: '' }, {}, /names no server/],
] as const)('the cluster %j with the user %j is refused', async ([cluster, user, message]) => {
  await expect(call(cluster, user)).rejects.toThrow(message);
});
