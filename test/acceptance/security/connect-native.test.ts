/** Leaf certificates and connection authorization on a secured cluster whose agents use the same CA. */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { Agent, request } from 'undici';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { LocalCluster } from '../../../launch/local-cluster.ts';
import { CURRENT, type Member } from '../../../launch/member.ts';
import { ConnectionPool } from '../../../node/rpc/connection-pool.ts';
import { requestOf } from '../../../node/rpc/messages.ts';
import { secureNetwork } from '../../../node/rpc/secure-network.ts';
import { realEnv } from '../../../shared/env.ts';
import { eventually } from '../../../shared/testing/eventually.ts';

const cluster = new LocalCluster();
const initFile = (path) => readFileSync(join(cluster.folder, 'init', path), 'utf8');
let server: Member;
let client: Member;
let gateway: Member;
let firstRoots: unknown;

beforeAll(async () => {
  await cluster.init(CURRENT, 1);
  const { tls } = JSON.parse(initFile('server1/agent.json'));
  server = await cluster.agent('server1', {
    auto_encrypt: { allow_tls: true },
    tls: { ...tls, https: { verify_incoming: true } },
  });
  client = await cluster.agent('client', {
    auto_encrypt: { tls: true },
    tls: { defaults: { ca_file: tls.defaults.ca_file } },
  });
  gateway = await cluster.gateway('gateway', { GATEWAY_DISCOVERY: 'false', GATEWAY_NODES: server.url });
  for (const machine of [server, client, gateway]) await machine.run(CURRENT);
  firstRoots = await eventually(() => cluster.call(server, 'agent/connect/ca/roots'));
  for (const machine of [client, gateway]) await eventually(() => cluster.call(machine, 'catalog/nodes'));
});
afterAll(() => cluster.stop());

const LEAF = 'agent/connect/ca/leaf';
const tokenFor = (ServiceName) => cluster.call(server, 'acl/token', { ServiceIdentities: [{ ServiceName }] });
const as = ({ SecretID }) => ({ headers: { 'X-Consul-Token': SecretID } });

test('the first successful response has a root', () => {
  expect(firstRoots.Roots).toHaveLength(1);
});

test('a leaf needs service:write, is cached, and is withheld once the token is deleted', async () => {
  for (const front of [client, gateway]) {
    const token = await tokenFor('web');
    const get = (rest) => cluster.fetch(front, `${LEAF}/${rest}`, as(token));
    const leaf = await (await get('web')).json();
    expect(leaf.ServiceURI).toBe(`spiffe://${firstRoots.TrustDomain}/ns/default/dc/dc1/svc/web`);
    expect(await (await get(`web?index=${leaf.ModifyIndex}&wait=50ms`)).json()).toEqual(leaf);
    expect((await get('db')).status).toBe(403);
    await cluster.fetch(server, `acl/token/${token.AccessorID}`, { method: 'DELETE' });
    await eventually(async () => (await get('web')).status === 403);
  }
});

test('intentions decide by precedence, also those that the token cannot read', async () => {
  const intend = (Name, Sources) =>
    cluster.call(server, 'config', { Kind: 'service-intentions', Name, Sources });
  await intend(
    '*',
    ['monitor', 'batch'].map((Name) => ({ Name, Action: 'allow' })),
  );
  await intend('db', [
    { Name: 'web', Action: 'allow' },
    { Name: 'batch', Action: 'deny' },
    { Name: 'remote', Peer: 'other', Action: 'allow' },
    { Name: 'http', Permissions: [{ Action: 'allow', HTTP: { PathPrefix: '/' } }] },
  ]);
  await cluster.call(server, 'acl/policy', {
    Name: 'db',
    Rules: 'service "db" { policy = "write", intentions = "deny" }',
  });
  const token = await cluster.call(server, 'acl/token', { Policies: [{ Name: 'db' }] });
  const authorize = (front, source, Target = 'db') =>
    cluster.fetch(front, 'agent/connect/authorize', {
      ...as(token),
      method: 'POST',
      body: JSON.stringify({
        Target,
        ClientCertURI: `spiffe://${firstRoots.TrustDomain}/ns/default/dc/dc1/svc/${source}`,
      }),
    });
  for (const front of [client, gateway]) {
    for (const [source, Authorized] of Object.entries({
      web: true,
      monitor: true,
      batch: false,
      remote: false,
      http: false,
      other: false,
    }))
      expect(await (await authorize(front, source)).json(), source).toMatchObject({ Authorized });
    expect((await authorize(front, 'web', 'cache')).status).toBe(403);
  }
  await intend('db', [{ Name: '*', Action: 'deny' }]);
  await eventually(async () => (await (await authorize(client, 'monitor')).json()).Authorized === false);
});

test.each(['HTTPS', 'RPC'])('a leaf does not authenticate as an agent over %s', async (protocol) => {
  const ca = initFile('consul-agent-ca.pem');
  const { ports } = JSON.parse(readFileSync(join(cluster.folder, 'server1.json'), 'utf8'));
  const leader = await cluster.call(server, 'status/leader');
  const call = {
    async HTTPS(own) {
      const dispatcher = new Agent({ connect: { ca, ...own } });
      await request(`https://127.0.0.1:${ports.https}/v1/status/leader`, { dispatcher }).finally(() =>
        dispatcher.close(),
      );
    },
    async RPC(own) {
      const manner = () => ({ own, serverAuthorities: [ca], verifyOutgoing: true });
      const pool = new ConnectionPool(
        realEnv,
        secureNetwork({ tlsProfile: manner, domain: 'consul', datacenterOf: () => 'dc1' }),
      );
      const options = { datacenter: '', token: '', consistency: 'default' };
      await pool.call(leader, requestOf('read', 'Status.Leader', {}, options)).finally(() => pool.close());
    },
  }[protocol];
  await call({ cert: initFile('client/cert.pem'), key: initFile('client/key.pem') });
  const leaf = await cluster.call(server, `${LEAF}/server.dc1.consul`);
  await expect(call({ cert: leaf.CertPEM, key: leaf.PrivateKeyPEM })).rejects.toThrow();
});

test('a rotation and a restore reissue watched leaves, and agents get certificates from the new root', async () => {
  const archive = await (await cluster.fetch(server, 'snapshot')).arrayBuffer();
  const chainLengthAfter = async (change) => {
    const { ModifyIndex } = await cluster.call(gateway, `${LEAF}/api`);
    const [leaf] = await Promise.all([cluster.call(gateway, `${LEAF}/api?index=${ModifyIndex}`), change()]);
    return leaf.CertPEM.match(/BEGIN/g).length;
  };
  const rotate = () =>
    cluster.call(gateway, 'connect/ca/configuration', {
      Provider: 'consul',
      Config: { PrivateKeyType: 'rsa' },
    });
  expect(await chainLengthAfter(rotate)).toBe(2);
  await client.run(CURRENT, 'SIGKILL');
  expect((await eventually(() => cluster.call(client, 'agent/connect/ca/roots'))).Roots).toHaveLength(2);
  expect(
    await chainLengthAfter(() => cluster.fetch(server, 'snapshot', { method: 'PUT', body: archive })),
  ).toBe(1);
});
