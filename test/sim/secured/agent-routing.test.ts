/** Requests through a gateway while services move, registrations race or a link is cut. */

import { expect, test } from 'vitest';
import { headerOf } from '../../../gateway/http/message.ts';
import {
  deregister,
  readInstances,
  register,
  type Send,
  setMaintenance,
} from '../../../shared/apply/registry.ts';
import { CLIENTS, SecuredCluster } from './cluster.ts';

const IDS = ['a', 'b', 'c', 'd', 'e', 'f'];
const WEB = { Name: 'web', Address: '198.51.100.1', Check: { TTL: '1h', Status: 'passing' } };

const run = (scenario: (cluster: SecuredCluster) => Promise<void>) =>
  SecuredCluster.run(scenario, undefined, {
    hasSecondGateway: true,
  });
const assignedAgent = async (cluster: SecuredCluster, id = 'web'): Promise<string> =>
  (await cluster.ok('GET', `internal/proconsul/holders/service/${id}`)).Carrier;

async function move(cluster: SecuredCluster): Promise<void> {
  const via = await assignedAgent(cluster);
  await cluster.ok('PUT', 'agent/maintenance?enable=true', { via });
  expect(await assignedAgent(cluster)).not.toBe(via);
}

function sender(cluster: SecuredCluster): Send {
  return async ({ method, path, query, headers = {}, body }) => {
    const { status, text } = await cluster.call(method, `${path.slice(4)}?${new URLSearchParams(query)}`, {
      headers: Object.entries(headers).flat(),
      body: body && JSON.parse(body),
    });
    if (status !== 200) throw Object.assign(new Error(text), { status });
    return text;
  };
}

const CLAIMS = {
  service: (Name: string) => ({ Name, Check: { CheckID: 'alive', TTL: '1h' } }),
  check: (ServiceID: string) => ({ ServiceID, Name: 'alive', TTL: '1h' }),
};

/** The ID of each service's check. */
async function checkIds(cluster) {
  const checks = await cluster.ok('GET', 'health/state/any');
  return Object.fromEntries(
    checks.flatMap(({ CheckID, ServiceID }) => (CheckID.startsWith('alive') ? [[ServiceID, CheckID]] : [])),
  );
}

test.each(['service', 'check'])(
  'of simultaneous %s registrations, one gets a check ID, and the others derived ones',
  (kind) =>
    run(async (cluster) => {
      for (const Name of IDS) await cluster.ok('PUT', 'agent/service/register', { body: { Name } });
      const responses = await Promise.all(
        IDS.map((id, i) =>
          cluster.call('PUT', `agent/${kind}/register`, {
            body: CLAIMS[kind](id),
            via: i % 2 ? 'gateway' : 'gateway2',
          }),
        ),
      );
      expect(new Set(responses.map(({ status }) => status))).toEqual(new Set([200]));
      const stored = await checkIds(cluster);
      expect(IDS.map((id) => stored[id].replace(`@${id}`, '@')).sort()).toEqual([
        'alive',
        ...Array(5).fill('alive@'),
      ]);
    }),
);

test('a check ID stays taken after a restore, and while its agent is unreachable', () =>
  run(async (cluster) => {
    const claim = async (id: string) =>
      (await cluster.call('PUT', 'agent/service/register', { body: CLAIMS.service(id) })).status;
    await claim('web');
    const archive = await cluster.save();
    await cluster.ok('PUT', 'agent/service/deregister/web');
    expect(await claim('a')).toBe(200);
    await cluster.restore(archive);
    for (const isCut of [false, true]) {
      if (isCut) cluster.links.cut(cluster.ipOf('gateway'), cluster.ipOf(await assignedAgent(cluster)));
      expect([await claim('a'), await claim('web')]).toEqual([200, 200]);
      expect(await checkIds(cluster)).toEqual({ a: 'alive@a', web: 'alive' });
    }
  }));

test('a check ID on another agent stays taken for a registration that names its assigned agent', () =>
  run(async (cluster) => {
    await cluster.ok('PUT', 'agent/service/register', { body: WEB });
    const assigned = await assignedAgent(cluster);
    const other = CLIENTS.find((name) => name !== assigned);
    await cluster.ok('PUT', 'agent/service/register', { body: CLAIMS.service('a'), via: other });
    await cluster.sleep(1000);
    const headers = ['X-Proconsul-Assigned-Node', assigned];
    await cluster.ok('PUT', 'agent/service/register', { body: CLAIMS.service('web'), headers });
    expect(await checkIds(cluster)).toEqual({ a: 'alive', web: 'alive@web' });
  }));

test("a move keeps a check's latest output", () =>
  run(async (cluster) => {
    await cluster.ok('PUT', 'agent/service/register', { body: WEB });
    await cluster.ok('PUT', 'agent/check/pass/service:web?note=latest');
    await move(cluster);
    await cluster.sleep(1000);
    expect(await cluster.ok('GET', 'agent/checks')).toMatchObject({ 'service:web': { Output: 'latest' } });
  }));

test.each(CLIENTS)('lists show a moving service once while %s lags', (slow) =>
  run(async (cluster) => {
    await cluster.ok('PUT', 'agent/service/register', { body: WEB });
    for (const n of [1, 2, 3]) cluster.links.clog(cluster.ipOf(`server${n}`), cluster.ipOf(slow), 150);
    let isMoving = true;
    const watch = async (path: string) => {
      const counts = new Set<number>();
      while (isMoving) {
        const listed = JSON.parse((await cluster.call('GET', `agent/${path}`)).text);
        counts.add(Object.keys(listed).filter((id) => id !== '_node_maintenance').length);
        await cluster.sleep(30);
      }
      return [...counts];
    };
    const counts = Promise.all(['services', 'checks', 'health/service/name/web'].map(watch));
    await move(cluster);
    await cluster.sleep(500);
    isMoving = false;
    expect(await counts).toEqual([[1], [1], [1]]);
  }),
);

test.each([
  [
    'an edit',
    (send, web) => register(send, { ...web.Definition, Port: 81 }, web),
    [{ Definition: { Port: 81 } }],
  ],
  ['maintenance', (send, web) => setMaintenance(send, web, true, 'work'), [{ Maintenance: 'work' }]],
  ['a removal', deregister, []],
])('%s from the UI or apply follows a moved service, and spares a new namesake', (_, change, expected) =>
  run(async (cluster) => {
    const send = sender(cluster);
    await cluster.ok('PUT', 'agent/service/register', { body: WEB });
    const [web] = await readInstances(send);
    await cluster.ok('PUT', 'agent/service/register', { body: { Name: 'web' }, via: 'server1' });
    const listed = async (source: string) =>
      (await readInstances(send)).filter(({ Source }) => Source === source);
    const [{ isIdShared: _isShared, ...namesake }] = await listed('api');
    await move(cluster);
    await change(send, web);
    expect(await listed('floating')).toMatchObject(expected);
    expect(await listed('api')).toMatchObject([namesake]);
  }),
);

test('a move does not hide a concurrent edit, nor a namesake a removal', () =>
  run(async (cluster) => {
    const send = sender(cluster);
    await cluster.ok('PUT', 'agent/service/register', { body: WEB });
    const [web] = await readInstances(send);
    await cluster.ok('PUT', 'agent/service/register', { body: { ...WEB, Port: 81 } });
    await move(cluster);
    await expect(deregister(send, web)).rejects.toMatchObject({ status: 409 });
    await cluster.ok('PUT', 'agent/service/deregister/web');
    await cluster.ok('PUT', 'agent/service/register', { body: { Name: 'web' }, via: 'server1' });
    await expect(setMaintenance(send, web, true, '')).rejects.toMatchObject({ status: 404 });
  }));

test("a removal spares a namesake while the service's agent is unreachable", () =>
  run(async (cluster) => {
    const send = sender(cluster);
    await cluster.ok('PUT', 'agent/service/register', { body: WEB });
    const [web] = await readInstances(send);
    const via = CLIENTS.find((node) => node !== web.Node);
    await cluster.ok('PUT', 'agent/service/register', { body: { Name: 'web' }, via });
    cluster.links.cut(cluster.ipOf('gateway'), cluster.ipOf(web.Node));
    await deregister(send, web);
    expect(await cluster.ok('GET', 'catalog/service/web')).toMatchObject([{ Node: via }]);
  }));

test('a list needs no agent, and the definitions name an unreachable one', () =>
  run(async (cluster) => {
    await cluster.ok('PUT', 'agent/service/register', { via: 'client1', body: { Name: 'own' } });
    cluster.links.cut(cluster.ipOf('gateway'), cluster.ipOf('client1'));
    expect(await cluster.ok('GET', 'agent/services')).toHaveProperty('own');
    for (let i = 0; i < 10; i++)
      expect(
        headerOf((await cluster.call('GET', 'agent/definitions')).headers, 'x-proconsul-missing-agents'),
      ).toBe('client1');
  }));

test.each(['client1', 'gateway'])('an ID in another case is unknown at %s', (via) =>
  SecuredCluster.run(async (cluster) => {
    const body = { ID: 'Web1', Name: 'web', Check: { CheckID: 'Beat1', TTL: '1h' } };
    await cluster.ok('PUT', 'agent/service/register', { via, body });
    for (const request of [
      'PUT check/pass/beat1',
      'PUT check/deregister/beat1',
      'PUT service/maintenance/web1?enable=true',
      'GET service/web1',
      'PUT service/deregister/web1',
    ]) {
      const [method, path] = request.split(' ');
      expect.soft((await cluster.call(method, `agent/${path}`, { via })).status, request).toBe(404);
    }
    await cluster.ok('PUT', 'agent/check/pass/Beat1', { via });
  }),
);

test("a floating service does not shadow an agent's own whose ID differs in case", () =>
  SecuredCluster.run(async (cluster) => {
    for (const [ID, via] of [
      ['web1', 'gateway'],
      ['WEB1', 'server1'],
    ])
      await cluster.ok('PUT', 'agent/service/register', {
        via,
        body: { ID, Name: 'web', Check: { CheckID: ID, TTL: '1h' } },
      });
    await cluster.sleep(1000);
    for (const path of [
      'check/warn/WEB1',
      'check/pass/web1',
      'service/maintenance/WEB1?enable=true',
      'service/deregister/WEB1',
    ])
      await cluster.ok('PUT', `agent/${path}`, { via: 'gateway' });
    await cluster.sleep(1000);
    expect(await cluster.ok('GET', 'health/checks/web')).toMatchObject([
      { ServiceID: 'web1', Status: 'passing' },
    ]);
  }));
