/** What callers, the leader's log and `doctor` say when an ID is replaced or refused. */

import { expect, test } from 'vitest';
import { SecuredCluster } from '../secured/cluster.ts';
import { createTeams } from '../secured/teams.ts';

const [A, B, OPERATOR] = ['192.0.2.1', '192.0.2.2', '198.51.100.9'];
const Check = { TTL: '1h', Status: 'passing' };
const LIST = 'internal/proconsul/id-conflicts';

function run(work) {
  const lines = [];
  return SecuredCluster.run(
    async (cluster) => {
      const teams = await createTeams(cluster);
      const from = (caller, path, { team = 'a', ...call } = {}) =>
        cluster.call('PUT', `agent/${path}`, {
          token: teams[team].SecretID,
          headers: ['X-Forwarded-For', caller],
          ...call,
        });
      const register = (Address, fields = {}, call = {}) =>
        from(Address, 'service/register', {
          body: { Name: 'a-web', Address, Port: 80, Check, ...fields },
          ...call,
        });
      await work({ cluster, from, lines, register });
    },
    (line) => line.includes('virtual_agent') && lines.push(line),
    { gatewaySettings: { GATEWAY_TRUSTED_PROXIES: '10.0.0.0/8' } },
  );
}

test('each refusal is logged with its ID and caller, and doctor reports it from the third time', () =>
  run(async ({ cluster, from, lines, register }) => {
    for (const address of [A, B]) {
      await register(address);
      await register(address, { ID: 'only', Check: { TTL: '1h' } });
      await register(
        A,
        { ID: 'twin', Port: address === A ? 1 : 2 },
        { via: address === A ? 'client1' : 'client2' },
      );
    }
    await register(A, { ID: 'theirs', Name: 'b-web' }, { team: 'b' });
    await cluster.sleep(2000);
    expect(lines).toEqual([]);

    const refusals = [
      ['no-fit', 'a-web', OPERATOR, () => from(OPERATOR, 'service/deregister/a-web')],
      ['no-fit', 'service:a-web', OPERATOR, () => from(OPERATOR, 'check/pass/service:a-web')],
      ['late-hook', 'only', A, () => from(A, 'service/deregister/only')],
      ['ambiguous', 'twin', OPERATOR, () => from(OPERATOR, 'service/deregister/twin')],
      ['erased-address', 'only', B, () => register(B, { ID: 'only', Address: '', Port: 0 })],
      ['wrong-machine', 'new', B, () => register(B, { ID: 'new', Address: '' })],
      ['taken', 'theirs', B, () => register(B, { ID: 'theirs' })],
    ];
    for (const round of [1, 2, 3]) {
      expect(await cluster.ok('GET', LIST)).toEqual([]);
      for (const [reason, id, caller, send] of refusals) {
        expect((await send()).status, `${reason} ${round}`).toBeGreaterThanOrEqual(400);
        expect(lines.splice(0)).toEqual([
          expect.stringMatching(`id=${id} caller=${caller} reason=${reason}`),
        ]);
      }
    }
    const report = await cluster.runDoctor('gateway');
    for (const [, id, caller] of refusals)
      expect(report).toMatch(
        new RegExp(`^Warning: id-conflict: \\w+ "${id}": .*3 times, from ${caller}$`, 'm'),
      );
    await cluster.sleep(3_000_000);
    expect(await cluster.ok('GET', LIST)).toHaveLength(refusals.length);
  }));

test('hosts that replace each other are reported to the operators who may read their service', () =>
  run(async ({ cluster, lines, register }) => {
    for (const address of [A, A, B, A, B]) await register(address, { ID: 'only' });
    expect(lines).toEqual([B, A, B].map((caller) => expect.stringContaining(`id=only caller=${caller}`)));
    const listFor = async (Name, Rules) => {
      await cluster.ok('PUT', 'acl/policy', { body: { Name, Rules } });
      const { SecretID } = await cluster.ok('PUT', 'acl/token', { body: { Policies: [{ Name }] } });
      await cluster.sleep(300);
      const { status, text } = await cluster.call('GET', LIST, { token: SecretID });
      return status === 200 ? JSON.parse(text) : status;
    };
    const [operator, service] = ['operator = "read"\n', 'service "a-web" { policy = "read" }'];
    expect(await listFor('both', operator + service)).toEqual([
      { Reason: 'replaced', Kind: 'service', ID: 'only', Count: 3, Callers: [A, B] },
    ]);
    expect([await listFor('operator', operator), await listFor('service', service)]).toEqual([[], 403]);
  }));

test("another team's ID gets a 403 that says so, without the service's name", () =>
  run(async ({ cluster, lines, register }) => {
    const theirs = (ID, call = {}) => register(A, { ID, Name: 'b-secret' }, { team: 'b', ...call });
    await theirs('web-2');
    await theirs('web-3', { via: 'client1' });
    await cluster.sleep(2000);
    for (const [ID, via] of [['web-2'], ['WEB-2'], ['web-3'], ['web-3', 'client1']]) {
      const { status, text } = await register(B, { ID }, { via });
      expect([status, text], ID).toEqual([403, 'Permission denied: another service has this ID']);
    }
    lines.length = 0;
    // A token that may not register its own service learns nothing about the ID, and leaves no trace.
    for (const fields of [{ ID: 'web-2' }, { ID: 'new', Address: '' }])
      expect((await register(B, fields, { token: '' })).text).not.toContain('another service');
    expect(lines).toEqual([]);
  }));
