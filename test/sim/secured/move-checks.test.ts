/**
 * Patches that move an instance with its checks.
 *
 * @module-tag long
 */

import { describe, expect, test } from 'vitest';
import { headerOf } from '../../../gateway/http/message.ts';
import { critical, passing } from '../../../node/agent/checks/types.ts';
import { targetOf } from '../../../shared/instances/check-targets.ts';
import { SecuredCluster } from './cluster.ts';
import { createTeams, createToken, deleteToken } from './teams.ts';

const [OLD, NEW] = ['192.0.2.1', '192.0.2.2'];
const HTTP = { CheckID: 'http', HTTP: `http://me:secret@${OLD}:80/up`, Interval: '5s' };

/** A check's output is its target. */
function run(via: string, Checks: object[], scenario, outcome = passing) {
  return SecuredCluster.run(
    async (cluster) => {
      const token = (await createTeams(cluster)).a.SecretID;
      const body = { Name: 'a-web', Address: OLD, Port: 80, Checks };
      await cluster.ok('PUT', 'agent/service/register', { via, token, body });
      await cluster.sleep(10_000);
      const checks = () => cluster.ok('GET', 'health/checks/a-web');
      const patch = async (body, query = '', call = {}) => {
        const response = await cluster.call('PATCH', `agent/service/a-web${query}`, { token, body, ...call });
        return `${response.status}${headerOf(response.headers, 'x-proconsul-warning') ?? ''}`;
      };
      await scenario({ cluster, checks, patch });
    },
    undefined,
    { probe: (_, check) => async () => outcome(targetOf(check)) },
  );
}

describe.each(['gateway', 'client1'])('registered at %s', (via) => {
  test('every network check of the instance moves, and no other check restarts', () => {
    const probes = [
      { TCP: `${OLD}:22` },
      { UDP: `${OLD}:80` },
      { GRPC: `${OLD}:80/a.B` },
      { H2PING: `${OLD}:80` },
      { TCP: 'db:80' },
    ];
    const all = [
      HTTP,
      ...probes.map((probe) => ({ ...probe, Interval: '5s' })),
      { TTL: '15s', Status: 'passing' },
    ];
    return run(via, all, async ({ cluster, checks, patch }) => {
      const editor = await createToken(cluster, 'a');
      for (const _attempt of [1, 2])
        expect(await patch({ Address: NEW, Port: 81 }, '', { token: editor.SecretID })).toBe('200');
      await deleteToken(cluster, editor);
      await cluster.sleep(10_000);
      expect((await checks()).map(({ Output }) => Output)).toEqual([
        `http://me:secret@${NEW}:81/up`,
        `${NEW}:22`,
        `${NEW}:81`,
        `${NEW}:81/a.B`,
        `${NEW}:81`,
        'db:80',
        'TTL expired',
      ]);
    });
  });

  test('a patch that would leave a check behind changes nothing', () =>
    run(via, [HTTP], async ({ cluster, patch }) => {
      for (const body of [{ Tags: ['x'] }, { Address: OLD, Port: 80 }]) expect(await patch(body)).toBe('200');
      expect(await patch({ Address: null })).toBe('409');
      expect(await cluster.ok('GET', 'catalog/service/a-web')).toMatchObject([{ ServiceAddress: OLD }]);
    }));

  test('a moved check gets a new removal delay', () =>
    run(
      via,
      [{ ...HTTP, DeregisterCriticalServiceAfter: '1m' }],
      async ({ cluster, checks, patch }) => {
        await cluster.sleep(45_000);
        await patch({ Address: NEW });
        await cluster.sleep(55_000);
        expect(await checks()).toHaveLength(1);
        await cluster.sleep(45_000);
        expect(await checks()).toEqual([]);
      },
      critical,
    ));
});

test("checks move after a restore, while the gateway cannot reach the instance's agent", () =>
  run('gateway', [HTTP], async ({ cluster, checks, patch }) => {
    await cluster.restore(await cluster.save());
    cluster.links.cut(cluster.ipOf('gateway'), cluster.ipOf((await checks())[0].Node));
    expect(await patch({ Address: NEW }, '?move-checks')).toBe('200');
    await cluster.eventually(async () => expect((await checks())[0].Output).toContain(NEW));
    expect(await patch({ Address: null })).toBe('409');
  }));

test.each([
  [{ Check: { TCP: 'localhost:80' } }, { Port: 81 }, 409],
  [{ Check: { TCP: 'localhost:9000' } }, { Port: 81 }, 200],
  [{ Check: { TCP: 'localhost:80' } }, { Address: NEW }, 200],
  [{ Check: { TCP: 'HOME:80' } }, { Address: NEW }, 409],
  [{ Check: { TCP: 'HOME:80' } }, { Port: 81 }, 409],
  [{ Address: 'HOME', Check: { TCP: 'HOME:80' } }, { Address: null }, 200],
  [{ Address: OLD, Check: { Args: ['ping', OLD] } }, { Address: NEW }, 409],
])("an agent's own service %j with the patch %j gets %i", (fields, patch, status) =>
  SecuredCluster.run(
    async (cluster) => {
      const via = 'client1';
      const { Check, ...rest } = JSON.parse(JSON.stringify(fields).replaceAll('HOME', cluster.ipOf(via)));
      const body = { Name: 'web', Port: 80, ...rest, Check: { ...Check, Interval: '5s' } };
      await cluster.ok('PUT', 'agent/service/register', { via, body });
      expect((await cluster.call('PATCH', 'agent/service/web', { via, body: patch })).status).toBe(status);
    },
    undefined,
    { probe: () => async () => passing('') },
  ),
);
