/**
 * Maintenance that ends by itself, on a cluster with default-deny ACLs.
 *
 * @module-tag long
 */

import { describe, expect, test } from 'vitest';
import { maintenanceCheck } from '../../../node/definitions/maintenance.ts';
import { encodeCommand } from '../../../node/server/commands/commands.ts';
import { endFields } from '../../../shared/model/timed-maintenance.ts';
import { CLIENTS, SERVERS, SecuredCluster } from './cluster.ts';
import { createTeams, deleteToken } from './teams.ts';

const SERVICE = 'agent/service/maintenance/a-web';

const register = (cluster, via, Status = 'passing') =>
  cluster.ok('PUT', 'agent/service/register', {
    via,
    body: { Name: 'a-web', Address: '192.0.2.1', Port: 80, Check: { CheckID: 'c', TTL: '24h', Status } },
  });
const checksOf = async (cluster) => (await cluster.ok('GET', 'health/service/a-web'))[0].Checks;
const maintenanceOf = async (cluster) => (await checksOf(cluster)).find(({ Type }) => Type === 'maintenance');
async function endMsOf(cluster) {
  const { MaintenanceEnd, Output } = await maintenanceOf(cluster);
  expect(Output).toBe(`Maintenance ends at ${MaintenanceEnd}`);
  return Date.parse(MaintenanceEnd);
}
const warningOf = ({ headers }) => JSON.stringify(headers).match(/already in maintenance/)?.[0];

/** Asserts that maintenance lasts until this time, and no more than a few seconds longer. */
async function expectEnd(cluster, endMs) {
  await cluster.sleep(endMs - cluster.clock.nowMs() - 500);
  expect(await endMsOf(cluster)).toBe(endMs);
  await cluster.sleep(3000);
  expect(await maintenanceOf(cluster)).toBeUndefined();
}

describe.each([
  { kind: 'a floating service', home: 'gateway', path: SERVICE, via: 'gateway' },
  { kind: "an agent's service", home: 'client1', path: SERVICE, via: 'gateway' },
  { kind: 'a node', home: 'client1', path: 'agent/maintenance', via: 'client1' },
])('$kind', ({ home, path, via }) => {
  const put = (cluster, query, call = {}) => cluster.call('PUT', `${path}?${query}`, { via, ...call });

  test('loses only its maintenance check at the end, and the history says so', () =>
    SecuredCluster.run(async (cluster) => {
      await register(cluster, home, 'critical');
      const startMs = cluster.clock.nowMs();
      expect((await put(cluster, 'enable=true&for=2m&reason=disk')).status).toBe(200);
      const endMs = await endMsOf(cluster);
      expect(endMs - startMs).toBeGreaterThanOrEqual(120_000);
      expect(endMs - startMs).toBeLessThan(122_000);
      const end = new Date(endMs).toISOString().replace('.000', '');
      const [instance] = await cluster.ok('GET', 'internal/proconsul/definitions');
      expect(instance.MaintenanceEnd ?? instance.NodeMaintenanceEnd).toBe(end);
      expect((await checksOf(cluster)).flatMap((check) => check.MaintenanceEnd ?? [])).toEqual([end]);
      await expectEnd(cluster, endMs);
      expect(await checksOf(cluster)).toContainEqual(
        expect.objectContaining({ CheckID: 'c', Status: 'critical' }),
      );
      const history = await cluster.ok('GET', 'history');
      expect(
        history.filter(({ CheckID }) => CheckID?.includes('_maintenance')).map(({ Detail }) => Detail),
      ).toEqual([`Reached its end, ${end}`, `Until ${end}: disk`]);
    }));

  test('gets the end of a later request, and none from one without `for`', () =>
    SecuredCluster.run(async (cluster) => {
      await register(cluster, home);
      await put(cluster, 'enable=true&for=1m&reason=deploy');
      await put(cluster, 'enable=true&for=5m');
      await cluster.sleep(180_000);
      expect(await maintenanceOf(cluster)).toMatchObject({ Notes: 'deploy' });
      await put(cluster, 'enable=true&for=30s');
      await expectEnd(cluster, await endMsOf(cluster));

      await put(cluster, 'enable=true&for=1m&reason=deploy');
      expect(warningOf(await put(cluster, 'enable=true&reason=operator'))).toBeUndefined();
      const refused = await put(cluster, 'enable=true&for=10s&reason=deploy');
      expect([refused.status, warningOf(refused)]).toEqual([200, 'already in maintenance']);
      await cluster.sleep(180_000);
      expect(await maintenanceOf(cluster)).toMatchObject({ Notes: 'operator', Output: '' });
      expect(await maintenanceOf(cluster)).not.toHaveProperty('MaintenanceEnd');
    }));

  test('keeps its end through a registration, a move, an election and a restore', () =>
    SecuredCluster.run(async (cluster) => {
      await register(cluster, home);
      await put(cluster, 'enable=true&for=1m');
      const archive = await cluster.save();
      await put(cluster, 'enable=true&for=10m');
      const endMs = await endMsOf(cluster);
      if (home !== 'gateway') await cluster.restore(archive);
      else await cluster.restore(await cluster.save());
      await register(cluster, home);
      await cluster.sleep(150_000);
      if (home === 'gateway') {
        const { Node } = await maintenanceOf(cluster);
        cluster.kill(Node);
        await cluster.sleep(30_000);
        expect((await maintenanceOf(cluster)).Node).not.toBe(Node);
      }
      await cluster.changeLeader();
      await expectEnd(cluster, endMs);
    }));

  test('keeps its end when the caller repeats a request with the same idempotency key', () =>
    SecuredCluster.run(async (cluster) => {
      await register(cluster, home);
      const { ID } = await cluster.ok('PUT', 'internal/proconsul/write-session');
      const send = (sequence) =>
        put(cluster, 'enable=true&for=1m', { headers: ['X-Proconsul-Request-Id', `${ID}.${sequence}.1`] });
      await send(1);
      const firstEndMs = await endMsOf(cluster);
      await cluster.sleep(10_000);
      await send(2);
      const endMs = await endMsOf(cluster);
      expect(endMs).toBeGreaterThan(firstEndMs);
      await cluster.sleep(10_000);
      for (const sequence of [2, 1]) expect((await send(sequence)).status).toBe(200);
      await expectEnd(cluster, endMs);
      expect((await send(2)).status).toBe(200);
      expect(JSON.stringify(await cluster.ok('GET', 'agent/checks'))).not.toContain('_maintenance');
    }));

  test('refuses a bad duration, and stays as it was', () =>
    SecuredCluster.run(async (cluster) => {
      await register(cluster, home);
      for (const query of ['for=0', 'for=0s', 'for=-1h', 'for=2', 'for=1d', 'for=', 'for'])
        expect(await put(cluster, `enable=true&${query}`), query).toMatchObject({ status: 400 });
      for (const query of ['enable=false&for=1h', 'for=1h', 'enable=temporarily'])
        expect(await put(cluster, query), query).toMatchObject({ status: 400 });
      expect(await maintenanceOf(cluster)).toBeUndefined();
    }));
});

test.each(['gateway', 'client1'])(
  "at %s, 40 ms from the servers, it ends after its caller's token is gone",
  (home) =>
    SecuredCluster.run(async (cluster) => {
      for (const server of SERVERS)
        for (const other of [...CLIENTS, 'gateway'])
          cluster.links.clog(cluster.ipOf(other), cluster.ipOf(server), 40);
      const { a, b } = await createTeams(cluster);
      await register(cluster, home);
      expect((await cluster.call('PUT', `${SERVICE}?enable=true&for=1m`, { token: b.SecretID })).status).toBe(
        403,
      );
      await cluster.ok('PUT', `${SERVICE}?enable=true&for=1m`, { token: a.SecretID });
      await deleteToken(cluster, a);
      await expectEnd(cluster, await endMsOf(cluster));
    }),
);

test("another agent cannot give an end to a floating service's maintenance that has none", () =>
  SecuredCluster.run(async (cluster) => {
    await register(cluster, 'gateway');
    await cluster.ok('PUT', `${SERVICE}?enable=true&reason=operator`);
    const { Node } = await maintenanceOf(cluster);
    const call = { via: CLIENTS.find((name) => name !== Node), headers: ['X-Proconsul-Floating', '1'] };
    expect(warningOf(await cluster.call('PUT', `${SERVICE}?enable=true&for=5s`, call))).toBeDefined();
    await cluster.sleep(60_000);
    expect(await maintenanceOf(cluster)).toMatchObject({ Notes: 'operator', Output: '' });
  }));

test('a dead agent does not postpone the end', () =>
  SecuredCluster.run(async (cluster) => {
    await register(cluster, 'gateway');
    cluster.kill((await checksOf(cluster))[0].Node);
    const startMs = cluster.clock.nowMs();
    await cluster.ok('PUT', `${SERVICE}?enable=true&for=1m`);
    expect((await endMsOf(cluster)) - startMs).toBeLessThan(62_000);
  }));

test("a deployment's request during an operator's drain does not end the node's maintenance", () =>
  SecuredCluster.run(async (cluster) => {
    await register(cluster, 'gateway');
    const via = (await checksOf(cluster))[0].Node;
    const put = (query) => cluster.ok('PUT', `agent/maintenance?enable=true${query}`, { via });
    await Promise.all([put(''), put('&for=5s')]);
    await cluster.sleep(60_000);
    expect(await cluster.ok('GET', 'agent/checks', { via })).toMatchObject({
      _node_maintenance: { Output: '' },
    });
  }));

test('a deregistration ends it, and a service that becomes its agent’s own keeps the end', () =>
  SecuredCluster.run(async (cluster) => {
    await register(cluster, 'gateway');
    await cluster.ok('PUT', `${SERVICE}?enable=true&for=1m`);
    await cluster.ok('PUT', 'agent/service/deregister/a-web');
    await register(cluster, 'gateway');
    expect(await maintenanceOf(cluster)).toBeUndefined();
    await cluster.ok('PUT', `${SERVICE}?enable=true&for=2m`);
    const endMs = await endMsOf(cluster);
    await cluster.sleep(5000);
    await register(cluster, (await maintenanceOf(cluster)).Node);
    await expectEnd(cluster, endMs);
  }));

describe.each([SERVICE, 'agent/maintenance'])("%s, when the agent's clock jumps forward,", (path) => {
  const HOUR_MS = 3_600_000;
  async function jumped(cluster, duration, byMs) {
    await register(cluster, 'client1');
    await cluster.ok('PUT', `${path}?enable=true&for=${duration}`, { via: 'client1' });
    const endMs = await endMsOf(cluster);
    cluster.agent('client1').host.jump(byMs);
    return endMs;
  }

  test.each([true, false])('lasts for its duration (corrected: %s)', (isCorrected) =>
    SecuredCluster.run(async (cluster) => {
      const endMs = await jumped(cluster, '2m', HOUR_MS);
      await cluster.sleep(30_000);
      if (isCorrected) cluster.agent('client1').host.jump(-HOUR_MS);
      await expectEnd(cluster, endMs);
    }),
  );
});

describe("a floating service's ID in another case", () => {
  async function misspelled(cluster, query) {
    await register(cluster, 'gateway');
    const { Node } = (await checksOf(cluster))[0];
    const call = { via: CLIENTS.find((name) => name !== Node), headers: ['X-Proconsul-Floating', '1'] };
    await cluster.ok('PUT', `agent/service/maintenance/A-WEB?${query}`, call);
    expect(await maintenanceOf(cluster)).toMatchObject({ CheckID: '_service_maintenance:a-web' });
  }

  test('gets maintenance that ends on time', () =>
    SecuredCluster.run(async (cluster) => {
      await misspelled(cluster, 'enable=true&for=10s');
      await expectEnd(cluster, await endMsOf(cluster));
    }));
});

test.each(['for=10s', 'enable=false'])('a check that 0.10.0 stored in another case ends with %s', (how) =>
  SecuredCluster.run(async (cluster) => {
    await register(cluster, 'gateway');
    const { Node: node } = (await checksOf(cluster))[0];
    const check = maintenanceCheck(node, { ID: 'A-WEB', Service: '', Tags: [] }, '');
    const Output = how === 'for=10s' ? endFields(cluster.clock.nowMs() + 10_000).Output : '';
    const wanted = {
      id: 'A-WEB',
      node,
      set: [{ check: { ...check, Output }, definition: null }],
      remove: [],
    };
    const { server } = SERVERS.map((name) => cluster.agent(name)).find((each) => each.server.isLeader());
    await server.raft.propose(
      encodeCommand({ type: 'floating-checks', wanted, nowMs: cluster.clock.nowMs() }),
    );
    await cluster.sleep(2000);
    expect(await maintenanceOf(cluster)).toMatchObject({ CheckID: '_service_maintenance:A-WEB' });
    if (how === 'enable=false') await cluster.ok('PUT', `${SERVICE}?enable=false`);
    await cluster.sleep(12_000);
    expect(await maintenanceOf(cluster)).toBeUndefined();
  }),
);
