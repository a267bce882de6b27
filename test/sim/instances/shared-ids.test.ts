/** Hosts that share a default ID or a check ID, through a gateway with default-deny ACLs. */

import { describe, expect, test } from 'vitest';
import { headerOf } from '../../../gateway/http/message.ts';
import { CLIENTS, SERVERS, SecuredCluster } from '../secured/cluster.ts';
import { createTeams } from '../secured/teams.ts';
import { HTTP_PORT } from '../world/http.ts';
import { Agents } from './agents.ts';
import { runSharedIds } from './shared-ids.ts';

const FIRST = Number(process.env.PROCONSUL_SEED ?? 1);
const [A, B, C, OPERATOR] = ['192.0.2.1', '192.0.2.2', '192.0.2.3', '198.51.100.9'];
const SETTINGS = { GATEWAY_TRUSTED_PROXIES: '10.0.0.0/8' };
const Check = { TTL: '1h', Status: 'passing' };

test.each([1, 2])('in random history %i, exactly the running hosts pass', async (seed) => {
  expect(await runSharedIds(seed)).toEqual([]);
});

test('so they do in 20 more', { tags: ['long'] }, async () => {
  for (let seed = FIRST + 2; seed < FIRST + 22; seed++)
    expect(await runSharedIds(seed), `seed ${seed}`).toEqual([]);
});

function run(work) {
  return SecuredCluster.run(
    async (cluster) => {
      const teams = await createTeams(cluster);
      const from = (caller, path, { headers = [], method = 'PUT', team = 'a', ...call } = {}) =>
        cluster.call(method, `agent/${path}`, {
          token: teams[team].SecretID,
          headers: ['X-Forwarded-For', caller, ...headers],
          ...call,
        });
      const register = async (Address, fields = {}, { caller = Address, ...call } = {}) => {
        const body = { Name: 'a-web', Address, Port: 80, Check, ...fields };
        const response = await from(caller, 'service/register', { body, ...call });
        expect([response.status, response.text]).toEqual([200, '']);
        return response;
      };
      const instances = async (query = '') =>
        Object.fromEntries(
          (await cluster.ok('GET', `health/service/a-web${query}`)).map(({ Service }) => [
            Service.ID,
            Service.Address,
          ]),
        );
      await work({ cluster, from, instances, register });
    },
    undefined,
    { hasDataDirs: true, gatewaySettings: SETTINGS },
  );
}

test("a second host gets a derived ID, and each host's requests mean its own instance", () =>
  run(async ({ from, instances, register }) => {
    await register(A);
    const { headers } = await register(B);
    expect(headerOf(headers, 'x-proconsul-stored-id')).toBe(`a-web@${B}`);
    await register(B, { Tags: ['again'] });
    expect(await instances()).toEqual({ 'a-web': A, [`a-web@${B}`]: B });
    expect(JSON.parse((await from(B, 'service/a-web', { method: 'GET' })).text)).toMatchObject({
      Address: B,
      Tags: ['again'],
    });
    await from(B, 'service/a-web', { method: 'PATCH', body: { Port: 81 } });
    await from(B, 'check/register', { body: { Name: 'disk', ServiceID: 'a-web', ...Check } });
    await from(B, 'check/fail/disk');
    expect(await instances('?passing')).toEqual({ 'a-web': A });
    await from(B, 'check/deregister/disk');
    await from(A, 'service/maintenance/a-web?enable=true');
    expect(await instances('?passing')).toEqual({ [`a-web@${B}`]: B });

    expect((await from(A, 'service/deregister/a-web')).status).toBe(200);
    expect((await from(A, 'service/deregister/a-web')).status).toBe(404);
    expect(await instances()).toEqual({ [`a-web@${B}`]: B });
  }));

test('another caller is told the stored IDs, and can use each', () =>
  run(async ({ cluster, from, instances, register }) => {
    for (const address of [A, B, C]) await register(address);
    const { status, text } = await from(OPERATOR, 'service/deregister/a-web');
    expect([status, text]).toEqual([
      404,
      expect.stringContaining(`"a-web@${A}", "a-web@${B}", "a-web@${C}"`),
    ]);
    expect((await from(OPERATOR, 'service/a-web', { method: 'GET' })).text).toContain(A);
    const [{ Node }] = (await cluster.ok('GET', 'catalog/service/a-web')).filter(
      ({ ServiceID }) => ServiceID === 'a-web',
    );
    await from(C, 'service/maintenance/a-web?enable=true', { headers: ['X-Proconsul-Assigned-Node', Node] });
    expect(Object.values(await instances('?passing')).sort()).toEqual([B, C]);
    for (const address of [A, B]) await from(OPERATOR, `service/deregister/a-web@${address}`);
    expect(await instances()).toEqual({ [`a-web@${C}`]: C });
  }));

test('a script registers 200 hosts without an ID, and removes one, also from one of them', () =>
  run(async ({ from, instances, register }) => {
    const addresses = Array.from({ length: 200 }, (_, i) => `192.0.2.${i + 1}`);
    for (const round of [1, 2])
      await Promise.all(addresses.map((address) => register(address, { Tags: [`${round}`] }, { caller: B })));
    expect((await from(B, 'service/deregister/a-web')).status).toBe(400);
    expect((await from(B, 'service/deregister/a-web@192.0.2.77')).status).toBe(200);
    expect(Object.values(await instances('?passing')).sort()).toEqual(addresses.toSpliced(76, 1).sort());
  }));

test.each([
  ['has no check', A, { Check: undefined }],
  ['has a loopback address', '127.0.0.1', {}],
])('a default ID replaces an instance that %s, with a warning', (_, address, fields) =>
  run(async ({ instances, register }) => {
    await register(address, fields, { caller: A });
    expect(headerOf((await register(B)).headers, 'x-proconsul-warning')).toContain('replaced');
    expect(await instances()).toEqual({ 'a-web': B });
  }),
);

test.each([
  [{ ID: 'a-web' }, {}, 1],
  [{ ID: 'a-web-80' }, {}, 2],
  [{ ID: 'a-web-80' }, { caller: A }, 1],
  [{ ID: 'a-web-0', Meta: { secure: 'false' } }, {}, 2],
  [{ ID: 'a-web-1' }, {}, 1],
])('%j from %j at another address leaves %i', (fields, call, count) =>
  run(async ({ instances, register }) => {
    await register(A, fields);
    await register(B, fields, call);
    expect(Object.values(await instances()).sort()).toEqual([A, B].slice(-count));
  }),
);

test("an agent's own instance stays beside another host's, and each host changes its own", () =>
  run(async ({ from, instances, register }) => {
    await register(A, {}, { via: 'client1' });
    await register(B);
    await register(A, { Tags: ['new'] });
    expect(await instances('?tag=new')).toEqual({ 'a-web': A });
    await from(A, 'service/deregister/a-web');
    expect(await instances()).toEqual({ [`a-web@${B}`]: B });
  }));

test('a host that has succeeded a departed one keeps its heartbeats when that returns', () =>
  run(async ({ cluster, from, instances, register }) => {
    const agents = new Agents(cluster);
    await register(A, {}, { via: 'client1' });
    await agents.apply({ kind: 'leave', agent: 'client1' });
    await cluster.sleep(5000);
    await register('new.example', {}, { caller: B });
    await agents.apply({ kind: 'return', agent: 'client1' });
    await cluster.sleep(10_000);
    await cluster.ok('PUT', 'agent/check/pass/service:a-web', { via: 'client1' });
    expect((await from(B, 'check/fail/service:a-web')).status).toBe(200);
    expect(await instances('?passing')).toEqual({ 'a-web': A });
  }));

test("another team's ID or check ID is no obstacle, and that team notices nothing", () =>
  run(async ({ cluster, from, instances, register }) => {
    const constant = { Check: { ...Check, CheckID: 'alive' } };
    await register(A, { ID: 'a-web', Name: 'b-web', ...constant }, { team: 'b' });
    await register(B, constant);
    await from(B, 'check/fail/alive');
    expect([await instances(), await instances('?passing')]).toEqual([{ [`a-web@${B}`]: B }, {}]);
    expect(await cluster.resolve('b-web')).toEqual([A]);
    expect((await from(OPERATOR, 'service/deregister/a-web', { team: 'b' })).status).toBe(200);
  }));

test("a predecessor's shutdown hook spares its successor for ten minutes, unless it sent the replacement", () =>
  run(async ({ cluster, from, instances, register }) => {
    const fixed = { ID: 'only' };
    for (const address of [A, B, C]) await register(address, fixed);
    for (const address of [A, B])
      for (const path of [
        'service/maintenance/only?enable=true',
        'check/deregister/service:only',
        'service/deregister/only',
      ])
        expect((await from(address, path)).status).toBe(404);
    expect(await instances('?passing')).toEqual({ only: C });
    await register(B, fixed, { caller: C });
    expect((await from(C, 'service/maintenance/only?enable=false')).status).toBe(200);
    await cluster.sleep(600_000);
    expect((await from(A, 'service/deregister/only')).status).toBe(200);
  }));

test("a predecessor's heartbeats do not count, and bring it back once its successor has failed", () =>
  run(async ({ cluster, from, instances, register }) => {
    const fixed = { ID: 'only', Check: { TTL: '10s' } };
    const beat = async (address, verb = 'pass') => (await from(address, `check/${verb}/service:only`)).status;
    await register(A, fixed);
    await beat(A);
    await register(B, fixed);
    await cluster.sleep(2000);
    expect([await beat(B), await beat(A, 'fail'), await instances('?passing')]).toEqual([
      200,
      200,
      { only: B },
    ]);
    const statuses = [];
    for (let i = 0; i < 4; i++) statuses.push(await cluster.sleep(4000).then(() => beat(A)));
    expect([statuses.at(0), statuses.at(-1), await instances('?passing')]).toEqual([200, 404, {}]);
    await register(A, fixed);
    expect([await beat(A), await instances('?passing')]).toEqual([200, { only: A }]);
  }));

test.each([0, 5000])("a predecessor's heartbeat does not count %i ms after the leader was lost", (afterMs) =>
  run(async ({ cluster, from, register }) => {
    const leader = SERVERS.find((node) => cluster.agent(node).server.isLeader());
    const [follower, survivor] = SERVERS.filter((node) => node !== leader);
    // The gateway may send the token to this agent, and so would find the check there.
    const headers = ['X-Proconsul-Floating', '1'];
    await register(A, { ID: 'only' }, { via: survivor, headers });
    await register(B, { ID: 'only' });
    await cluster.sleep(2000);
    const status = () => cluster.agent(survivor).local.checks().get('service:only')?.Status;
    expect(status()).toBe('passing');
    for (const node of [leader, follower]) cluster.kill(node);
    await cluster.sleep(afterMs);
    expect([(await from(A, 'check/fail/service:only')).status, status()]).toEqual([200, 'passing']);
  }),
);

describe('a search for a shared ID', () => {
  const UNDETERMINED = { status: 503, text: expect.stringMatching(/^Could not determine/) };
  const GET = { method: 'GET' };

  /** Loses all servers. The gateway may send tokens to both client agents, unless it is told to trust fewer. */
  const outage = ({ address = B, killed = [], trusted = CLIENTS, before = undefined }, work) =>
    run(async ({ cluster, from, register }) => {
      const urls = [...SERVERS, ...trusted].map((node) => `http://${cluster.ipOf(node)}:${HTTP_PORT}`);
      const placeAt = (via) => ({ via, headers: ['X-Proconsul-Floating', '1'] });
      await register(A, {}, placeAt('client2'));
      await register(C, { ID: 'unique' }, placeAt('client2'));
      await register(address, {}, { caller: B });
      await cluster.sleep(2000);
      const statusOf = (id, node = 'client2') =>
        cluster.agent(node).local.checks().get(`service:${id}`)?.Status;
      expect(statusOf('a-web')).toBe('passing');
      if (address === B) expect(statusOf(`a-web@${B}`, 'client1')).toBe('passing');
      // An agent needs the token in its cache.
      await from(B, 'services', { ...GET, via: 'client1' });
      await before?.({ cluster, from });
      cluster.gateway('gateway').end();
      cluster.restartGateway('gateway', { ...SETTINGS, GATEWAY_NODES: urls.join(',') });
      await cluster.untilRouted();
      for (const node of [...SERVERS, ...killed]) cluster.kill(node);
      await cluster.sleep(30_000);
      await work({ cluster, from, statusOf });
    });

  test.each([
    ['is down', { killed: ['client1'] }],
    ['may not see the token', { trusted: ['client2'] }],
    ['has it under a host name', { address: 'b.example' }],
  ])("spares the first host's instance if the second's agent %s", (_, faults) =>
    outage(faults, async ({ from, statusOf }) => {
      expect(await from(B, 'check/fail/service:a-web')).toMatchObject(UNDETERMINED);
      expect(statusOf('a-web')).toBe('passing');
      expect((await from(A, 'check/fail/service:a-web')).status).toBe(200);
      for (const path of ['check/pass/service:a-web', 'service/recheck/a-web'])
        expect(await from(B, path)).toMatchObject(UNDETERMINED);
      expect(statusOf('a-web')).toBe('critical');
      for (const path of ['service/a-web', 'health/service/id/a-web']) {
        expect(await from(B, path, GET)).toMatchObject(UNDETERMINED);
        expect((await from(A, path, GET)).text).toContain(A);
      }
    }),
  );

  test("still serves each host's own instance, a derived ID, a unique ID and a named agent", () =>
    outage({}, async ({ from, statusOf }) => {
      const second = `a-web@${B}`;
      for (const [caller, id, stored, node, headers] of [
        [A, 'a-web', 'a-web', 'client2'],
        [B, 'a-web', second, 'client1'],
        [OPERATOR, second, second, 'client1'],
        [OPERATOR, 'unique', 'unique', 'client2'],
        [OPERATOR, 'a-web', 'a-web', 'client2', ['X-Proconsul-Node', 'client2']],
      ]) {
        for (const [verb, status] of Object.entries({ fail: 'critical', pass: 'passing' })) {
          const response = await from(caller, `check/${verb}/service:${id}`, { headers });
          expect([response.status, statusOf(stored, node)]).toEqual([200, status]);
        }
        expect(JSON.parse((await from(caller, `service/${id}`, { ...GET, headers })).text).ID).toBe(stored);
      }
    }));

  test('remembers no ID from an error that precedes the lookup', () =>
    outage({}, async ({ from }) => {
      const update = (Status) => from(C, 'check/update/service:unique', { body: { Status } });
      expect((await update('fine')).status).toBe(400);
      expect((await update('passing')).status).toBe(200);
    }));

  test('does not wait long for a silent agent that may have the derived ID', () =>
    outage({}, async ({ cluster, from }) => {
      const { ContentHash } = JSON.parse((await from(A, 'service/a-web', GET)).text);
      cluster.agent('client1').host.pause(60_000);
      const pending = from(A, `service/a-web?hash=${ContentHash}x&wait=5m`, GET);
      expect(await Promise.race([pending, cluster.sleep(1500)])).toMatchObject({ status: 200 });
    }));

  test("spares an instance that has kept the caller's derived ID at another address", () => {
    const before = async ({ cluster, from }) => {
      await from(OPERATOR, `service/a-web@${B}`, { method: 'PATCH', body: { Address: C } });
      await cluster.sleep(2000);
    };
    return outage({ before }, async ({ from, statusOf }) => {
      expect(await from(B, 'check/fail/service:a-web')).toMatchObject(UNDETERMINED);
      expect(statusOf(`a-web@${B}`, 'client1')).toBe('passing');
    });
  });

  test('spares a check whose ID another service shares', () =>
    run(async ({ cluster, from, register }) => {
      const withCheck = (ID) => ({ ID, Check: { ...Check, CheckID: 'alive' } });
      await register(A, withCheck('one'), { via: 'client2', headers: ['X-Proconsul-Floating', '1'] });
      await register(B, withCheck('two'));
      await cluster.sleep(2000);
      const search = (caller, path, call) =>
        from(caller, path, {
          via: 'client2',
          headers: ['X-Proconsul-Search', '1', 'X-Proconsul-Client-Address', caller],
          ...call,
        });
      expect((await search(B, 'check/fail/alive')).status).toBe(404);
      expect(cluster.agent('client2').local.checks().get('alive').Status).toBe('passing');
      expect((await search(A, 'check/fail/alive')).status).toBe(200);
      expect((await search(B, 'service/one', GET)).status).toBe(200);
    }));

  test("spares the first host's instance in a long election, when a server finds that none fits", () =>
    run(async ({ cluster, from, register }) => {
      const leader = SERVERS.find((node) => cluster.agent(node).server.isLeader());
      const [follower, survivor] = SERVERS.filter((node) => node !== leader);
      await register(A, {}, { via: survivor, headers: ['X-Proconsul-Floating', '1'] });
      await register(B);
      await cluster.sleep(2000);
      for (const node of [leader, follower]) cluster.kill(node);
      await cluster.sleep(5000);
      const status = () => cluster.agent(survivor).local.checks().get('service:a-web')?.Status;
      expect(await from(C, 'check/fail/service:a-web')).toMatchObject(UNDETERMINED);
      expect(status()).toBe('passing');
      expect([(await from(A, 'check/fail/service:a-web')).status, status()]).toEqual([200, 'critical']);
    }));

  test("among a lost cluster's services changes no other host's instance", () =>
    run(async ({ cluster, from, instances, register }) => {
      await register(A, {}, { via: 'client2', headers: ['X-Proconsul-Floating', '1'] });
      await register(B);
      await cluster.sleep(2000);
      const search = {
        via: 'client2',
        headers: ['X-Proconsul-Search', '1', 'X-Proconsul-Client-Address', C],
      };
      for (const [path, call] of [
        ['service/a-web', { method: 'PATCH', body: { Port: 81 } }],
        ['service/maintenance/a-web?enable=true'],
        ['check/register', { body: { Name: 'disk', ServiceID: 'a-web', TTL: '1h' } }],
        ['check/deregister/service:a-web'],
        ['service/deregister/a-web'],
      ])
        expect((await from(C, path, { ...search, ...call })).status, path).toBe(404);
      expect(await instances('?passing')).toEqual({ 'a-web': A, [`a-web@${B}`]: B });
    }));
});

test('a registration does not erase an address', () =>
  run(async ({ from, instances, register }) => {
    await register(A);
    expect((await from(A, 'service/register', { body: { Name: 'a-web', Tags: ['new'] } })).status).toBe(400);
    expect(await instances()).toEqual({ 'a-web': A });
  }));
