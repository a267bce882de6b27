/** Sessions and alias checks that name a shared ID, and the stored IDs of instances that move. */

import { expect, test } from 'vitest';
import { SecuredCluster } from '../secured/cluster.ts';
import { createTeams } from '../secured/teams.ts';

const [A, B, C, D, OPERATOR] = ['192.0.2.1', '192.0.2.2', '192.0.2.3', '192.0.2.4', '198.51.100.9'];
const Check = { TTL: '1h', Status: 'passing' };

function run(work) {
  return SecuredCluster.run(
    async (cluster) => {
      const teams = await createTeams(cluster);
      const from = (caller, path, { method = 'PUT', ...call } = {}) =>
        cluster.call(method, path, {
          token: teams.a.SecretID,
          headers: ['X-Forwarded-For', caller],
          ...call,
        });
      const ok = async (caller, path, call) => {
        const { status, text } = await from(caller, path, call);
        expect(status, text).toBe(200);
        return text && JSON.parse(text);
      };
      const register = (Address, fields = {}, { caller = Address, ...call } = {}) =>
        ok(caller, 'agent/service/register', {
          body: { Name: 'a-web', Address, Port: 80, Check, ...fields },
          ...call,
        });
      const instances = async (query = '', name = 'a-web') =>
        Object.fromEntries(
          (await cluster.ok('GET', `health/service/${name}${query}`)).map(({ Service }) => [
            Service.ID,
            Service.Address,
          ]),
        );
      const tokenWith = async (Rules) => {
        const { ID } = await cluster.ok('PUT', 'acl/policy', { body: { Name: `p${Rules.length}`, Rules } });
        return (await cluster.ok('PUT', 'acl/token', { body: { Policies: [{ ID }] } })).SecretID;
      };
      await work({ cluster, from, instances, ok, register, teams, tokenWith });
    },
    undefined,
    { gatewaySettings: { GATEWAY_TRUSTED_PROXIES: '10.0.0.0/8' } },
  );
}

const SESSIONS = 'session_prefix "" { policy = "write" }';
const writing = (prefix) => `${SESSIONS} service_prefix "${prefix}" { policy = "write" }`;
const onCheck = (ID) => ({ ServiceChecks: [{ ID }] });

test.each([
  ['ServiceChecks', onCheck('service:a-web'), writing('a-')],
  ['Checks', { Checks: ['service:a-web'] }, writing('a-')],
  ['NodeChecks', { NodeChecks: ['service:a-web'] }, SESSIONS],
])("a session's %s mean the caller's instance", (_, body, rules) =>
  run(async ({ cluster, ok, register, tokenWith }) => {
    const token = await tokenWith(rules);
    for (const address of [A, B]) await register(address);
    const ofA = await ok(A, 'session/create', { body, token });
    await ok(B, 'session/create', { body, token });
    await ok(B, 'agent/check/fail/service:a-web');
    await cluster.sleep(2000);
    expect(await cluster.ok('GET', 'session/list')).toMatchObject([ofA]);
  }),
);

test("another caller's session names a stored ID, unless only another team shares the ID", () =>
  run(async ({ cluster, from, ok, register, teams, tokenWith }) => {
    const token = await tokenWith(writing('a-'));
    const checkOf = async (id) => {
      const { ID } = await ok(OPERATOR, 'session/create', { body: onCheck(id), token });
      return (await cluster.ok('GET', `session/info/${ID}`))[0].ServiceChecks[0].ID;
    };
    await register(A);
    await register(
      C,
      { Name: 'b-web', Check: { ...Check, CheckID: 'service:a-web' } },
      { token: teams.b.SecretID },
    );
    expect(await checkOf('service:a-web')).toBe('service:a-web');
    await register(B);
    expect(await from(OPERATOR, 'session/create', { body: onCheck('service:a-web'), token })).toMatchObject({
      status: 404,
      text: expect.stringContaining(`"service:a-web@${A}", "service:a-web@${B}"`),
    });
    expect(await checkOf(`service:a-web@${A}`)).toBe('service:a-web');
    expect(await checkOf(`service:a-web@${B}`)).toBe(`service:a-web@${B}`);
  }));

test("a session belongs to the agent that has the caller's own check", () =>
  run(async ({ cluster, ok, register, tokenWith }) => {
    const token = await tokenWith(writing('a-'));
    await register(A, {}, { via: 'client1' });
    await register(B, {}, { via: 'client2' });
    await cluster.sleep(2000);
    const { ID } = await ok(B, 'session/create', { body: onCheck('service:a-web'), token });
    expect(await cluster.ok('GET', `session/info/${ID}`)).toMatchObject([{ Node: 'client2' }]);
    await ok(OPERATOR, 'session/create', { body: onCheck('service:a-web'), token });
  }));

test.each([
  ['its host', undefined],
  ['a script', OPERATOR],
])("an alias check that %s registers mirrors that host's instance", (_, script) =>
  run(async ({ cluster, instances, ok, register }) => {
    const alias = { AliasService: 'a-web' };
    for (const address of [A, B]) {
      const caller = script ?? address;
      await register(address, {}, { caller });
      await register(address, { Name: 'a-front', Check: alias }, { caller });
      await register(address, { Name: 'a-late', ID: `late-${address}`, Check: undefined }, { caller });
      await ok(caller, 'agent/check/register', {
        body: { Name: `alias-${address}`, ServiceID: `late-${address}`, ...alias },
      });
    }
    await ok(A, 'agent/check/fail/service:a-web');
    await cluster.sleep(10_000);
    for (const name of ['a-front', 'a-late'])
      expect(Object.values(await instances('?passing', name)), name).toEqual([B]);
  }),
);

test("an alias check follows its host's instance when that registers again under the ID's other form", () =>
  run(async ({ cluster, instances, ok, register }) => {
    for (const address of [A, B]) {
      await register(address);
      await register(address, { Name: 'a-front', Check: { AliasService: 'a-web' } });
    }
    const passingFronts = async () => {
      await cluster.sleep(10_000);
      return Object.values(await instances('?passing', 'a-front')).sort();
    };
    await ok(A, 'agent/service/deregister/a-web');
    await register(A);
    expect(await passingFronts()).toEqual([A, B]);
    for (const address of [A, B]) await ok(address, 'agent/service/deregister/a-web');
    await register(B);
    expect(await instances()).toEqual({ 'a-web': B });
    expect(await passingFronts()).toContain(B);
    await register(A);
    await ok(A, 'agent/check/fail/service:a-web');
    expect(await passingFronts()).toEqual([B]);
  }));

test("an alias check ignores another service whose ID only looks like its host's instance", () =>
  run(async ({ cluster, instances, ok, register }) => {
    const at = (via) => ({ via, headers: ['X-Proconsul-Floating', '1'] });
    await register(B, {}, at('client1'));
    await register(A, { Name: 'a-other', ID: `a-web@${A}` });
    await register(A, { Name: 'a-front', Check: undefined }, at('client2'));
    const body = { Name: 'alias', ServiceID: 'a-front', AliasService: 'a-web' };
    await ok(A, 'agent/check/register', { body });
    await ok(B, 'agent/check/fail/service:a-web');
    await cluster.sleep(10_000);
    expect(await instances('?passing', 'a-front')).toEqual({});
  }));

test("a sidecar's alias check mirrors the instance that it is registered with", () =>
  run(async ({ cluster, instances, ok, register }) => {
    const Connect = { SidecarService: { Check: { AliasService: 'a-web' } } };
    for (const address of [A, B]) await register(address, { Connect });
    await ok(A, 'agent/check/fail/service:a-web');
    await cluster.sleep(10_000);
    expect(Object.values(await instances('?passing', 'a-web-sidecar-proxy'))).toEqual([B]);
  }));

test.each([
  ['another replacement', (register) => register(C, { ID: 'web-1' })],
  ["a second host's registration", (register) => register(C)],
])("a predecessor's heartbeats stop counting at once after %s", (_, earlier) =>
  run(async ({ cluster, instances, ok, register }) => {
    await register(A);
    await register(A, { ID: 'web-1' });
    await register(B, { ID: 'web-2' });
    await earlier(register);
    await cluster.sleep(5000);
    await ok(B, 'agent/check/pass/service:web-2');
    await register(D, { ID: 'web-2' });
    await cluster.sleep(5000);
    await ok(B, 'agent/check/fail/service:web-2');
    await cluster.sleep(2000);
    expect(await instances('?passing')).toMatchObject({ 'web-2': D });
  }),
);

test.each([0, 20])('an instance that has moved keeps its derived ID, beside %i other hosts', (count) =>
  run(async ({ cluster, instances, ok, register }) => {
    await register(A);
    for (let i = 0; i < count; i++) await register(`192.0.1.${i + 1}`);
    await register(B);
    await ok(OPERATOR, `agent/service/a-web@${B}`, { method: 'PATCH', body: { Address: C } });
    const before = await instances();
    for (const _ of [1, 2]) await register(B);
    expect(await instances()).toEqual({ ...before, [`a-web@${B}~2`]: B });
    await ok(B, 'agent/check/fail/service:a-web');
    await cluster.sleep(2000);
    expect(await instances('?passing')).toEqual(before);

    await ok(OPERATOR, `agent/service/deregister/a-web@${B}`);
    await register(B);
    expect(Object.keys(await instances())).toHaveLength(count + 2);
    await ok(B, 'agent/service/deregister/a-web');
    expect(Object.values(await instances())).not.toContain(B);
  }),
);

test('one without a check is replaced under its derived ID', () =>
  run(async ({ instances, ok, register }) => {
    await register(A);
    await register(B, { Check: undefined });
    await ok(OPERATOR, `agent/service/a-web@${B}`, { method: 'PATCH', body: { Address: C } });
    await register(B);
    expect(await instances()).toEqual({ 'a-web': A, [`a-web@${B}`]: B });
  }));

test.each([
  ['deregisters it', ({ ok }) => ok(D, 'agent/service/deregister/a-web-80')],
  ['registers it again unchanged', ({ register }) => register(A, { ID: 'a-web-80' }, { caller: D })],
])('a script can move an instance that 0.11.0 has stored without a caller, if it first %s', (_, step) =>
  run(async (world) => {
    const { cluster, instances, ok, register } = world;
    const byScript = (address, call) => register(address, { ID: 'a-web-80' }, { caller: D, ...call });
    await byScript(A, {
      via: 'client1',
      headers: ['X-Proconsul-Floating', '1', 'X-Proconsul-Unique-Checks', '1'],
    });
    await cluster.sleep(2000);
    await step(world);
    for (const address of [B, C]) {
      await byScript(address);
      expect(await instances()).toEqual({ 'a-web-80': address });
    }
    await ok(D, 'agent/service/deregister/a-web-80');
    expect(await instances()).toEqual({});
  }),
);

test('a second host does not replace an instance that 0.11.0 has stored without a caller', () =>
  run(async ({ instances, register }) => {
    const headers = ['X-Proconsul-Floating', '1', 'X-Proconsul-Unique-Checks', '1'];
    await register(A, { ID: 'a-web-80' }, { via: 'client1', headers });
    await register(B, { ID: 'a-web-80' });
    expect(await instances()).toEqual({ 'a-web-80': A, [`a-web-80@${B}`]: B });
  }));

test("Nomad's own instance is unknown also to a token that may only read it", () =>
  run(async ({ cluster, from, ok, tokenWith }) => {
    await ok(A, 'agent/service/register', { via: 'client2', body: { Name: 'a-web', ID: '_nomad-task-1' } });
    const token = await tokenWith('service_prefix "a-" { policy = "read" }');
    await cluster.sleep(2000);
    expect((await from(A, 'agent/service/deregister/_nomad-task-1', { token })).status).toBe(404);
  }));
