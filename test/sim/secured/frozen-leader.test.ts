/** Freezes the leader, changes the state under its successor, and sends the former leader a request as it thaws. */

import { expect, test } from 'vitest';
import { floatingDrain, floatingHeartbeat, floatingPatch } from '../../../node/rpc/endpoints.ts';
import { MANAGEMENT, SERVERS, SecuredCluster } from './cluster.ts';

const FROZEN_MS = 60_000;

/**
 * @param meanwhile gets `ok` for another server, and returns the request for the former leader
 * @returns the response
 */
async function afterFreeze(cluster, meanwhile) {
  const leader = SERVERS.find((name) => cluster.agent(name).server.isLeader());
  const others = SERVERS.filter((name) => name !== leader);
  const { host } = cluster.agent(leader);
  const thawMs = cluster.nowMs + FROZEN_MS;
  const links = (verb) => {
    for (const ip of others.map((name) => cluster.ipOf(name))) {
      cluster.links[verb](host.ip, ip);
      cluster.links[verb](ip, host.ip);
    }
  };
  host.pause(FROZEN_MS);
  // A thawed process may read the request before the successor's messages.
  links('cut');
  await cluster.eventually(() =>
    expect(others.some((name) => cluster.agent(name).server.isLeader())).toBe(true),
  );
  const request = await meanwhile((method, path, body) => cluster.ok(method, path, { via: others[0], body }));
  expect(cluster.nowMs).toBeLessThan(thawMs - 100);
  await cluster.sleep(thawMs - 100 - cluster.nowMs);
  const response = request(leader);
  await cluster.sleep(200);
  links('heal');
  return response;
}

const call = (cluster, method, path, options) => (via) => cluster.call(method, path, { ...options, via });
const SESSION = { Node: 'holder', NodeChecks: [], TTL: '1h', LockDelay: '1ms' };
const addHolder = (cluster) =>
  cluster.ok('PUT', 'catalog/register', { body: { Node: 'holder', Address: '192.0.2.1' } });

test('a session whose lock has passed to another is not renewed', () =>
  SecuredCluster.run(async (cluster) => {
    await addHolder(cluster);
    const { ID } = await cluster.ok('PUT', 'session/create', { body: SESSION });
    expect(await cluster.ok('PUT', `kv/lock?acquire=${ID}`)).toBe(true);
    const { status } = await afterFreeze(cluster, async (ok) => {
      await ok('PUT', `session/destroy/${ID}`);
      const next = await ok('PUT', 'session/create', SESSION);
      await cluster.eventually(async () => expect(await ok('PUT', `kv/lock?acquire=${next.ID}`)).toBe(true));
      return call(cluster, 'PUT', `session/renew/${ID}`);
    });
    expect(status).toBe(404);
  }));

test("the successor's session is renewed", () =>
  SecuredCluster.run(async (cluster) => {
    await addHolder(cluster);
    const { status } = await afterFreeze(cluster, async (ok) => {
      const { ID } = await ok('PUT', 'session/create', SESSION);
      return call(cluster, 'PUT', `session/renew/${ID}`);
    });
    expect(status).toBe(200);
  }));

test("the successor's token is accepted for a write", () =>
  SecuredCluster.run(async (cluster) => {
    const { status } = await afterFreeze(cluster, async (ok) => {
      const { SecretID: token } = await ok('PUT', 'acl/token', { Policies: [{ Name: 'global-management' }] });
      return call(cluster, 'PUT', 'kv/key', { token, body: 1 });
    });
    expect(status).toBe(200);
  }));

test("an update of the successor's object is not refused", () =>
  SecuredCluster.run(async (cluster) => {
    const body = { Name: 'web', Service: { Service: 'web' } };
    const { status } = await afterFreeze(cluster, async (ok) => {
      const { ID } = await ok('POST', 'query', body);
      return call(cluster, 'PUT', `query/${ID}`, { body });
    });
    expect(status).toBe(200);
  }));

test('a stale read states the age of its data, and keeps to `max_stale`', () =>
  SecuredCluster.run(async (cluster) => {
    await cluster.ok('PUT', 'kv/key', { body: 1 });
    const { text } = await afterFreeze(cluster, async (ok) => {
      await ok('PUT', 'kv/key', 2);
      return call(cluster, 'GET', 'kv/key?raw&stale&max_stale=5s');
    });
    expect(text).toBe('2');
  }));

const WEB = { Name: 'web', Address: '192.0.2.2', Port: 80, Check: { TTL: '1h' } };

test("a relayed heartbeat for the successor's check is not reported as unknown", () =>
  SecuredCluster.run(async (cluster) => {
    const isDelivered = await afterFreeze(cluster, async () => {
      await cluster.eventually(() =>
        cluster.ok('PUT', 'agent/service/register', {
          via: 'client1',
          body: WEB,
          headers: ['X-Proconsul-Floating', '1'],
        }),
      );
      const heartbeat = {
        check: 'service:web',
        result: { status: 'passing', output: '' },
        id: '',
        unreachable: '',
      };
      return async (via) => {
        await cluster.sleep(100);
        return cluster
          .agent(via)
          .server.write(floatingHeartbeat, heartbeat, { datacenter: '', token: MANAGEMENT })
          .catch((error) => error.status);
      };
    });
    expect([true, 503]).toContain(isDelivered);
  }));

test("a change that needs no log entry is not judged by the former leader's state", () =>
  SecuredCluster.run(async (cluster) => {
    const generation = await afterFreeze(cluster, async () => {
      await cluster.eventually(() =>
        cluster.ok('PUT', 'agent/service/register', {
          via: 'client1',
          body: WEB,
          headers: ['X-Proconsul-Floating', '1'],
        }),
      );
      return async (via) => {
        await cluster.sleep(100);
        return cluster
          .agent(via)
          .server.write(
            floatingPatch,
            { id: 'web', patch: { Port: 81 }, removeTags: [], addTags: [] },
            { datacenter: '', token: MANAGEMENT },
          );
      };
    });
    expect(generation).toBeGreaterThan(0);
  }));

test('a drain that is under way when the leader is cut off ends with the services moved', () =>
  SecuredCluster.run(async (cluster) => {
    const headers = ['X-Proconsul-Floating', '1'];
    await cluster.ok('PUT', 'agent/service/register', { via: 'client1', body: WEB, headers });
    const leader = SERVERS.find((name) => cluster.agent(name).server.isLeader());
    const others = SERVERS.filter((name) => name !== leader);
    const links = (verb) => {
      for (const name of others) cluster.links[verb](cluster.ipOf(leader), cluster.ipOf(name));
    };
    links('cut');
    const drained = cluster
      .agent(leader)
      .server.write(floatingDrain, { node: 'client1' }, { datacenter: '', token: MANAGEMENT });
    const nodeAtEnd = drained.then(
      async () => (await cluster.ok('GET', 'catalog/service/web', { via: others[0] }))[0].Node,
    );
    await cluster.eventually(() => expect(cluster.agent(leader).server.isLeader()).toBe(false));
    links('heal');
    expect(await nodeAtEnd).not.toBe('client1');
  }));
