/** Patches of a floating and an agent-local instance. */

import { describe, expect, test } from 'vitest';
import { SecuredCluster } from './cluster.ts';
import { createTeams, createToken, deleteToken } from './teams.ts';

const WEB = {
  ID: 'w1',
  Name: 'a-web',
  Address: '192.0.2.1',
  Port: 80,
  Tags: ['x', 'y'],
  Meta: { a: '1', b: '2' },
  Weights: { Passing: 5, Warning: 3 },
  Check: { CheckID: 'beat', TTL: '24h', Status: 'passing' },
};

async function fixtureOf(cluster: SecuredCluster, registerAt: string, more = {}) {
  const tokens = await createTeams(cluster);
  const token = tokens.a.SecretID;
  await cluster.ok('PUT', 'agent/service/register', { via: registerAt, token, body: { ...WEB, ...more } });
  return {
    tokens,
    entry: async () => (await cluster.ok('GET', 'health/service/a-web'))[0],
    patch: (body, path = 'w1', call = {}) =>
      cluster.call('PATCH', `agent/service/${path}`, { via: 'gateway', token, body, ...call }),
  };
}

describe.each(['gateway', 'client1'])('registered at %s', (registerAt) => {
  test('a patch changes only what it names, also beside concurrent ones', () =>
    SecuredCluster.run(async (cluster) => {
      const { entry, patch, tokens } = await fixtureOf(cluster, registerAt);
      const { ID } = await cluster.ok('PUT', 'session/create', {
        via: registerAt,
        body: { ServiceChecks: [{ ID: 'beat' }] },
      });
      await cluster.ok('PUT', `kv/lock?acquire=${ID}`);
      await cluster.ok('PUT', 'agent/service/maintenance/w1?enable=true', { via: registerAt });
      const before = await entry();

      const keys = Array.from({ length: 30 }, (_, n) => `k${n}`);
      const responses = await Promise.all(
        keys.map((key, n) =>
          patch({ meta: { [key]: '' } }, `w1?add-tag=${key}`, n % 2 ? {} : { via: 'client1' }),
        ),
      );
      expect(responses.filter(({ status }) => status !== 200)).toEqual([]);
      await patch({ Address: '2001:db8::1', Meta: { a: null }, Weights: { Warning: 0 } });
      await patch(undefined, 'w1?remove-tag=x&add-tag=y');
      const { Node, Service, Checks } = await entry();
      expect(Service.Tags.toSorted()).toEqual([...keys, 'y'].sort());
      expect(Object.keys(Service.Meta)).toEqual([...keys, 'b'].sort());
      expect(Service).toMatchObject({
        Address: '2001:db8::1',
        Port: 80,
        Weights: { Passing: 5, Warning: 0 },
      });
      expect(Object.keys(Service.TaggedAddresses)).toEqual(['lan_ipv6', 'wan_ipv6']);
      expect(Node).toEqual(before.Node);
      expect(Checks).toMatchObject(before.Checks.map(({ CheckID, Status }) => ({ CheckID, Status })));
      expect(await cluster.ok('GET', 'kv/lock')).toMatchObject([{ Session: ID }]);

      const invalid = [
        { Name: 'a-db' },
        { Port: 70_000 },
        { Weights: { Passing: 0 } },
        { Meta: { 'a b': '' } },
        [],
        undefined,
      ];
      for (const body of invalid) expect(await patch(body)).toMatchObject({ status: 400 });
      expect(await patch({ Port: 1 }, 'w1?cas=1')).toMatchObject({ status: 400 });
      expect(await patch({ Port: 1 }, 'w2')).toMatchObject({ status: 404 });
      for (const via of ['gateway', 'client1', 'client2'].slice(0, registerAt === 'gateway' ? 3 : 2))
        expect(await patch({ Port: 1 }, 'w1', { via, token: tokens.b.SecretID })).toMatchObject({
          status: 403,
        });
      expect((await entry()).Service).toEqual(Service);

      await patch({ Tags: null, Meta: null, Weights: null });
      const reset = await cluster.ok('GET', 'agent/service/w1', { via: 'gateway' });
      expect([reset.Tags, reset.Meta, reset.Weights]).toEqual([[], {}, { Passing: 1, Warning: 1 }]);
    }));

  test("a patch keeps overridden tags, the TTL's deadline and the instance's token", () =>
    SecuredCluster.run(async (cluster) => {
      const more = { EnableTagOverride: true, Check: { ...WEB.Check, TTL: '20s' } };
      const { entry, patch } = await fixtureOf(cluster, registerAt, more);
      const editor = await createToken(cluster, 'a');
      await cluster.sleep(15_000);
      const { Node, Service } = await entry();
      const body = { Node: Node.Node, SkipNodeUpdate: true, Service: { ...Service, Tags: ['primary'] } };
      await cluster.ok('PUT', 'catalog/register', { body });
      await patch({ Port: 81 }, 'w1', { token: editor.SecretID });
      await deleteToken(cluster, editor);
      await cluster.sleep(10_000);
      expect((await entry()).Service).toMatchObject({ Port: 81, Tags: ['primary'] });
      expect(await cluster.resolve('a-web')).toEqual([]);
      await cluster.ok('PUT', 'catalog/register', { body });
      cluster.agent(Node.Node).local.serverJoined();
      await cluster.eventually(async () => expect((await entry()).Service.Port).toBe(81));
    }));
});

test('a floating instance can be patched after a restore, and while its agent is down', () =>
  SecuredCluster.run(async (cluster) => {
    const Ports = [
      { Name: 'a', Port: 80, Default: true },
      { Name: 'b', Port: 90 },
    ];
    const { entry, patch } = await fixtureOf(cluster, 'gateway', { Ports });
    await patch({ Port: 81 });
    await cluster.restore(await cluster.save());
    cluster.kill((await entry()).Node.Node);
    expect(await patch({ Tags: ['z'] })).toMatchObject({ status: 200 });
    await cluster.eventually(async () =>
      expect(await cluster.ok('GET', 'agent/service/w1', { via: 'gateway' })).toMatchObject({
        Tags: ['z'],
        Ports: [{ Port: 81 }, { Port: 90 }],
      }),
    );
  }));

test.each(['gateway', 'client1'])('a patch at %s refuses the fields that a sidecar copies', (registerAt) =>
  SecuredCluster.run(async (cluster) => {
    const Connect = { SidecarService: { Check: { TTL: '1h' } } };
    const { patch } = await fixtureOf(cluster, registerAt, { Connect });
    for (const body of [{ Port: 81 }, { Tags: [] }, { Meta: null }])
      expect(await patch(body)).toMatchObject({ status: 400 });
    expect(await patch({ Port: 80, Weights: { Passing: 2 } })).toMatchObject({ status: 200 });
    expect(await patch({ Tags: [] }, 'w1-sidecar-proxy')).toMatchObject({ status: 200 });
  }),
);

test.each(['gateway', 'client1'])("a repeated registration at %s keeps a sidecar's maintenance mode", (via) =>
  SecuredCluster.run(async (cluster) => {
    const body = { ...WEB, Connect: { SidecarService: { Check: { TTL: '1h', Status: 'passing' } } } };
    await cluster.ok('PUT', 'agent/service/register', { via, body });
    await cluster.ok('PUT', 'agent/service/maintenance/w1-sidecar-proxy?enable=true', { via });
    await cluster.ok('PUT', 'agent/service/register', { via, body });
    expect(await cluster.ok('GET', 'health/state/critical')).toMatchObject([
      { CheckID: '_service_maintenance:w1-sidecar-proxy' },
    ]);
  }),
);
