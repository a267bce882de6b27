/**
 * Authorization and node identity on a simulated default-deny cluster: generated histories, then specific cases.
 *
 * @module-tag long
 */

import { describe, expect, test } from 'vitest';
import { registerRequest } from '../../../node/agent/anti-entropy/messages.ts';
import { catalogRegister, floatingGet } from '../../../node/rpc/endpoints.ts';
import type { HealthCheck, HealthEntry } from '../../../shared/model/catalog.ts';
import { agentToken, type Call, CLIENTS, NODES, SERVERS, SecuredCluster } from './cluster.ts';
import { checkHistories } from './history.ts';
import { createTeams, createToken, deleteToken } from './teams.ts';

const FLOATING = ['X-Proconsul-Floating', '1'];
const TTL = { TTL: '24h', Status: 'passing' };
const PAY = { ID: 'p1', Name: 'a-pay', Address: '192.0.2.1', Check: TTL };

async function fixtureOf(cluster: SecuredCluster) {
  const tokens = await createTeams(cluster);
  const put = async (path: string, call?: Call) => (await cluster.call('PUT', path, call)).status;
  const register = (body: object, call?: Call) => put('agent/service/register', { ...call, body });
  const [a, b] = [{ token: tokens.a.SecretID }, { token: tokens.b.SecretID }];
  return {
    cluster,
    a,
    b,
    put,
    register,
    revokeA: () => deleteToken(cluster, tokens.a),
    /** Registers team A's floating service on client1. */
    place: async (body: object = PAY) =>
      expect(await register(body, { ...a, via: 'client1', headers: FLOATING })).toBe(200),
    /** Waits until the service has exactly these instances, each as its node and health. */
    expectInstances: (expected: readonly string[], limitMs?: number) =>
      cluster.eventually(async () => {
        const entries = await cluster.ok<HealthEntry[]>('GET', 'health/service/a-pay');
        const health = ({ Checks }: HealthEntry) =>
          Checks.every(({ Status }) => Status === 'passing') ? 'passing' : 'critical';
        expect(entries.map((entry) => `${entry.Node.Node} ${health(entry)}`)).toEqual(expected);
      }, limitMs),
  };
}

function scenario(
  title: string,
  run: (fixture: Awaited<ReturnType<typeof fixtureOf>>) => Promise<void>,
): void {
  test(title, () => SecuredCluster.run(async (cluster) => run(await fixtureOf(cluster))));
}

test('generated histories match the model', () =>
  checkHistories({ seed: 1, numRuns: 3, endOnFailure: true }));

describe('a gateway that does not know an ID', () => {
  // One of the two agents is the one that the gateway would choose.
  for (const via of CLIENTS)
    for (const [kind, headers] of Object.entries({ 'agent-local': [], floating: FLOATING }))
      scenario(`updates the ${kind} service on ${via} where it is`, async ({ a, cluster, register }) => {
        expect(await register(PAY, { ...a, via, headers })).toBe(200);
        expect(await register({ ...PAY, Port: 81 }, a)).toBe(200);
        expect(await cluster.ok('GET', 'catalog/service/a-pay')).toMatchObject([
          { Node: via, ServicePort: 81 },
        ]);
      });
});

describe("another team's service", () => {
  scenario(
    'cannot be replaced at any agent, in any spelling, or during failover',
    async ({ b, cluster, expectInstances, place, register }) => {
      await place();
      for (const ID of ['p1', 'P1']) {
        for (const via of ['gateway', ...CLIENTS])
          expect(await register({ ID, Name: 'b-x' }, { ...b, via, headers: FLOATING })).toBe(403);
        expect(await register({ ID, Name: 'b-x' }, { ...b, via: 'client1' })).toBe(403);
      }
      cluster.kill('client1');
      expect(await register({ ID: 'p1', Name: 'b-x' }, b)).toBe(403);
      await expectInstances(['client2 passing']);
      expect(await register({ ID: 'p1', Name: 'b-x' }, b)).toBe(403);
    },
  );

  scenario('keeps its check ID', async ({ b, expectInstances, place, put, register }) => {
    await place();
    const body = { Name: 'b-x', Check: { ...TTL, CheckID: 'service:p1' } };
    expect(await register(body, { ...b, via: 'client2', headers: FLOATING })).toBe(403);
    expect(await register(body, { ...b, via: 'client1' })).toBe(403);
    expect(await register({ Name: 'b-x' }, { ...b, via: 'client1' })).toBe(200);
    const check = { ...TTL, ID: 'Service:P1', Name: 'c', ServiceID: 'b-x' };
    expect(await put('agent/check/register', { ...b, body: check })).toBe(403);
    const Check = { Node: 'client1', CheckID: 'service:p1', ServiceID: 'b-x' };
    expect(
      await put('catalog/register', { ...b, body: { Node: 'client1', SkipNodeUpdate: true, Check } }),
    ).toBe(403);
    expect(await put('txn', { ...b, body: [{ Check: { Verb: 'delete', Check } }] })).toBe(409);
    await expectInstances(['client1 passing']);
  });

  scenario(
    'is declined by an agent with an unsynced service of its ID',
    async ({ a, b, cluster, expectInstances, place, put, register }) => {
      await place();
      expect(await register({ ID: 'p1', Name: 'b-x', Token: 'invalid' }, { ...b, via: 'client2' })).toBe(200);
      cluster.kill('client1');
      await expectInstances(['server1 passing']);
      await cluster.sleep(1000);
      expect(await put('agent/check/fail/service:p1', a)).toBe(200);
      await expectInstances(['server1 critical']);
    },
  );

  scenario(
    'may share its ID with an agent-local service elsewhere',
    async ({ a, b, expectInstances, place, put, register }) => {
      await place();
      expect(await register({ ...PAY, Name: 'b-x' }, { ...b, via: 'client2' })).toBe(200);
      for (const team of [b, a, b]) expect(await put('agent/check/pass/service:p1', team)).toBe(200);
      expect(await put('agent/service/deregister/p1', b)).toBe(200);
      await expectInstances(['client1 passing']);
    },
  );

  scenario(
    'reveals no name to node:read, and denies check deregistration',
    async ({ a, b, cluster, put, register }) => {
      expect(await register({ ...PAY, Name: 'b-secret' }, b)).toBe(200);
      for (const path of ['service/p1', 'check/service:p1'])
        expect(await cluster.ok('GET', `internal/proconsul/holders/${path}`, a)).toMatchObject({
          Services: [''],
        });
      expect(await put('agent/check/deregister/service:p1', a)).toBe(403);
    },
  );
});

describe("the caller's token", () => {
  scenario(
    'puts services and nodes into maintenance',
    async ({ a, expectInstances, put, register, revokeA }) => {
      expect(await register(PAY, { ...a, via: 'client1' })).toBe(200);
      await revokeA();
      for (const path of ['agent/service/maintenance/p1', 'agent/maintenance'])
        for (const via of path === 'agent/maintenance' ? ['client1'] : ['client1', 'gateway'])
          for (const enable of [true, false]) {
            expect(await put(`${path}?enable=${enable}`, { via })).toBe(200);
            await expectInstances([enable ? 'client1 critical' : 'client1 passing'], 0);
          }
    },
  );

  scenario(
    'manages a floating service whose registering token is gone',
    async ({ expectInstances, place, put, revokeA }) => {
      await place();
      await revokeA();
      expect(await put('agent/check/fail/service:p1')).toBe(200);
      await expectInstances(['client1 critical']);
      expect(await put('agent/check/deregister/service:p1')).toBe(200);
      await expectInstances(['client1 passing']);
      expect(await put('agent/service/maintenance/p1?enable=true')).toBe(200);
      await expectInstances(['client1 critical']);
      expect(await put('agent/service/deregister/p1')).toBe(200);
      await expectInstances([]);
      for (const call of [{}, { token: '' }])
        expect(await put('agent/service/deregister/p1', call)).toBe(404);
    },
  );

  scenario(
    'deregisters a service whose agent has just died',
    async ({ a, cluster, expectInstances, place, put }) => {
      await place();
      cluster.kill('client1');
      expect(await put('agent/service/deregister/p1', a)).toBe(200);
      await cluster.sleep(5000);
      await expectInstances([], 0);
    },
  );
});

describe('the assigned agent', () => {
  scenario(
    'is the only agent that may restate a placement, and only unchanged',
    async ({ cluster, place }) => {
      await place();
      const { server } = cluster.agent('server1');
      const as = (node: string) =>
        ({ datacenter: '', token: agentToken(node), consistency: 'default' }) as const;
      const [{ generation, parts }] = (
        await server.read(floatingGet, { node: 'client1', ids: ['p1'] }, as('client1'))
      ).value;
      const [{ service, checks }] = parts;
      const node = {
        nodeName: 'client1',
        nodeId: '',
        nodeAddress: '',
        taggedAddresses: {},
        nodeMeta: {},
        datacenter: 'dc1',
      };
      const send = (
        sender: string,
        { Address = service.Address, CheckID = 'service:p1', Generation = generation },
      ) => {
        const request = registerRequest(
          node,
          { ...service, Address },
          [{ ...checks[0].check, CheckID }],
          false,
          { ServiceID: 'p1', Generation },
        );
        return server.write(catalogRegister, request, as(sender));
      };
      expect(await send('client1', {})).toBe(true);
      await expect(send('client2', {})).rejects.toThrow('Permission denied');
      await expect(send('client1', { Address: '192.0.2.9' })).rejects.toThrow('Permission denied');
      await expect(send('client1', { CheckID: 'extra' })).rejects.toThrow('Permission denied');
      await expect(send('client1', { Generation: generation - 1 })).rejects.toThrow('not placed');
    },
  );

  scenario(
    'reports and removes a dead service after its token is gone',
    async ({ cluster, expectInstances, place, revokeA }) => {
      await place({ ...PAY, Check: { ...TTL, TTL: '10s', DeregisterCriticalServiceAfter: '1m' } });
      await revokeA();
      cluster.kill('client1');
      await expectInstances(['client2 critical']);
      await expectInstances([], 100_000);
    },
  );

  scenario('says why it cannot run a check', async ({ cluster, expectInstances, place }) => {
    await place({
      ...PAY,
      Address: '192.0.2.1',
      Check: { Args: ['true', '192.0.2.1'], Interval: '1000000h', Status: 'passing' },
    });
    cluster.kill('client1');
    await expectInstances(['client2 critical']);
    const [check] = await cluster.ok<HealthCheck[]>('GET', 'health/checks/a-pay');
    expect(check?.Output).toMatch(/^Check cannot run on node client2: .*enable_script_checks/);
  });

  scenario(
    'repairs the catalog entry, but may not redefine the service',
    async ({ cluster, expectInstances, place, put, register, revokeA }) => {
      await place();
      await revokeA();
      expect(await register(PAY, { token: agentToken('client1') })).toBe(403);
      expect(await put('catalog/deregister', { body: { Node: 'client1' } })).toBe(200);
      await cluster.changeLeader();
      await expectInstances(['client1 passing']);
    },
  );
});

scenario(
  'only its team or an operator destroys a gateway session, also after a restore',
  async ({ a, b, cluster, put, revokeA }) => {
    const create = async () => (await cluster.ok<{ ID: string }>('PUT', 'session/create', a)).ID;
    const [first, second] = [await create(), await create()];
    await cluster.restore(await cluster.save());
    await revokeA();
    expect((await cluster.call('GET', 'session/list')).text).not.toContain('owner');
    expect(await put(`session/destroy/${first}`, b)).toBe(403);
    expect(await put(`session/destroy/${first}`, { token: (await createToken(cluster, 'a')).SecretID })).toBe(
      200,
    );
    expect(await put(`session/destroy/${second}`)).toBe(200);
    expect(await cluster.ok('GET', 'session/list')).toEqual([]);
  },
);

scenario(
  'the gateway lists and removes only the Nomad services registered through it',
  async ({ cluster, put, register }) => {
    const task = (name: string) => ({
      ...PAY,
      ID: `_nomad-task-${name}`,
      Check: { ...TTL, CheckID: `_nomad-check-${name}` },
    });
    expect(await register(task('local'), { via: 'client1' })).toBe(200);
    expect(await register(task('floating'))).toBe(200);
    for (const [kind, prefix] of [
      ['check', '_nomad-check'],
      ['service', '_nomad-task'],
    ]) {
      expect(Object.keys(await cluster.ok('GET', `agent/${kind}s`))).toEqual([`${prefix}-floating`]);
      const path = `agent/${kind}/deregister/${prefix}`;
      expect(await put(`${path}-floating`)).toBe(200);
      expect(await put(`${path}-local`)).toBe(404);
      expect(await put(`${path}-local`, { via: 'client1', headers: FLOATING })).toBe(404);
      expect(await put(`${path}-local`, { headers: ['X-Proconsul-Node', 'client1'] })).toBe(200);
    }
  },
);

describe('after a restore', () => {
  scenario('into empty agents, every one accepts registrations at once', async ({ a, cluster, register }) => {
    const archive = await cluster.save();
    for (const node of NODES) cluster.kill(node);
    await cluster.replace(...NODES);
    await cluster.restore(archive);
    await cluster.sleep(300);
    for (const via of NODES) expect(await register(PAY, { ...a, via, headers: FLOATING })).toBe(200);
  });

  scenario(
    "an agent replaces the restored entry of an ID's former owner",
    async ({ a, b, cluster, expectInstances, put, register }) => {
      expect(await register({ ...PAY, Name: 'b-x' }, { ...b, via: 'client1' })).toBe(200);
      const archive = await cluster.save();
      expect(await put('agent/service/deregister/p1', b)).toBe(200);
      expect(await register(PAY, { ...a, via: 'client1' })).toBe(200);
      await cluster.restore(archive);
      await expectInstances(['client1 passing']);
    },
  );
});

describe('a follower', () => {
  const statuses = (cluster: SecuredCluster, token: string) =>
    Promise.all(
      SERVERS.flatMap((via) =>
        ['agent/services', 'catalog/services?stale'].map(
          async (path) => (await cluster.call('GET', path, { via, token })).status,
        ),
      ),
    );

  scenario('accepts a token as soon as its creation has returned', async ({ cluster }) => {
    for (let round = 0; round < 30; round++) {
      const via = SERVERS[round % SERVERS.length];
      const { SecretID } = await cluster.ok('PUT', 'acl/token', { via, body: {} });
      expect(new Set(await statuses(cluster, SecretID))).toEqual(new Set([200]));
    }
  });

  scenario('refuses a deleted token when it cannot reach the leader', async ({ a, cluster, revokeA }) => {
    await revokeA();
    await cluster.sleep(1000);
    const leader = SERVERS.find((name) => cluster.agent(name).server?.isLeader());
    const [via, other] = SERVERS.filter((name) => name !== leader);
    for (const name of [leader, other]) cluster.kill(name);
    const startMs = cluster.nowMs;
    expect((await cluster.call('GET', 'agent/services', { ...a, via })).text).toBe('ACL not found');
    expect(cluster.nowMs - startMs).toBeLessThan(1000);
  });
});
