/** The CLI and the client library with hosts that share an ID. `X-Forwarded-For` gives each host its address. */

import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { type LocalCluster, startCluster } from '../../../launch/local-cluster.ts';
import { runCli } from '../../../node/cli/testing/run-cli.ts';
import { createClient } from '../../../shared/client/client.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { useOpenCluster } from '../security.ts';

useOpenCluster();
const [A, B, C] = ['192.0.2.1', '192.0.2.2', '2001:db8::3'];
let cluster: LocalCluster;

beforeAll(async () => {
  cluster = await startCluster({
    servers: 1,
    settings: { undo_window: '1h' },
    gatewayEnv: { GATEWAY_TRUSTED_PROXIES: '127.0.0.1/32' },
  });
});
afterAll(() => cluster?.stop());

const from = (host, path, body = undefined) =>
  cluster.fetch(cluster.firstGateway, `agent/${path}`, {
    method: 'PUT',
    headers: { 'X-Forwarded-For': host },
    body: JSON.stringify(body),
  });
const entries = (name, query = '') => cluster.call(cluster.servers[0], `health/service/${name}${query}`);
const addresses = async (name, query = '') =>
  (await entries(name, query)).map(({ Service }) => Service.Address).sort();
const run = (...args) => runCli(args, { address: cluster.firstGateway.url });
async function cli(...args) {
  const { code, err, out } = await run(...args);
  expect(code, out + err).toBe(0);
  return out;
}

describe.each([
  ['omitted', (Name) => Name],
  ['name and port', (Name) => `${Name}:80`],
])('with a default ID that is %s', (form, idOf) => {
  let count = 0;
  async function fleet() {
    const Name = `${form[0]}${count++}`;
    const id = idOf(Name);
    const Checks = [
      { TTL: '1h', Status: 'passing' },
      { CheckID: `alive-${Name}`, TTL: '1h', Status: 'passing' },
    ];
    for (const Address of [A, B, C]) {
      const definition = { Name, ...(id !== Name && { ID: id }), Address, Port: 80, Checks };
      const { headers, status } = await from(Address, 'service/register', definition);
      expect([status, headers.get('x-proconsul-warning') ?? '']).toEqual([
        200,
        expect.stringContaining(Address === A ? '' : `${id}@${Address}`),
      ]);
    }
    /** Each host's requests still mean its own instance. */
    const expectOwners = async (hosts) => {
      for (const host of hosts) {
        expect((await from(host, `check/fail/alive-${Name}`)).status).toBe(200);
        await eventually(async () => (await addresses(Name, '?passing')).length < hosts.length);
        expect(await addresses(Name, '?passing')).toEqual(hosts.filter((each) => each !== host));
        await from(host, `check/pass/alive-${Name}`);
        await eventually(async () => (await addresses(Name, '?passing')).length === hosts.length);
      }
      for (const [i, host] of [...hosts.entries()].reverse()) {
        expect((await from(host, `service/deregister/${id}`)).status).toBe(200);
        expect(await addresses(Name)).toEqual(hosts.slice(0, i));
      }
    };
    return { expectOwners, id, name: Name };
  }

  test('export and apply change and prune each instance', async () => {
    const { expectOwners, id, name } = await fleet();
    const file = join(cluster.folder, `${name}.json`);
    const { services } = JSON.parse(await cli('export', '-format=json', `-service=${name}`));
    expect(services.map((each) => each.id).sort()).toEqual([id, `${id}@${B}`, `${id}@${C}`]);
    const apply = (wanted) => {
      writeFileSync(file, JSON.stringify({ services: wanted }));
      return cli('apply', '-f', file, `-owner=${name}`, '-prune', '-max-remove=100%', '-yes');
    };
    expect(await apply(services)).toContain('3 to adopt');
    const tagged = services.map((each) => ({ ...each, tags: ['edited'] }));
    expect(await apply(tagged)).toContain(`${id}@${B}`);
    expect(await addresses(name, '?tag=edited')).toEqual([A, B, C]);
    expect(await apply(tagged)).toContain('3 unchanged');
    await apply(tagged.filter(({ address }) => address !== A));
    await expectOwners([B, C]);
  });

  test('maint and services deregister take every derived ID, and history finds it', async () => {
    const { id, name } = await fleet();
    for (const command of [
      ['maint', '-enable', `-service=${id}`],
      ['services', 'deregister', `-id=${id}`],
    ])
      expect(await run(...command)).toMatchObject({ code: 1, err: expect.stringContaining(`"${id}@${A}"`) });
    for (const [i, host] of [A, B, C].entries()) {
      await cli('maint', '-enable', `-service=${id}@${host}`);
      expect(await addresses(name, '?passing')).toEqual([A, B, C].slice(i + 1));
      expect(await cli('maint')).toContain(`ID:     ${host === A ? id : `${id}@${host}`}\n`);
      await cli('maint', '-disable', `-service=${id}@${host}`);
      expect(await addresses(name, '?passing')).toEqual([A, B, C].slice(i));
      await cli('services', 'deregister', `-id=${id}@${host}`);
      expect(await addresses(name)).toEqual([A, B, C].slice(i + 1));
    }
    for (const host of [B, C]) {
      const lines = (await cli('history', '-kind=service', `${id}@${host}`))
        .split('\n')
        .filter((line) => line.includes(name));
      expect(lines).toEqual(Array(2).fill(expect.stringContaining(`${id}@${host}`)));
    }
  });

  test('undo gives each instance back to its host', async () => {
    const { expectOwners, id, name } = await fleet();
    for (const host of [A, B, C]) await from(host, `service/deregister/${id}`);
    expect(await cli('undo', '-since=10m', '-yes', name)).toContain(`${id}@${B}`);
    for (const host of [A, B, C]) await from(host, `check/pass/alive-${name}`);
    for (const { Checks } of await entries(name))
      for (const { CheckID, Node } of Checks.filter((check) => check.ServiceID !== ''))
        await cluster.fetch(cluster.firstGateway, `agent/check/pass/${CheckID}`, {
          method: 'PUT',
          headers: { 'X-Proconsul-Assigned-Node': Node },
        });
    await eventually(async () => (await addresses(name, '?passing')).length === 3);
    await expectOwners([A, B, C]);
  });
});

describe('the client library in a rolling deployment', () => {
  const errors = [];
  const start = (Name, ID, Address, { caller = Address, ...options } = {}) =>
    createClient({
      address: cluster.firstGateway.url,
      onError: (error) => errors.push(error),
      fetch: (url, init) =>
        fetch(url, {
          ...init,
          headers: { ...Object.fromEntries(new Headers(init.headers)), 'X-Forwarded-For': caller },
        }),
    }).register({ Name, ID, Address, Port: 80 }, { timeoutMs: 15_000, ...options });

  test.each([
    ['no ID', 'none', undefined, 2],
    ['a fixed ID', 'fixed', 'only', 1],
    ['its name and port as the ID', 'spring', 'spring-80', 2],
  ])('with %s leaves exactly the latest instance passing', async (_, name, id, overlap) => {
    let running = await start(name, id, A);
    for (const [former, host] of [
      [A, B],
      [B, C],
      [C, A],
    ]) {
      const successor = await start(name, id, host);
      expect(await addresses(name, '?passing')).toEqual([former, host].slice(-overlap).sort());
      await running.close();
      expect(await entries(name, '?passing')).toMatchObject([
        { Service: { Address: host, ID: successor.id } },
      ]);
      running = successor;
    }
    await running.close();
    expect([await addresses(name), errors]).toEqual([[], []]);
  });

  test("waits for its own instance, and not for another host's with the same ID", async () => {
    await using _ = await start('shared', 'shared-80', A);
    await expect(start('shared', 'shared-80', B, { health: () => false, timeoutMs: 1500 })).rejects.toThrow(
      'did not become healthy',
    );
    expect(await addresses('shared')).toEqual([A]);
  });
});
