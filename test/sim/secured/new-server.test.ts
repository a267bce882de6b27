/** Sends every operation to a new server whose replication is held. An established server gives the expected responses. */

import { expect, test } from 'vitest';
import { DEFAULT_CONFIG } from '../../../node/config/testing/default-config.ts';
import { HTTP_PERMISSIONS } from '../../../node/http/permissions.ts';
import { aclTokenResolve } from '../../../node/rpc/endpoints.ts';
import { sendQuery } from '../../../shared/dns/testing/fake-catalog.ts';
import { ANONYMOUS_ACCESSOR } from '../../../shared/model/acl.ts';
import { OPERATIONS } from '../../../shared/model/api/operations.ts';
import { ORDINARY } from '../permissions/requests.ts';
import { DNS_TOKEN, GATEWAY_TOKEN, MANAGEMENT, SecuredCluster } from './cluster.ts';

const NEW = 'server3';
const OLD = ['server1', 'server2'];
const RECOVERY = 'recovery';
const NO_LEADER = '500 No cluster leader';
const READ_RULES = ['node', 'service', 'key', 'agent', 'query', 'session']
  .map((resource) => `${resource}_prefix "" { policy = "read" }`)
  .join('\n');

function run(scenario, defaultPolicy = 'deny') {
  const hold = { index: Number.POSITIVE_INFINITY };
  const tokens = {
    ...DEFAULT_CONFIG.acl.tokens,
    agent: MANAGEMENT,
    agentRecovery: RECOVERY,
    dns: DNS_TOKEN,
    initialManagement: MANAGEMENT,
    initialGateway: GATEWAY_TOKEN,
    initialDiscovery: DNS_TOKEN,
  };
  return SecuredCluster.run((cluster) => scenario(cluster, hold), undefined, {
    replicationLimit: (node) => (node === NEW ? hold.index : Number.POSITIVE_INFINITY),
    agentSettings: { acl: { ...DEFAULT_CONFIG.acl, enabled: true, defaultPolicy, tokens } },
  });
}

/** Stops the server, and writes a history in which each point of the log gives other answers than its end. */
async function writeHistory(cluster, anonymousRules = READ_RULES) {
  cluster.kill(NEW);
  await cluster.sleep(20_000);
  const put = (path, body) => cluster.ok('PUT', path, { body });
  const Policies = [{ Name: 'global-management' }];
  const expired = await put('acl/token', { Policies, ExpirationTTL: '1m' });
  const [deleted, demoted] = [await put('acl/token', { Policies }), await put('acl/token', { Policies })];
  await cluster.ok('DELETE', `acl/token/${deleted.AccessorID}`);
  const reader = await put('acl/policy', { Name: 'reader', Rules: READ_RULES });
  await put('acl/policy', { Name: 'public', Rules: anonymousRules });
  await put(`acl/token/${demoted.AccessorID}`, { Policies: [] });
  await put(`acl/token/${ANONYMOUS_ACCESSOR}`, { Policies: [{ Name: 'public' }] });
  await put('kv/web', 1);
  await put('catalog/register', { Node: 'web', Address: '192.0.2.1', Service: { Service: 'web' } });
  const created = await put('acl/token', { Policies: [{ ID: reader.ID }] });
  await cluster.sleep(60_000);
  return {
    points: [0, demoted.CreateIndex, created.CreateIndex - 1],
    tokens: {
      expired: expired.SecretID,
      deleted: deleted.SecretID,
      demoted: demoted.SecretID,
      created: created.SecretID,
      anonymous: '',
    },
  };
}

async function holdAt(cluster, hold, index) {
  hold.index = index;
  await cluster.eventually(() => expect(cluster.agent(NEW).server.raft.status().appliedIndex).toBe(index));
}

async function restart(cluster) {
  await cluster.sleep(1000);
  cluster.kill(NEW);
  await cluster.restart(NEW);
}

function cutFrom(cluster, nodes) {
  for (const node of nodes) {
    cluster.links.cut(cluster.ipOf(node), cluster.ipOf(NEW));
    cluster.links.cut(cluster.ipOf(NEW), cluster.ipOf(node));
  }
}

/** @returns the operations whose response differs from an established server's, with that response */
async function differences(cluster, tokens) {
  const found = [];
  const operations = Object.entries(OPERATIONS).filter(([, { isEndless }]) => !isEndless);
  for (const [kind, token] of Object.entries(tokens)) {
    const compare = async ([name, { method, path, query }]) => {
      const flags = ['stale', 'enable=true'].filter((flag) => query.includes(flag.split('=')[0]));
      const target = `${path.slice(4).replace(/\{\w+\}/g, 'web')}?${flags.join('&')}`;
      const body = method === 'GET' ? undefined : (ORDINARY[name]?.[0] ?? {});
      const [actual, expected] = await Promise.all(
        [NEW, OLD[0]].map(async (via) => {
          const { status, text } = await cluster.call(method, target, { via, token, body });
          // These responses describe the agent itself.
          if (status === 200 && name.startsWith('status')) return '200';
          if (status === 200 && HTTP_PERMISSIONS[name] !== 'servers') return `200 ${text.length > 4}`;
          return `${status} ${text.replace(/server\d/g, '').replace(/^(rpc error making call: )+/, '')}`;
        }),
      );
      if (actual !== expected) found.push({ name, kind, actual, expected });
    };
    await Promise.all(operations.map(compare));
  }
  return found;
}

const lookUp = (cluster) => sendQuery(cluster.agent(NEW).dns, 'web.service.consul.', 'A');
const statusOf = async (cluster, method, path, token, body?) =>
  (await cluster.call(method, path, { via: NEW, token, body })).status;

test.each(['server', 'read replica'])('a new %s responds like an established one', { tags: 'long' }, (role) =>
  run(async (cluster, hold) => {
    const { points, tokens } = await writeHistory(cluster);
    hold.index = 0;
    // Read replicas usually run at another site.
    for (const node of role === 'read replica' ? OLD : []) {
      cluster.links.clog(cluster.ipOf(node), cluster.ipOf(NEW), 40);
      cluster.links.clog(cluster.ipOf(NEW), cluster.ipOf(node), 40);
    }
    await cluster.startEmpty(NEW, role === 'read replica');
    await cluster.sleep(1000);
    for (const index of points) {
      await holdAt(cluster, hold, index);
      for (const step of [() => {}, restart]) {
        await step(cluster);
        expect(await differences(cluster, tokens), `held at ${index}`).toEqual([]);
        expect((await lookUp(cluster)).answers).toHaveLength(1);
        const stale = { datacenter: '', token: '', consistency: 'stale' };
        const { value } = await cluster
          .agent(NEW)
          .server.read(aclTokenResolve, { secret: tokens.deleted }, stale);
        expect(value).toBeNull();
        await cluster.ok('GET', 'agent/services', { token: tokens.created });
      }
    }
  }),
);

test('a new server asks through a follower, and without any server it decides nothing', () =>
  run(async (cluster, hold) => {
    const { points, tokens } = await writeHistory(cluster);
    hold.index = 0;
    await cluster.startEmpty(NEW, false);
    await holdAt(cluster, hold, points[1]);
    cluster.keepAlive(NEW, true);
    cutFrom(
      cluster,
      OLD.filter((node) => cluster.agent(node).server.isLeader()),
    );
    await restart(cluster);
    await cluster.sleep(1000);
    expect(await statusOf(cluster, 'GET', 'agent/self', tokens.created)).toBe(200);
    expect(await statusOf(cluster, 'GET', 'agent/self', tokens.deleted)).toBe(403);

    cutFrom(cluster, OLD);
    const found = await differences(cluster, tokens);
    expect(found.length).toBeGreaterThan(100);
    expect(found.filter(({ actual }) => actual !== NO_LEADER)).toEqual([]);
    expect(found.filter(({ name }) => name.startsWith('status'))).toEqual([]);
    expect((await lookUp(cluster)).rcode).toBe('SERVFAIL');
    expect(await statusOf(cluster, 'GET', 'agent/self', RECOVERY)).toBe(200);
    expect((await cluster.call('GET', 'agent/health/service/name/local', { via: NEW })).status).toBe(500);
    for (const path of ['services', 'checks', 'self'])
      await cluster.ok('GET', `agent/${path}`, { token: tokens.created });
  }));

test('after its first catch-up, a server resolves tokens alone, also after a restart', () =>
  run(async (cluster) => {
    const { tokens } = await writeHistory(cluster);
    await cluster.replace(NEW);
    await cluster.sleep(1000);
    cutFrom(cluster, OLD);
    await restart(cluster);
    expect(await statusOf(cluster, 'GET', 'agent/self', tokens.created)).toBe(200);
    expect(await statusOf(cluster, 'GET', 'agent/self', tokens.deleted)).toBe(403);
  }));

test('under default allow, a cut-off new server can be joined without a token, and applies no outdated rules', () =>
  run(async (cluster, hold) => {
    const { points } = await writeHistory(cluster, 'service_prefix "" { policy = "deny" }');
    hold.index = 0;
    await cluster.startEmpty(NEW, false);
    await holdAt(cluster, hold, points[1]);
    const register = () => statusOf(cluster, 'PUT', 'agent/service/register', '', { Name: 'web' });
    expect(await register()).toBe(403);
    cutFrom(cluster, OLD);
    await restart(cluster);
    expect(await register()).toBe(500);
    expect(await statusOf(cluster, 'PUT', `agent/join/${cluster.ipOf('client1')}`, '')).toBe(200);
  }, 'allow'));
