/** Idempotency keys on secured clusters of real processes, also beside the previous release. */

import { exportSPKI, generateKeyPair, SignJWT } from 'jose';
import { expect, test } from 'vitest';
import { LocalCluster } from '../../../launch/local-cluster.ts';
import { CURRENT } from '../../../launch/member.ts';
import { levelOfSnapshot } from '../../../node/state/snapshots/snapshot.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { SUPPORTED_LEVEL } from '../../../shared/wire/protocol-level.ts';
import { releaseBuild } from '../../releases.ts';
import { stateOf } from './server-state.ts';

const PREVIOUS = releaseBuild('0.3.0');
const SERVER = { autopilot: { cleanup_dead_servers: false }, performance: { raft_multiplier: 3 } };
const SNAPSHOTS = { raft_snapshot_threshold: 100, raft_snapshot_interval: '1s' };
const REFUSED = /^409 .*(?:Unknown write session|used for a different request|was applied, but)/;
const VALUE = btoa('value-of-a');

test('the keys of a 0.3.0 cluster leak nothing from the moment its leader is upgraded', async () => {
  await using cluster = new LocalCluster();
  const { servers, gateway } = await start(cluster, PREVIOUS);
  const [first, second, third] = servers;
  const [a, b] = [await teamToken(cluster, gateway, 'a'), await teamToken(cluster, gateway, 'b')];
  const fronts = [gateway, first, third];
  const writeAsA = async (name) => {
    const session = await openSession(cluster, gateway, a);
    const Check = { HTTP: 'http://127.0.0.1:1/', Interval: '1h', Header: { Authorization: ['check-of-a'] } };
    const txn = ['set', 'get'].map((Verb) => ({ KV: { Verb, Key: `a-${name}`, Value: VALUE } }));
    const writes = [
      [`${session}.1.1`, 'agent/service/register', { Name: `a-${name}`, Check }],
      [`${session}.2.1`, 'txn', txn],
    ];
    const responses = [];
    for (const write of writes) responses.push(await send(cluster, gateway, a, ...write));
    expect(responses).toEqual(['200 ', expect.stringContaining(VALUE)]);
    return { session, writes, responses };
  };
  const expectNoLeak = async ({ writes }) => {
    for (const [key, ...original] of writes)
      for (const front of fronts)
        for (const [token, ...request] of [
          ['', 'session/create', {}],
          [b, 'kv/b-key', 1],
          [b, ...writes[1].slice(1)],
          [a, 'session/create', {}],
        ])
          expect(
            await send(cluster, front, token, key, ...request),
            `${original[0]} at ${front.name}`,
          ).toMatch(REFUSED);
  };
  const expectRetries = async ({ writes, responses }) => {
    for (const [i, write] of writes.entries())
      expect(await send(cluster, gateway, a, ...write)).toBe(responses[i]);
  };
  const expectGatewayWorks = async (stage) => {
    for (const [team, token] of Object.entries({ a, b }))
      expect(await send(cluster, gateway, token, undefined, `kv/${team}-plain-${stage}?cas=0`, 1)).toBe(
        '200 true',
      );
  };

  // The new server learns of these results from a 0.3.0 snapshot, and of the next ones from the log.
  await expectGatewayWorks('old');
  const inSnapshot = await writeAsA('snapshot');
  const [[leakedKey]] = inSnapshot.writes;
  expect(await send(cluster, gateway, '', leakedKey, 'session/create', {})).toContain(a);
  const archive = await (await cluster.fetch(first, 'snapshot')).arrayBuffer();
  for (let i = 0; i < 3 * SNAPSHOTS.raft_snapshot_threshold; i++) await cluster.call(gateway, 'kv/filler', i);
  await cluster.call(gateway, 'kv/filled', 1);
  await eventually(() => cluster.call(first, 'kv/filled?stale'));
  const { applied_index } = (await cluster.call(first, 'agent/self')).Stats.raft;
  await eventually(async () => {
    const { last_snapshot_index } = (await cluster.call(first, 'agent/self')).Stats.raft;
    return applied_index - last_snapshot_index < 2 * SNAPSHOTS.raft_snapshot_threshold;
  }, 'a snapshot');
  await first.run(CURRENT);
  await cluster.waitForAgents();
  await cluster.transferLeader(third);
  const inLog = await writeAsA('log');

  await cluster.transferLeader(first);
  const mixed = await writeAsA('mixed');
  const all = [inSnapshot, inLog, mixed];
  for (const stored of all) await expectNoLeak(stored);
  expect(await send(cluster, gateway, a, ...inSnapshot.writes[1])).toContain('was applied, but');
  for (const stored of [inLog, mixed]) {
    for (const key of ['3.1', '9.9'])
      expect(await send(cluster, gateway, b, `${stored.session}.${key}`, 'kv/b-key', 1)).toMatch(REFUSED);
    await expectRetries(stored);
  }
  await expectGatewayWorks('mixed');

  const restored = await cluster.fetch(first, 'snapshot', { method: 'PUT', body: archive });
  expect(restored.status).toBe(200);
  for (const stored of all) await expectNoLeak(stored);
  await expectGatewayWorks('restored');

  for (const server of [second, third]) {
    await server.run(CURRENT);
    await cluster.waitForAgents();
  }
  await eventually(async () => levelOfSnapshot(await stateOf(cluster, first)) === SUPPORTED_LEVEL);
  for (const stored of all) await expectNoLeak(stored);
  await expectGatewayWorks('upgraded');
  const upgraded = await writeAsA('upgraded');
  await cluster.transferLeader(second);
  await expectNoLeak(upgraded);
  await expectRetries(upgraded);
  for (const name of ['snapshot', 'upgraded'])
    await cluster.call(gateway, `agent/service/deregister/a-${name}`, {});
  expect((await stateOf(cluster, second)).includes('check-of-a')).toBe(false);
});

test('ACL writes and writes that name the local datacenter survive the loss of the leader', async () => {
  await using cluster = new LocalCluster();
  const { servers, gateway } = await start(cluster, CURRENT);
  const call = (...args) => cluster.call(gateway, ...args);
  await expectEveryAclWriteReplayed(cluster, gateway, servers[1]);
  await cluster.transferLeader(servers[0]);

  let rounds = 0;
  let limit = Number.POSITIVE_INFINITY;
  const writers = Array.from({ length: 24 }, async (_, writer) => {
    while (rounds < limit) {
      const round = rounds++;
      if (writer % 2 === 0) expect(await call(`kv/w${round}?dc=dc1&cas=0`, 1)).toBe(true);
      else {
        const { AccessorID } = await call('acl/token', { Description: 'transient' });
        expect(await call(`acl/token/${AccessorID}`, {}, 'DELETE')).toBe(true);
      }
    }
  });
  const killed = eventually(() => rounds > 200).then(async () => {
    await servers[0].process.stop('SIGKILL');
    limit = rounds + 100;
  });
  await Promise.all([killed, ...writers]).finally(() => {
    limit = 0;
  });
  expect((await call('acl/tokens')).filter(({ Description }) => Description === 'transient')).toEqual([]);
});

/** Sends each write twice, by different routes. A second application would fail or return other indexes. */
async function expectEveryAclWriteReplayed(cluster, gateway, server) {
  const session = await openSession(cluster, gateway, cluster.token);
  let sequence = 0;
  const twice = async (method, path, body = {}, token = cluster.token) => {
    const request = [token, `${session}.${++sequence}.1`, `acl/${path}`, body, method];
    const response = await send(cluster, gateway, ...request);
    expect(response, path).toMatch(/^200 /);
    expect(await send(cluster, server, ...request), path).toBe(response);
    return JSON.parse(response.slice(4));
  };
  const { privateKey, publicKey } = await generateKeyPair('ES256');
  const Config = { JWTValidationPubKeys: [await exportSPKI(publicKey)], JWTSupportedAlgs: ['ES256'] };
  const method = { Name: 'ci', Type: 'jwt', Config };
  const rule = { AuthMethod: 'ci', BindType: 'service', BindName: 'web' };
  const BearerToken = await new SignJWT({})
    .setProtectedHeader({ alg: 'ES256' })
    .setIssuedAt()
    .setExpirationTime('1h')
    .sign(privateKey);
  // A write by another token comes first, which keeps the session open to logins, like a gateway's.
  const admin = await cluster.call(server, 'acl/token', { Policies: [{ Name: 'global-management' }] });
  await twice('PUT', 'auth-method', method, admin.SecretID);
  const paths = [];
  for (const [kind, body] of Object.entries({
    policy: { Name: 'p' },
    role: { Name: 'r' },
    token: {},
    'binding-rule': rule,
  })) {
    const { ID, AccessorID } = await twice('PUT', kind, body);
    paths.push(`${kind}/${ID ?? AccessorID}`);
    await twice('PUT', paths.at(-1), body);
  }
  await twice('PUT', `token/${admin.AccessorID}/clone`);
  await twice('PUT', 'auth-method/ci', method);
  const { SecretID } = await twice('POST', 'login', { AuthMethod: 'ci', BearerToken }, '');
  const guess = ['', `${session}.${sequence}.1`, 'acl/login', { AuthMethod: 'ci', BearerToken: 'x' }, 'POST'];
  expect(await send(cluster, gateway, ...guess)).toMatch(REFUSED);
  await twice('POST', 'logout', {}, SecretID);
  for (const path of [...paths, 'auth-method/ci']) await twice('DELETE', path);
}

async function start(cluster, build) {
  await cluster.init(build, 3);
  const servers = [];
  for (const n of [1, 2, 3]) servers.push(await cluster.agent(`server${n}`, { ...SERVER, ...SNAPSHOTS }));
  const gateway = await cluster.gateway('gateway', { GATEWAY_RETRY_DEADLINE: '2m' });
  for (const machine of [...servers, gateway]) await machine.run(build);
  await eventually(async () => (await cluster.call(gateway, 'catalog/nodes')).length === 3);
  return { servers, gateway };
}

async function teamToken(cluster, front, team) {
  const Rules = [`key_prefix "${team}-"`, `service_prefix "${team}-"`, 'session_prefix ""']
    .map((resource) => `${resource} { policy = "write" }`)
    .join('\n');
  await cluster.call(front, 'acl/policy', { Name: team, Rules });
  return (await cluster.call(front, 'acl/token', { Policies: [{ Name: team }] })).SecretID;
}

async function openSession(cluster, front, token) {
  const response = await send(cluster, front, token, undefined, 'internal/proconsul/write-session');
  return JSON.parse(response.slice(4)).ID;
}

/** @returns the status and the body */
async function send(cluster, front, token, key, path, body, method = 'PUT') {
  const headers = { 'X-Consul-Token': token, ...(key && { 'X-Proconsul-Request-Id': key }) };
  const response = await cluster.fetch(front, path, { method, headers, body: JSON.stringify(body) });
  return `${response.status} ${await response.text()}`;
}
