import { expect, test } from 'vitest';
import { SecuredCluster } from '../secured/cluster.ts';
import { ACTORS, createObjects, createToken, discover, nodeId, queryId, TTL_CHECK } from './teams.ts';

type Send = (request: string, body?: unknown, via?: string) => Promise<string>;

const OK = /^200 /;
const DENIED = /^40[39] .*Permission denied/;
const REGISTER = 'PUT agent/service/register';
const ROUTES = ['client1', 'server1', 'gateway'];

/** Runs a scenario with one token beside both teams' objects. The lookups of `db` must not change. */
function as(actor: { rules: string }, scenario: (send: Send, cluster: SecuredCluster) => Promise<void>) {
  return () =>
    SecuredCluster.run(
      async (cluster) => {
        const token = await createToken(cluster, 'actor', actor.rules);
        for (const team of ['db', 'web'] as const) await createObjects(cluster, team);
        await cluster.sleep(5000);
        const before = await discover(cluster);
        await scenario(async (request, body, via) => {
          const [method, path] = request.split(' ');
          const { status, text } = await cluster.call(method, path, { body, token, via });
          return `${status} ${text}`;
        }, cluster);
        await cluster.sleep(1000);
        expect(await discover(cluster)).toEqual(before);
      },
      undefined,
      { agentSettings: { undoWindowMs: 3_600_000 } },
    );
}

test(
  "a team renames its own node, but cannot take another's ID (CVE-2026-87090)",
  as(ACTORS['a team'], async (send) => {
    for (const [ID, outcome] of [
      [nodeId('db').toUpperCase(), /^40[39] .*another node has this ID/],
      [nodeId('web'), OK],
    ]) {
      const Node = { ID, Node: 'web-2', Address: '10.1.0.2' };
      expect(await send('PUT catalog/register', Node)).toMatch(outcome);
      expect(await send('PUT txn', [{ Node: { Verb: 'set', Node: { ...Node, Node: 'web-3' } } }])).toMatch(
        outcome,
      );
    }
  }),
);

test(
  'sidecars, proxies and reserved IDs need write access to what they stand for',
  as(ACTORS['a team'], async (send) => {
    const web = { Name: 'web', ID: 'web-2', Address: '10.1.0.2', Port: 1 };
    for (const [name, outcome] of [
      ['db', DENIED],
      ['web', OK],
    ]) {
      const proxy = { Kind: 'connect-proxy', Port: 1, Proxy: { DestinationServiceName: name } };
      for (const via of ROUTES) {
        expect(await send(REGISTER, { ...web, ...proxy, ID: `proxy-${via}` }, via)).toMatch(outcome);
        for (const SidecarService of [{ Name: name }, { Proxy: proxy.Proxy }])
          expect(await send(REGISTER, { ...web, ID: via, Connect: { SidecarService } }, via)).toMatch(
            outcome,
          );
      }
      const entry = { Node: 'db-node', Service: { Service: 'web', ...proxy } };
      expect(await send('PUT catalog/register', { ...entry, SkipNodeUpdate: true })).toMatch(outcome);
      expect(await send('PUT txn', [{ Service: { Verb: 'set', ...entry } }])).toMatch(outcome);
    }
    for (const CheckID of ['SERFhealth', '_node_maintenance', '_service_maintenance:db']) {
      for (const via of ROUTES)
        expect(await send(REGISTER, { ...web, Check: { CheckID, ...TTL_CHECK } }, via)).toMatch(DENIED);
      const Check = { Name: CheckID, ServiceID: 'web' };
      expect(await send('PUT agent/check/register', { ...Check, ...TTL_CHECK }, 'client1')).toMatch(DENIED);
      expect(await send('PUT catalog/register', { Node: 'db-node', SkipNodeUpdate: true, Check })).toMatch(
        DENIED,
      );
    }
    expect(await send(REGISTER, { ...web, ID: 'consul' }, 'server1')).toMatch(DENIED);
    expect(await send('PUT agent/service/maintenance/web?enable=true', undefined, 'client1')).toMatch(OK);
    expect(await send('PUT agent/service/maintenance/web-floating?enable=true')).toMatch(OK);
    expect((await send('GET health/checks/web')).match(/_service_maintenance:/g)).toHaveLength(2);
  }),
);

test(
  "a sidecar's own token authorizes it",
  as({ rules: 'service "web" { policy = "write" }' }, async (send, cluster) => {
    const Token = await createToken(cluster, 'proxy', 'service_prefix "web" { policy = "write" }');
    const register = (SidecarService) =>
      send(REGISTER, { Name: 'web', ID: 'web-2', Port: 1, Connect: { SidecarService } }, 'client1');
    expect(await register({})).toMatch(DENIED);
    expect(await register({ Token, Name: 'db' })).toMatch(DENIED);
    expect(await register({ Token })).toMatch(OK);
    expect(await cluster.ok('GET', 'catalog/service/web-sidecar-proxy')).toContainEqual(
      expect.objectContaining({ ServiceID: 'web-2-sidecar-proxy' }),
    );
  }),
);

test('maintenance mode replaces a check that another instance has under its ID', () =>
  SecuredCluster.run(async (cluster) => {
    const put = (path: string, body?: unknown) =>
      cluster.ok('PUT', `agent/${path}`, { body, via: 'client1' });
    const Checks = ['_node_maintenance', '_service_maintenance:db'].map((CheckID) => ({
      CheckID,
      ...TTL_CHECK,
    }));
    await put('service/register', { Name: 'db' });
    await put('service/register', { Name: 'web', Checks });
    await put('service/maintenance/db?enable=true');
    await put('maintenance?enable=true');
    expect(await cluster.ok('GET', 'health/state/critical')).toMatchObject([
      { ServiceID: '' },
      { ServiceID: 'db' },
    ]);
  }));

test(
  "a team restores its own query, but cannot take the ID or name of another's",
  as(ACTORS['a team'], async (send, cluster) => {
    const Service = { Service: 'web' };
    const create = (ID: string) => send('POST query?keep-id', { ID, Name: 'web-2', Service });
    const [{ Name }] = (await cluster.ok('GET', 'query')).filter((query) => query.Name.startsWith('dbdb'));
    for (const ID of [queryId('db').toUpperCase(), Name]) expect(await create(ID)).toMatch(/already in use/);
    const { ID } = await cluster.ok('POST', 'query', { body: { Name: 'db-2', Service } });
    for (const id of [ID, queryId('web')]) await cluster.ok('DELETE', `query/${id}`);
    expect(await create(ID)).toMatch(DENIED);
    const [{ ID: Session }] = await cluster.ok('GET', 'session/list');
    const body = { ID: nodeId('db'), Session, Service };
    expect(await cluster.call('POST', 'query?keep-id', { body, token: '' })).toMatchObject({ status: 403 });
    expect(await create(queryId('web'))).toMatch(OK);
  }),
);

test(
  'another letter case evades no exception',
  as(ACTORS['everything with exceptions'], async (send) => {
    expect(await send('PUT catalog/deregister', { Node: 'DB-NODE' })).toMatch(DENIED);
    for (const method of ['GET', 'DELETE'])
      expect(await send(`${method} config/service-intentions/DB`)).toMatch(DENIED);
    expect(await send('PUT config', { Kind: 'service-resolver', Name: 'DB' })).toMatch(DENIED);
    for (const via of ROUTES) {
      expect(await send(REGISTER, { Name: 'DB', ID: via }, via)).toMatch(/^403 .* on "db"/);
      expect(await send(REGISTER, { Name: 'Shop', ID: via }, via)).toMatch(OK);
    }
  }),
);

test(
  'a rule with capitals grants that spelling',
  as(
    { rules: 'service_prefix "" { policy = "deny" } service_prefix "Shop" { policy = "write" }' },
    async (send) => {
      expect(await send(REGISTER, { Name: 'Shop' })).toMatch(OK);
    },
  ),
);

test.each([
  ['client1', 'web'],
  ['gateway', 'web-floating'],
])(
  "at %s, a service's own permission suffices for its maintenance mode and removal, despite a sidecar",
  (via, id) =>
    as({ rules: 'service "web" { policy = "write" }' }, async (send) => {
      const put = (path) => send(`PUT agent/${path}`, undefined, via);
      const sidecar = `${id}-sidecar-proxy`;
      for (const path of [
        `service/maintenance/${sidecar}?enable=true`,
        `check/deregister/service:${sidecar}`,
        `service/deregister/${sidecar}`,
      ])
        expect(await put(path), path).toMatch(/^40[34] /);
      for (const path of [
        `maintenance/${id}?enable=true`,
        `maintenance/${id}?enable=false`,
        `deregister/${id}`,
      ])
        expect(await put(`service/${path}`), path).toMatch(OK);
    })(),
);

test(
  "a floating alias check shows the status of another agent's own service, but not its output",
  as(ACTORS['a team'], async (send, cluster) => {
    const via = 'server1';
    await cluster.ok('PUT', 'agent/service/register', {
      via,
      body: { Name: 'other', Check: { ...TTL_CHECK, Name: 'private' } },
    });
    await cluster.ok('PUT', 'agent/check/warn/service:other?note=private', { via });
    expect(
      await send(REGISTER, { Name: 'web', ID: 'web-2', Check: { AliasService: 'other' } }, 'gateway'),
    ).toMatch(OK);
    await cluster.sleep(5000);
    const checks = await cluster.ok('GET', 'health/checks/web');
    expect(checks.find(({ ServiceID }) => ServiceID === 'web-2')).toMatchObject({
      Status: 'warning',
      Output: expect.not.stringContaining('private'),
    });
  }),
);
