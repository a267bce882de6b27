/**
 * Floating services that refer to the machine of their agent.
 *
 * @module-tag long
 */

import { expect, test } from 'vitest';
import { passing } from '../../../node/agent/checks/types.ts';
import { MANAGEMENT, NODES, SecuredCluster } from './cluster.ts';
import { createTeams } from './teams.ts';

const REGISTER = 'agent/service/register';
const Check = { TCP: 'localhost:80', Interval: '5s' };
const ELSEWHERE = '192.0.2.1';

/** A check's output is the agent that ran it. */
function run(scenario) {
  const withTeam = async (cluster) => {
    const token = (await createTeams(cluster)).a.SecretID;
    const put = async (path, body, call = {}) =>
      (await cluster.call('PUT', path, { token, body, ...call })).status;
    const register = (fields, query = '', call = {}) =>
      put(REGISTER + query, { ID: 'web', Name: 'a-web', Port: 80, ...fields }, call);
    const patch = async (body) => (await cluster.call('PATCH', 'agent/service/web', { token, body })).status;
    const reaches = (expected) =>
      cluster.eventually(
        async () => expect(await cluster.ok('GET', 'health/checks/a-web')).toMatchObject([expected]),
        90_000,
      );
    await scenario({ cluster, patch, put, reaches, register });
  };
  return SecuredCluster.run(withTeam, undefined, { probe: (node) => async () => passing(node) });
}

test('every way to describe the wrong machine is refused', () =>
  run(async ({ cluster, patch, put, register }) => {
    expect([await register({}), await register({ Address: ELSEWHERE, Check })]).toEqual([400, 400]);
    expect([
      await register({}, '?cas=0'),
      await register({ Name: undefined }, '', { token: MANAGEMENT }),
    ]).toEqual([400, 400]);
    expect(await cluster.ok('GET', 'catalog/service/a-web')).toEqual([]);
    expect(await register({ Port: 0, Check: { TTL: '1h' } })).toBe(200);
    expect([await patch({ Port: 80 }), await patch({ Port: 80, Address: ELSEWHERE })]).toEqual([400, 200]);
    expect(await patch({ Address: null })).toBe(400);
    expect(await put('agent/check/register', { Name: 'more', ServiceID: 'web', ...Check })).toBe(400);
  }));

test("a sidecar has its service's address, as in Consul 1.16, and describes no other machine", () =>
  run(async ({ cluster, register }) => {
    const withSidecar = (fields, SidecarService) =>
      register({ ...fields, Connect: { SidecarService } }, '', { token: MANAGEMENT });
    expect([
      await withSidecar({ Port: 0 }, {}),
      await withSidecar({ Address: ELSEWHERE }, { Check }),
    ]).toEqual([400, 400]);
    expect(await withSidecar({ Address: ELSEWHERE }, {})).toBe(200);
    expect(await cluster.ok('GET', 'health/connect/a-web')).toMatchObject([
      { Service: { Address: ELSEWHERE } },
    ]);
    expect(
      (await cluster.call('PATCH', 'agent/service/web', { body: { Address: '192.0.2.2' } })).status,
    ).toBe(400);
  }));

test.each(NODES)("an agent's own service on %s is updated in place", (via) =>
  run(async ({ reaches, register }) => {
    expect([await register({}, '', { via }), await register({ Check })]).toEqual([200, 200]);
    await reaches({ Output: via });
  }),
);

test.each(['client1', 'client2'])('a stored port above 65535 on %s can be registered again', (via) =>
  run(async ({ cluster, register }) => {
    const fields = { Address: ELSEWHERE, Port: 70_000 };
    const floating = { headers: ['X-Proconsul-Floating', '1'] };
    expect([
      await register(fields, '', { via, ...floating }),
      await register(fields, '?restored', { via }),
      await register(fields, '?restored', { via, ...floating }),
      await register(fields, '', { via: 'server1', ...floating }),
      await register(fields, '', { via, ...floating }),
      await register(fields, '', { via }),
    ]).toEqual([400, 400, 200, 200, 200, 200]);
    await cluster.sleep(5000);
    expect([await register(fields), await register({ ...fields, Port: 70_001 })]).toEqual([200, 400]);
    expect(await register({ ...fields, ID: 'new' })).toBe(400);
  }),
);

test("an agent's own service can be retried while that agent has left", () =>
  run(async ({ cluster, reaches, register }) => {
    expect(await register({ Check }, '', { via: 'client1' })).toBe(200);
    await reaches({ Output: 'client1' });
    await cluster.agent('client1').lan.leave();
    cluster.kill('client1');
    const instances = () => cluster.ok('GET', 'catalog/service/a-web');
    await cluster.eventually(async () => expect(await instances()).toEqual([]));
    await cluster.sleep(1000);
    for (const call of [{}, { token: MANAGEMENT }]) expect(await register({ Check }, '', call)).toBe(503);
    expect(await register({ ID: 'new' }, '', { token: MANAGEMENT })).toBe(400);
    expect(await instances()).toEqual([]);

    await cluster.restart('client1');
    await cluster.sleep(5000);
    expect(await register({ Check }, '', { via: 'client1' })).toBe(200);
    await cluster.eventually(async () => expect(await register({ Check, Tags: ['new'] })).toBe(200));
    await cluster.eventually(async () =>
      expect(await instances()).toMatchObject([{ Node: 'client1', ServiceTags: ['new'] }]),
    );
  }));

test('a service that its agent has not brought back stops deferring a refusal', () =>
  run(async ({ cluster, reaches, register }) => {
    await register({ Check }, '', { via: 'client1' });
    await reaches({ Output: 'client1' });
    await cluster.agent('client1').lan.leave();
    cluster.kill('client1');
    await cluster.sleep(400_000);
    expect(await register({})).toBe(503);
    await cluster.restart('client1');
    await cluster.sleep(5000);
    expect(await register({})).toBe(400);
  }));

test("a restored sidecar's mistake does not excuse one of its service", () =>
  run(async ({ register }) => {
    const stored = { Address: ELSEWHERE, Connect: { SidecarService: { Check } } };
    const call = { token: MANAGEMENT };
    expect([await register(stored, '?restored', call), await register(stored, '', call)]).toEqual([200, 200]);
    expect(await register({ ...stored, Check }, '', call)).toBe(400);
  }));

test('a restored service keeps running, and can be registered again and edited, but gains no other mistake', () =>
  run(async ({ patch, reaches, register }) => {
    const stored = { Address: ELSEWHERE, Check };
    expect([
      await register(stored, '?cas=0&restored'),
      await register({ ...stored, Tags: ['again'] }),
    ]).toEqual([200, 200]);
    expect([await patch({ Address: '192.0.2.2' }), await register({ Check })]).toEqual([200, 400]);
    await reaches({ Status: 'passing' });
  }));

test.each(['client1', 'server2'])(
  'a check of localhost runs only on %s, whose address the service has',
  (home) =>
    run(async ({ cluster, patch, reaches, register }) => {
      const fields = { Address: cluster.ipOf(home), Check };
      expect(await register(fields)).toBe(200);
      await reaches({ Node: home, Output: home });
      expect(await patch({ Address: ELSEWHERE })).toBe(400);
      expect(await cluster.runDoctor('gateway')).not.toContain('localhost');
      expect(JSON.stringify(await cluster.ok('GET', 'internal/proconsul/definitions'))).not.toContain(
        'IsHomeBound',
      );

      cluster.kill(home);
      const waiting = { Status: 'critical', Output: expect.stringContaining('Only the agent at') };
      await reaches(waiting);
      await cluster.restore(await cluster.save());
      expect(await register(fields)).toBe(200);
      await cluster.sleep(30_000);
      await reaches(waiting);
      await cluster.restart(home);
      await reaches({ Node: home, Output: home });
    }),
);

test('a service that an earlier gateway sends to another agent moves to its machine', () =>
  run(async ({ cluster, reaches, register }) => {
    const call = { via: 'client2', headers: ['X-Proconsul-Floating', '1'] };
    expect(await register({ Address: cluster.ipOf('client1'), Check }, '', call)).toBe(200);
    await reaches({ Node: 'client1', Output: 'client1' });
  }));

test("an update means its own host's instance, when another agent has the ID too", () =>
  run(async ({ cluster, register }) => {
    const [Address, other] = [ELSEWHERE, '192.0.2.2'];
    const withoutId = (fields) => register({ ID: undefined, ...fields });
    expect([await withoutId({ Address }), await withoutId({ Address })]).toEqual([200, 200]);
    const [{ Node }] = await cluster.ok('GET', 'catalog/service/a-web');
    await register({ ID: 'a-web', Address: other }, '', { via: NODES.find((node) => node !== Node) });
    await cluster.sleep(5000);
    expect(await withoutId({ Address, Tags: ['new'] })).toBe(200);
    expect(await cluster.ok('GET', 'catalog/service/a-web')).toHaveLength(2);
    expect(await cluster.ok('GET', 'catalog/service/a-web?tag=new')).toMatchObject([
      { ServiceAddress: Address },
    ]);
  }));

test("an absent agent's own service with a check of localhost gets no floating copy", () =>
  run(async ({ cluster, reaches, register }) => {
    const fields = { Address: cluster.ipOf('client1'), Check };
    expect(await register(fields, '', { via: 'client1' })).toBe(200);
    await reaches({ Node: 'client1' });
    cluster.kill('client1');
    await cluster.sleep(30_000);
    expect(await register(fields)).toBe(503);
    await cluster.ok('PUT', 'agent/force-leave/client1', { via: 'server1' });
    await cluster.eventually(async () => expect(await cluster.ok('GET', 'catalog/node/client1')).toBeNull());
    expect(await register(fields)).toBe(503);
    // A simulated agent returns without its services, like a reinstalled one.
    await cluster.restart('client1');
    await cluster.eventually(async () => expect(await register(fields)).toBe(200));
    await reaches({ Node: 'client1', Output: 'client1' });
  }));
