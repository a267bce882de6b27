/** Whose heartbeats reach an agent-local, shared or replaced check while its agent or the servers are down, with default-deny ACLs. */

import { describe, expect, test } from 'vitest';
import { MIN_PLACEMENTS } from '../../../node/agent/local/local-state.ts';
import { CLIENTS, SERVERS, SecuredCluster } from '../secured/cluster.ts';
import { createTeams } from '../secured/teams.ts';

const [A, B, NAT, OPERATOR] = ['192.0.2.1', '192.0.2.2', '198.51.100.1', '198.51.100.9'];
const Check = { TTL: '1h', Status: 'passing' };
const OWN = ['X-Proconsul-Node', 'client2'];
const UNKNOWN = expect.stringMatching(/^404 Unknown check ID/);
const FLOATING = { via: 'client2', headers: ['X-Proconsul-Floating', '1'] };

describe.each([
  ['a process', true],
  ['a Worker', false],
])('through %s', (_, isLongRunning) => {
  /** The checks under test are at `client2`. */
  const run = (work, hasSecondGateway = false) =>
    SecuredCluster.run(
      async (cluster) => {
        const token = (await createTeams(cluster)).a.SecretID;
        const from = (caller, path, { headers = [], method = 'PUT', ...call } = {}) =>
          cluster.call(method, `agent/${path}`, {
            token,
            headers: ['X-Forwarded-For', caller, ...headers],
            ...call,
          });
        const register = async (caller, fields = {}, call = {}) => {
          const body = { Name: 'a-web', Address: caller, Port: 80, Check, ...fields };
          const { status, text } = await from(caller, 'service/register', { body, ...call });
          expect([status, text]).toEqual([200, '']);
          await cluster.sleep(2000);
        };
        const forgetRoutes = async () => {
          for (const name of hasSecondGateway ? ['gateway', 'gateway2'] : ['gateway']) {
            cluster.gateway(name).end();
            cluster.restartGateway(
              name,
              { GATEWAY_TRUSTED_PROXIES: `${cluster.ipOf(name)}/32` },
              isLongRunning,
            );
          }
          await cluster.untilRouted();
        };
        const loseServers = async ({ others = [], afterMs = 30_000 } = {}) => {
          // An agent needs the token in its cache.
          for (const via of CLIENTS) await from(A, 'services', { method: 'GET', via });
          for (const node of [...SERVERS, ...others]) cluster.kill(node);
          await cluster.sleep(afterMs);
        };
        /** Sends the status that the check does not have. */
        const beat = async (caller, id = 'service:a-web', call = {}) => {
          const current = () => cluster.agent('client2').local.checks().get(id).Status;
          const before = current();
          const verb = before === 'passing' ? 'fail' : 'pass';
          const { status, text } = await from(caller, `check/${verb}/${id}`, call);
          if (current() !== before) return status === 200 ? 'applied' : `applied with ${status}`;
          return status === 503 && text.startsWith('Could not determine') ? 'refused' : `${status} ${text}`;
        };
        await forgetRoutes();
        await work({ beat, cluster, forgetRoutes, from, loseServers, register, token });
      },
      undefined,
      { hasDataDirs: true, listsClients: true, hasSecondGateway },
    );

  test.each([
    ['floating', [], 'service:a-web', {}],
    ['agent-local', ['X-Proconsul-Node', 'client1'], 'alive', { Check: { ...Check, CheckID: 'alive' } }],
  ])(
    "an agent-local check is spared by another host's %s one, whose agent is down",
    (_, headers, id, fields) =>
      run(async ({ beat, forgetRoutes, loseServers, register }) => {
        await register(A, fields, { headers: OWN });
        await register(B, fields, { headers });
        await forgetRoutes();
        await loseServers({ others: ['client1'] });
        expect([await beat(B, id), await beat(A, id), await beat(B, id)]).toEqual([
          'refused',
          'applied',
          'refused',
        ]);
      }),
  );

  test.each(['is down', 'has left'])(
    "a floating check is spared by another host's later agent-local one, whose agent %s",
    (fate) =>
      run(async ({ beat, cluster, forgetRoutes, loseServers, register }) => {
        await register(A, {}, FLOATING);
        await register(B, {}, { via: 'client1' });
        if (fate === 'has left') {
          await cluster.agent('client1').lan.leave();
          await cluster.sleep(10_000);
          await register(A, { Tags: ['edited'] });
        }
        await forgetRoutes();
        await loseServers({ others: ['client1'] });
        expect([await beat(B), await beat(A), await beat(B)]).toEqual(['refused', 'applied', 'refused']);
      }),
  );

  // An agent reads only the changes to a long list of placements.
  test.each([0, MIN_PLACEMENTS])(
    'beside %i other placements, a later agent-local check leaves the version of a floating one alone',
    (others) =>
      run(async ({ beat, cluster, forgetRoutes, from, loseServers, register }) => {
        for (let i = 0; i < others; i++)
          await from(A, 'service/register', { body: { ID: `a-other-${i}`, Name: 'a-other' }, ...FLOATING });
        await register(A, {}, FLOATING);
        const versionOfFloating = async () =>
          (
            await cluster.ok('GET', 'internal/proconsul/definitions?service-id=a-web', { via: 'client2' })
          ).find(({ Node }) => Node === 'client2').Version;
        const before = await versionOfFloating();
        await register(B, {}, { via: 'client1' });
        expect(await versionOfFloating()).toBe(before);
        await forgetRoutes();
        await loseServers({ others: ['client1'] });
        expect([await beat(B), await beat(A)]).toEqual(['refused', 'applied']);
      }),
  );

  describe.each([
    ['a floating', FLOATING],
    ['an agent-local', { via: 'client2' }],
  ])('with servers, %s check', (_, call) => {
    test.each(['is dead', 'has left'])('is spared by a host whose agent %s', (fate) =>
      run(async ({ beat, cluster, from, register }) => {
        await register(A, {}, call);
        await register(B, {}, { via: 'client1' });
        if (fate === 'has left') await cluster.agent('client1').lan.leave();
        cluster.kill('client1');
        await cluster.sleep(30_000);
        expect([await beat(B), await beat(A), await beat(NAT)]).toEqual([UNKNOWN, 'applied', 'applied']);
        await from(OPERATOR, 'service/deregister/a-web', { headers: ['X-Proconsul-Node', 'client1'] });
        expect(await beat(B)).toBe('applied');
      }),
    );
  });

  test.each(['is dead', 'has left'])(
    'a host whose agent %s registers again beside a floating service with its default ID',
    (fate) =>
      run(async ({ beat, cluster, register, token }) => {
        await register(A, {}, FLOATING);
        await register(B, {}, { via: 'client1' });
        if (fate === 'has left') await cluster.agent('client1').lan.leave();
        cluster.kill('client1');
        await cluster.sleep(30_000);
        await register(B);
        await cluster.restart('client1');
        await cluster.sleep(30_000);
        const { text } = await cluster.call('GET', 'catalog/service/a-web', { token });
        expect(
          JSON.parse(text)
            .map(({ ServiceAddress, ServiceID }) => [ServiceID, ServiceAddress])
            .sort(),
        ).toEqual([
          ['a-web', A],
          [`a-web@${B}`, B],
        ]);
        expect([await beat(A), await beat(B)]).toEqual(['applied', '200 ']);
      }),
  );

  test('a floating check keeps its callers when the agent that shares its ID restarts', () =>
    run(async ({ beat, cluster, forgetRoutes, loseServers, register }) => {
      await register(A, {}, FLOATING);
      await register(B, {}, { via: 'client1' });
      await cluster.agent('client1').lan.leave();
      cluster.kill('client1');
      await cluster.sleep(30_000);
      await beat(NAT);
      await cluster.restart('client1');
      await cluster.sleep(30_000);
      await forgetRoutes();
      await loseServers({ others: ['client1'] });
      expect([await beat(B), await beat(NAT)]).toEqual(['refused', 'applied']);
    }));

  test("a caller at an absent agent's instance reaches the floating check that it has registered", () =>
    run(async ({ beat, cluster, register }) => {
      await register(A, {}, FLOATING);
      await register(B, { Address: A });
      await register(B, {}, { via: 'client1' });
      cluster.kill('client1');
      await cluster.sleep(30_000);
      expect(await beat(B)).toBe('applied');
    }));

  test('a floating check accepts any caller again once the other check is gone, and it has been edited', () =>
    run(async ({ beat, cluster, forgetRoutes, from, loseServers, register }) => {
      await register(A, {}, FLOATING);
      await register(B, {}, { via: 'client1' });
      await from(B, 'service/deregister/a-web', { via: 'client1' });
      await cluster.sleep(2000);
      await register(A, { Tags: ['edited'] });
      await forgetRoutes();
      await loseServers();
      expect(await beat(OPERATOR)).toBe('applied');
    }));

  test('an agent-local check still serves its own callers, and everyone may read it', () =>
    run(async ({ beat, cluster, forgetRoutes, from, loseServers, register }) => {
      const direct = { via: 'client2' };
      for (const ID of ['there', 'beating', 'named', 'rotating', `a-web@${A}`])
        await register(A, { ID }, direct);
      await register('', { ID: 'empty' }, direct);
      await register('127.0.0.1', { ID: 'loopback' }, direct);
      await register(NAT, { ID: 'registered', Address: A }, { headers: OWN });
      await from(NAT, 'check/register', { body: { Name: 'added', ServiceID: 'there', ...Check } });
      await beat(NAT, 'service:beating');
      await register(A, { ID: 'beating', Tags: ['edited'] }, direct);
      for (const last of [1, 2, 3]) await beat(`203.0.113.${last}`, 'service:rotating');
      await forgetRoutes();
      await loseServers();
      for (const [caller, id, headers] of [
        [A, 'service:there'],
        [cluster.ipOf('client2'), 'service:empty'],
        [cluster.ipOf('client2'), 'service:loopback'],
        [NAT, 'service:registered'],
        [NAT, 'added'],
        [NAT, 'service:beating'],
        ['203.0.113.4', 'service:rotating'],
        [OPERATOR, `service:a-web@${A}`],
        [OPERATOR, 'service:named', OWN],
      ])
        for (const _ of [1, 2]) expect(await beat(caller, id, { headers }), id).toBe('applied');
      // A Worker does not search for a read.
      if (isLongRunning)
        for (const path of ['service/there', 'health/service/id/there'])
          expect((await from(OPERATOR, path, { method: 'GET' })).status).toBe(200);
    }));

  test('an agent forgets former callers, but not the current one when it restarts', () =>
    run(async ({ beat, cluster, forgetRoutes, loseServers, register }) => {
      await register(B, { Address: A, Check: { TTL: '10s' } }, { headers: OWN });
      for (let i = 0; i < 16; i++) await beat(NAT);
      await cluster.sleep(2000);
      for (const _ of [1, 2]) {
        cluster.kill('client2');
        await cluster.sleep(15_000);
        await cluster.restart('client2');
        await cluster.sleep(10_000);
      }
      await forgetRoutes();
      await loseServers();
      expect([await beat(B), await beat(NAT)]).toEqual(['refused', 'applied']);
    }));

  test("a caller on loopback is known by its gateway's address", () =>
    run(async ({ beat, forgetRoutes, loseServers, register }) => {
      await register('127.0.0.1', { Address: A }, { headers: OWN });
      await forgetRoutes();
      await loseServers();
      const beatVia = (via) => beat('127.0.0.1', 'service:a-web', { via });
      expect([await beatVia('gateway2'), await beatVia('gateway')]).toEqual(['refused', 'applied']);
    }, true));

  test('the first host of a shared floating ID keeps its heartbeats behind NAT', () =>
    run(async ({ beat, forgetRoutes, loseServers, register }) => {
      await register(A, {}, FLOATING);
      await register(NAT, { Address: A });
      await beat(B);
      await register(B);
      await beat(NAT);
      await forgetRoutes();
      await loseServers({ others: ['client1'] });
      expect([await beat(B), await beat(NAT)]).toEqual(['refused', 'applied']);
    }));

  test.each(['a search', 'a route', 'a route, before the outage is noticed'])(
    "a predecessor's heartbeat does not reach its successor by %s",
    (way) =>
      run(async ({ beat, cluster, forgetRoutes, from, loseServers, register }) => {
        const id = 'service:only';
        await register(A, { ID: 'only' }, FLOATING);
        expect(await beat(A, id)).toBe('applied');
        await register(B, { ID: 'only' });
        if (way === 'a search') await forgetRoutes();
        await loseServers(way === 'a route, before the outage is noticed' ? { afterMs: 0 } : {});
        for (const _ of [1, 2]) expect(await beat(A, id)).toBe('refused');
        for (const caller of [B, OPERATOR]) expect(await beat(caller, id)).toBe('applied');
        expect(await beat(A, id, { headers: OWN })).toBe('applied');
        expect((await from(A, 'service/recheck/only')).status).toBe(200);
        await cluster.sleep(600_000);
        expect(await beat(A, id)).toBe('applied');
      }),
  );

  test("with servers, a predecessor can still select its successor's check", () =>
    run(async ({ beat, register }) => {
      await register(A, { ID: 'only' }, FLOATING);
      await register(B, { ID: 'only' });
      const headers = ['X-Proconsul-Assigned-Node', 'client2'];
      for (const _ of [1, 2]) expect(await beat(A, 'service:only', { headers })).toBe('applied');
    }));
});
