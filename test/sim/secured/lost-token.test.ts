/**
 * An agent's own service whose token is gone, and edits that must not replace that token.
 *
 * @module-tag long
 */

import { describe, expect, test } from 'vitest';
import { catalogReportChecks } from '../../../node/rpc/endpoints.ts';
import { readInstances, register } from '../../../shared/apply/registry.ts';
import type { HealthEntry } from '../../../shared/model/catalog.ts';
import { agentToken, MANAGEMENT, SERVERS, SecuredCluster } from './cluster.ts';
import { createTeams, createToken, deleteToken, editPolicy } from './teams.ts';

const ttl = (CheckID: string, TTL = '24h') => ({ CheckID, TTL, Status: 'passing' });
const WEB = { ID: 'w1', Name: 'a-web', Address: '192.0.2.1', Checks: [ttl('beat')] };
const SYNC_MS = 3000;

async function fixtureOf(cluster: SecuredCluster) {
  const tokens = await createTeams(cluster);
  const put = (path: string, body?: object, token = tokens.a.SecretID) =>
    cluster.ok('PUT', `agent/${path}`, { via: 'client1', token, body });
  const entries = (name = 'a-web') => cluster.ok<HealthEntry[]>('GET', `health/service/${name}`);
  const checks = async () =>
    (await entries()).flatMap(({ Checks }) =>
      Checks.flatMap(({ CheckID, ServiceID, Status }) => (ServiceID ? `${CheckID}=${Status}` : [])),
    );
  const pool = async () =>
    (await cluster.ok<{ node: string }[]>('GET', 'internal/proconsul/pool')).find(
      ({ node }) => node === 'client1',
    );
  return {
    cluster,
    tokens,
    put,
    entries,
    revoke: () => deleteToken(cluster, tokens.a),
    /** Changes a status the way a probe does, without lending the agent a valid token. */
    report: (id: string, status: 'passing' | 'critical') =>
      cluster.agent('client1').local.updateTtl({ token: tokens.a.SecretID }, id, status, status),
    expectChecks: (expected: readonly string[], limitMs = SYNC_MS) =>
      cluster.eventually(async () => expect(await checks()).toEqual(expected), limitMs),
    expectProblems: (expected: readonly string[], limitMs = SYNC_MS) =>
      cluster.eventually(
        async () =>
          expect(Object.keys((await pool()) ?? {}).filter((key) => key.startsWith('isSync'))).toEqual(
            expected,
          ),
        limitMs,
      ),
    /** Edits as the UI and `apply` do. */
    async edit(change: object, token: string, via = 'gateway') {
      const send = async ({ body, headers = {}, method, path, query }) => {
        const call = { via, token, body: body && JSON.parse(body), headers: Object.entries(headers).flat() };
        const { status, text } = await cluster.call(
          method,
          `${path.slice(4)}?${new URLSearchParams(query)}`,
          call,
        );
        if (status !== 200) throw new Error(`${status} ${text}`);
        return text;
      };
      const [present] = await readInstances(send, 'w1');
      await register(send, { ...present.Definition, ...change }, present);
    },
    /** Only a valid token of the instance can bring it back into the catalog. */
    async isRepaired(name = 'a-web') {
      await cluster.ok('PUT', 'catalog/deregister', { body: { Node: 'client1', ServiceID: 'w1' } });
      cluster.agent('client1').local.serverJoined();
      await cluster.sleep(SYNC_MS);
      return (await entries(name)).length === 1;
    },
  };
}

function scenario(
  title: string,
  run: (fixture: Awaited<ReturnType<typeof fixtureOf>>) => Promise<void>,
): void {
  test(title, () => SecuredCluster.run(async (cluster) => run(await fixtureOf(cluster))));
}

describe('without its token, an instance', () => {
  scenario(
    'fails, recovers and counts as synced',
    async ({ cluster, expectChecks, expectProblems, put, report, revoke }) => {
      await put('service/register', WEB);
      await revoke();
      await report('beat', 'critical');
      await expectChecks(['beat=critical']);
      expect(await cluster.resolve('a-web')).toEqual([]);
      await report('beat', 'passing');
      await expectChecks(['beat=passing']);
      await cluster.sleep(SYNC_MS);
      await expectProblems([]);
    },
  );

  scenario(
    'leaves discovery although the catalog has none of its checks',
    async ({ cluster, expectChecks, put, report, revoke }) => {
      await put('service/register', WEB);
      await revoke();
      await cluster.ok('PUT', 'catalog/deregister', { body: { Node: 'client1', CheckID: 'beat' } });
      await report('beat', 'critical');
      await expectChecks(['beat=critical']);
      expect(await cluster.resolve('a-web')).toEqual([]);
      await report('beat', 'passing');
      await expectChecks(['beat=passing']);
    },
  );

  scenario(
    'is reaped after its token lost the permission',
    async ({ cluster, entries, expectChecks, put }) => {
      await put('service/register', {
        ...WEB,
        Checks: [{ ...ttl('beat', '10s'), DeregisterCriticalServiceAfter: '1m' }],
      });
      await editPolicy(cluster, 'a', false);
      await expectChecks(['beat=critical'], 10_000 + SYNC_MS);
      await cluster.sleep(100_000);
      expect(await entries()).toEqual([]);
    },
  );

  scenario('gets its status back after a restore', async ({ cluster, expectChecks, put, report, revoke }) => {
    await put('service/register', WEB);
    await revoke();
    const archive = await cluster.save();
    await report('beat', 'critical');
    await expectChecks(['beat=critical']);
    await cluster.restore(archive);
    await expectChecks(['beat=critical']);
    await report('beat', 'passing');
    await expectChecks(['beat=passing']);
  });

  scenario(
    'stays out of rotation when a restore drops its maintenance',
    async ({ cluster, expectChecks, expectProblems, put, revoke }) => {
      await put('service/register', WEB);
      await revoke();
      const archive = await cluster.save();
      await put('service/maintenance/w1?enable=true', undefined, (await createToken(cluster, 'a')).SecretID);
      await expectChecks(['_service_maintenance:w1=critical', 'beat=passing']);
      await cluster.restore(archive);
      await expectChecks(['beat=critical']);
      await expectProblems(['isSyncRefused']);
      await put('service/maintenance/w1?enable=false', undefined, MANAGEMENT);
      await expectChecks(['beat=passing']);
      await expectProblems([]);
    },
  );

  scenario(
    'keeps a former check while the catalog lacks the current one',
    async ({ cluster, edit, expectChecks, expectProblems, put, report, revoke }) => {
      await put('service/register', WEB);
      await revoke();
      const archive = await cluster.save();
      const body = { ...WEB, Checks: [ttl('new')] };
      await put('service/register?replace-existing-checks', body, (await createToken(cluster, 'a')).SecretID);
      await cluster.restore(archive);
      await cluster.sleep(2 * SYNC_MS);
      await expectChecks(['beat=passing']);
      await report('new', 'critical');
      await expectChecks(['beat=critical']);
      await edit({ Tags: ['x'] }, MANAGEMENT);
      cluster.agent('client1').local.serverJoined();
      await expectChecks(['new=critical']);
      await expectProblems([]);
    },
  );

  scenario(
    "takes no report from another node's token, or from a service's",
    async ({ cluster, put, tokens }) => {
      await put('service/register', WEB);
      const send = (token: string) =>
        cluster
          .agent('server1')
          .server?.write(
            catalogReportChecks,
            { Node: 'client1', Service: null, Checks: [] },
            { datacenter: '', token },
          );
      for (const token of [agentToken('client2'), tokens.a.SecretID, ''])
        await expect(send(token)).rejects.toThrow('Permission denied');
      await send(agentToken('client1'));
    },
  );
});

describe('an edit', () => {
  for (const via of ['gateway', 'client1'])
    scenario(`at ${via} keeps the instance's token`, async ({ cluster, edit, entries, isRepaired, put }) => {
      await put('service/register', WEB);
      for (const tag of ['first', 'second']) {
        const editor = await createToken(cluster, 'a');
        await edit({ Tags: [tag] }, editor.SecretID, via);
        await deleteToken(cluster, editor);
      }
      expect(await isRepaired()).toBe(true);
      expect((await entries())[0].Service.Tags).toEqual(['second']);
    });

  scenario(
    "takes the editor's token if the instance's is gone",
    async ({ cluster, edit, entries, isRepaired, put, revoke }) => {
      await put('service/register', WEB);
      await revoke();
      await edit({ Tags: ['x'] }, (await createToken(cluster, 'a')).SecretID);
      expect((await entries())[0].Service.Tags).toEqual(['x']);
      expect(await isRepaired()).toBe(true);
    },
  );

  scenario(
    "takes the editor's token if the instance's may not write the new name",
    async ({ edit, isRepaired, put }) => {
      await put('service/register', WEB);
      await edit({ Name: 'b-web' }, MANAGEMENT);
      expect(await isRepaired('b-web')).toBe(true);
    },
  );

  scenario(
    'with a token in its body replaces the token',
    async ({ cluster, edit, isRepaired, put, revoke }) => {
      await put('service/register', WEB);
      await edit({ Token: (await createToken(cluster, 'a')).SecretID }, MANAGEMENT);
      await revoke();
      expect(await isRepaired()).toBe(true);
    },
  );

  scenario("gains nothing from the instance's token", async ({ cluster, edit, entries, put, tokens }) => {
    await put('service/register', WEB, MANAGEMENT);
    await cluster.ok('PUT', 'agent/service/register', { via: 'client2', body: { Name: 'b-db' } });
    const editor = tokens.a.SecretID;
    await expect(edit({ Name: 'b-web' }, editor)).rejects.toThrow('403');
    await expect(edit({ Connect: { SidecarService: { Name: 'b-web', Port: 1 } } }, editor)).rejects.toThrow(
      '403',
    );
    await edit({ Checks: [{ CheckID: 'peek', AliasNode: 'client2', AliasService: 'b-db' }] }, editor);
    await cluster.sleep(SYNC_MS);
    expect(cluster.agent('client1').local.checks().get('peek')?.Status).toBe('critical');
    await expect(edit({ Checks: [ttl('serfHealth')] }, editor)).rejects.toThrow('403');
    await cluster.changeLeader();
    await cluster.sleep(2 * SYNC_MS);
    expect((await entries())[0].Checks.find(({ CheckID }) => CheckID === 'serfHealth')?.ServiceID).toBe('');
  });

  scenario(
    'leaves an alias check the token with which it reads',
    async ({ cluster, edit, expectChecks, put, tokens }) => {
      await cluster.ok('PUT', 'agent/service/register', { via: 'client2', body: { Name: 'b-db' } });
      await put(
        'service/register',
        { ...WEB, Checks: [{ CheckID: 'db', AliasNode: 'client2', AliasService: 'b-db' }] },
        MANAGEMENT,
      );
      await edit({ Tags: ['x'] }, tokens.a.SecretID);
      await cluster.sleep(SYNC_MS);
      await expectChecks(['db=passing']);
    },
  );
});

scenario(
  'an agent that reaches no leader says that its changes are waiting',
  async ({ cluster, put, report }) => {
    await put('service/register', WEB);
    const isStalled = async () => {
      const pool = await cluster.ok('GET', 'internal/proconsul/pool', { via: 'client1' });
      return pool.find(({ node }) => node === 'client1').isSyncStalled === true;
    };
    for (const node of SERVERS.slice(1)) cluster.kill(node);
    await report('beat', 'critical');
    await cluster.eventually(async () => expect(await isStalled()).toBe(true));
    for (const node of SERVERS.slice(1)) await cluster.restart(node);
    await cluster.eventually(async () => expect(await isStalled()).toBe(false));
  },
);
