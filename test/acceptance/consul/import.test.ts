/** Runs `proconsul import` against a real Consul, once and with `-follow`. */

import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { LocalCluster } from '../../../launch/local-cluster.ts';
import { startProcess } from '../../../launch/process.ts';
import { AGENT_PROGRAM } from '../../../launch/programs.ts';
import { STAND_IN_META } from '../../../node/migration/plans/placeholder-node.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { requestText } from '../../../shared/testing/request.ts';
import { temporaryFolder } from '../../e2e/agent-process.ts';
import { findConsul } from '../../e2e/tools.ts';

const consul = findConsul();
const OLD_TOKEN = '11111111-1111-1111-1111-111111111111';
const NEW_TOKEN = '33333333-1111-1111-1111-111111111111';
const APP_TOKEN = '22222222-2222-2222-2222-222222222222';

interface Cluster {
  readonly url: string;
  send(method: string, path: string, body?: unknown, token?: string): Promise<string>;
}

describe.runIf(consul !== undefined)('a Consul server and a Proconsul server, both with ACLs', () => {
  const folder = temporaryFolder();
  const clusters: LocalCluster[] = [];
  let old: Cluster;
  let present: Cluster;
  /** The accessor of a token that is revoked after the first import. */
  let revoked: string;

  async function startServer(
    name: string,
    tokens: object,
    token: string,
    program?: string,
  ): Promise<Cluster> {
    const cluster = new LocalCluster({ consul: program, token });
    clusters.push(cluster);
    const acl = { enabled: true, default_policy: 'deny', tokens };
    const agent = await cluster.agent(name, {
      server: true,
      bootstrap: true,
      primary_datacenter: 'dc1',
      acl,
    });
    agent.start();
    const send = (method: string, at: string, body?: unknown, by = token) =>
      requestText(agent.url + at, { method, token: by, body });
    await eventually(() => send('GET', '/v1/acl/token/self'), `${name} to lead`);
    return { url: agent.url, send };
  }

  const run = (command: string, ...args: string[]) =>
    startProcess({
      name: command,
      args: [AGENT_PROGRAM, command, `-old-token=${OLD_TOKEN}`, ...args, old.url],
      env: { CONSUL_HTTP_ADDR: present.url, CONSUL_HTTP_TOKEN: NEW_TOKEN },
    });
  const importing = (...args: string[]) => run('import', ...args);
  const imported = async (...args: string[]) => {
    const process = importing(...args);
    expect(await process.exited, process.output()).toMatchObject({ code: 0 });
    return process.output();
  };

  beforeAll(async () => {
    [old, present] = await Promise.all([
      startServer('old', { master: OLD_TOKEN }, OLD_TOKEN, consul),
      startServer('new', { initial_management: NEW_TOKEN }, NEW_TOKEN),
    ]);
    for (let i = 0; i < 300; i++) await old.send('PUT', `/v1/kv/many/${i}?flags=${i}`, `value ${i}`);
    // Exceeds the transaction size limit when base64-encoded.
    await old.send('PUT', '/v1/kv/long', 'x'.repeat(500_000));
    await old.send('PUT', '/v1/acl/policy', {
      Name: 'read-keys',
      Rules: 'key_prefix "" { policy = "read" }',
    });
    await old.send('PUT', '/v1/acl/token', { SecretID: APP_TOKEN, Policies: [{ Name: 'read-keys' }] });
    revoked = JSON.parse(await old.send('PUT', '/v1/acl/token', {})).AccessorID;
    const anonymous = { Policies: [{ Name: 'read-keys' }] };
    await old.send('PUT', '/v1/acl/token/00000000-0000-0000-0000-000000000002', anonymous);
    const Checks = [{ CheckID: 'tcp', Name: 'tcp', Status: 'passing', ServiceID: 'db1' }];
    const database = {
      Node: 'outside',
      Address: '10.0.0.9',
      Service: { ID: 'db1', Service: 'db', Port: 5432 },
      Checks,
    };
    await old.send('PUT', '/v1/catalog/register', database);
    await old.send('POST', '/v1/query', { Name: 'find-db', Service: { Service: 'db' } });
    await old.send('PUT', '/v1/config', { Kind: 'service-defaults', Name: 'db', Protocol: 'tcp' });
    await old.send('POST', '/v1/connect/intentions', {
      SourceName: 'web',
      DestinationName: 'db',
      Action: 'allow',
    });
  });
  afterAll(async () => {
    await Promise.all(clusters.map((cluster) => cluster.stop()));
    folder.remove();
  });

  test('a dry run prints the plan, -apply executes it, and a rerun changes nothing', async () => {
    expect(await imported()).toMatch(/^keys +301 +0 +301 +0$[\s\S]*Nothing was written/m);
    expect(await present.send('GET', '/v1/kv/?keys')).toBe('[]');
    expect(await imported('-apply')).toMatch(/Wrote (\d+) of \1 differences/);
    expect(await imported('-apply')).not.toContain('Wrote');

    const [entry] = JSON.parse(await present.send('GET', '/v1/kv/many/7', undefined, APP_TOKEN));
    expect(entry).toMatchObject({ Flags: 7, Value: Buffer.from('value 7').toString('base64') });
    expect(await present.send('GET', '/v1/kv/long?raw', undefined, '')).toHaveLength(500_000);
    for (const lists of ['/v1/acl/policies', '/v1/query']) {
      const idsAt = async (cluster: Cluster) =>
        JSON.parse(await cluster.send('GET', lists)).map(({ ID }: { ID: string }) => ID);
      expect(await idsAt(present)).toEqual(expect.arrayContaining(await idsAt(old)));
    }
    const found = JSON.parse(await present.send('GET', '/v1/query/find-db/execute'));
    expect(found.Nodes).toMatchObject([{ Node: { Address: '10.0.0.9' }, Service: { Port: 5432 } }]);
    const intentions = JSON.parse(await present.send('GET', '/v1/connect/intentions'));
    expect(intentions).toMatchObject([{ SourceName: 'web', DestinationName: 'db', Action: 'allow' }]);
  });

  test('rejects a token with partial access, because hidden data would appear deleted', async () => {
    const env = { CONSUL_HTTP_ADDR: present.url, CONSUL_HTTP_TOKEN: NEW_TOKEN };
    const args = [AGENT_PROGRAM, 'import', '-only=catalog', `-old-token=${APP_TOKEN}`, old.url];
    const process = startProcess({ name: 'import', args, env });
    expect(await process.exited).toMatchObject({ code: 1 });
    expect(process.output()).toBe(
      'Error reading the other cluster: the token must have node:read for everything\n',
    );
  });

  test('diff reports no differences until one cluster changes', async () => {
    const same = run('diff');
    expect(await same.exited, same.output()).toMatchObject({ code: 0 });
    const note = 'ACL objects that NEW created itself were not compared (see -only=acl): 1';
    expect(same.output()).toBe(`${note}\n`);
    await old.send('DELETE', `/v1/acl/token/${revoked}`);
    await present.send('PUT', '/v1/kv/only-here', '');
    await present.send('PUT', '/v1/kv/many/0?flags=1', 'value 0');
    const Check = { CheckID: 'tcp', Name: 'tcp', Status: 'critical', ServiceID: 'db1' };
    await present.send('PUT', '/v1/catalog/register', { Node: 'outside', SkipNodeUpdate: true, Check });
    const other = run('diff');
    expect(await other.exited).toMatchObject({ code: 2 });
    const lines = [
      `+ tokens: ${revoked}`,
      '~ keys: many/0: Flags',
      '+ keys: only-here',
      '~ services: outside/db1: Checks',
    ];
    expect(other.output().replace(`${note}\n`, '').trim().split('\n')).toEqual(lines);
  });

  test('diff says that it left out ACLs, if a token cannot read them', async () => {
    const Rules = ['key', 'node', 'service', 'agent']
      .map((kind) => `${kind}_prefix "" { policy = "read" }`)
      .join(' ');
    await old.send('PUT', '/v1/acl/policy', { Name: 'reader', Rules });
    const { SecretID } = JSON.parse(
      await old.send('PUT', '/v1/acl/token', { Policies: [{ Name: 'reader' }] }),
    );
    const limited = run('diff', `-old-token=${SecretID}`);
    expect(await limited.exited, limited.output()).toMatchObject({ code: 2 });
    expect(limited.output()).toMatch(/^ACLs, .* were not compared: the token for OLD lacks acl:write$/m);
    expect(limited.output()).toContain('+ keys: only-here');
  });

  test('a conflicting key is replaced only with -overwrite', async () => {
    expect(await imported('-apply', '-only=kv')).toContain('left unchanged (see -overwrite): 1\n');
    expect(JSON.parse(await present.send('GET', '/v1/kv/many/0'))).toMatchObject([{ Flags: 1 }]);
    expect(await imported('-apply', '-only=kv', '-overwrite')).toContain('Wrote 1 of 1 differences');
    expect(JSON.parse(await present.send('GET', '/v1/kv/many/0'))).toMatchObject([{ Flags: 0 }]);
  });

  test("a rerun updates what it imported, and the cluster's own objects only with -overwrite", async () => {
    const defaults = (Name: string, Protocol: string) => ({ Kind: 'service-defaults', Name, Protocol });
    await present.send('PUT', '/v1/config', defaults('own', 'grpc'));
    await old.send('PUT', '/v1/config', defaults('own', 'http'));
    await old.send('PUT', '/v1/config', defaults('db', 'http'));
    expect(await imported('-apply', '-only=config')).toContain(
      'Conflict: config entries: service-defaults/own',
    );
    expect(await present.send('GET', '/v1/config/service-defaults/db')).toContain('"http"');
    expect(await present.send('GET', '/v1/config/service-defaults/own')).toContain('"grpc"');
    await imported('-apply', '-only=config', '-overwrite');
    expect(await present.send('GET', '/v1/config/service-defaults/own')).toContain('"http"');
  });

  test('-follow replicates changes and preserves writes to the new cluster', async () => {
    const following = importing('-apply', '-follow');
    await eventually(() => following.output().includes('Following'), 'the first comparison');
    expect(await present.send('GET', '/v1/acl/tokens')).not.toContain(revoked);
    await present.send('PUT', '/v1/kv/many/1', 'by a client of the new cluster');
    await old.send('PUT', '/v1/kv/many/2', 'later');
    await old.send('DELETE', '/v1/kv/many/3');
    await old.send('PUT', '/v1/acl/policy', { Name: 'later', Rules: '' });
    await old.send('PUT', '/v1/catalog/register', { Node: 'outside', Address: '10.0.0.10' });
    const address = () => present.send('GET', '/v1/catalog/node/outside');
    await eventually(async () => (await address()).includes('"10.0.0.10"'), 'the new address');
    await old.send('PUT', '/v1/catalog/deregister', { Node: 'outside' });
    await eventually(
      async () => (await present.send('GET', '/v1/kv/many/2?raw')) === 'later',
      'the new value',
    );
    await eventually(
      () => present.send('GET', '/v1/kv/?keys').then((keys) => !keys.includes('many/3"')),
      'the key to go',
    );
    await eventually(
      async () => (await present.send('GET', '/v1/health/service/db')) === '[]',
      'the node to go',
    );
    await eventually(
      async () => (await present.send('GET', '/v1/acl/policies')).includes('"later"'),
      'the policy',
    );
    expect(await present.send('GET', '/v1/kv/many/1?raw')).toBe('by a client of the new cluster');
    await following.stop('SIGINT');
    expect(await following.exited).toEqual({ code: 0, signal: null });
  });

  describe('-mirror', () => {
    const MIGRATION = '/v1/internal/proconsul/migration';
    const state = async () => JSON.parse(await present.send('GET', MIGRATION));
    const command = async (args, at = present.url, token = NEW_TOKEN) => {
      const env = { CONSUL_HTTP_ADDR: at, CONSUL_HTTP_TOKEN: token };
      const process = startProcess({ name: args[0], args: [AGENT_PROGRAM, ...args], env });
      await process.exited;
      return process.output();
    };
    const importers = [];
    const mirroring = async (...args) => {
      const importer = importing('-apply', '-mirror', '-overwrite', ...args);
      importers.push(importer);
      await eventually(() => importer.output().includes('Mirroring'), 'the first pass');
      return importer;
    };
    afterAll(() => Promise.all(importers.map((importer) => importer.stop('SIGKILL'))));

    test.each([[[]], [['-apply']]])('%j refuses a target without the migration API', async (flags) => {
      const args = ['import', '-mirror', ...flags, `-old-token=${NEW_TOKEN}`, present.url];
      expect(await command(args, old.url, OLD_TOKEN)).toContain('not available with Consul');
    });

    test('fails if a restored snapshot predates the migration', async () => {
      const file = join(folder.path, 'before.snap');
      await command(['snapshot', 'save', file]);
      const importer = await mirroring();
      await command(['snapshot', 'restore', file]);
      expect(await importer.exited).toMatchObject({ code: 1 });
      expect(importer.output()).toContain('Each key keeps its home: start the importer again');
      expect(await command(['kv', 'put', 'unmoved', 'x'])).toContain('is still Consul');
    });

    test('reports that Consul is silent, and keeps copying after its connections break', async () => {
      const sockets = [];
      let isSilent = false;
      const proxy = createServer((socket) => {
        const upstream = connect(Number(new URL(old.url).port), '127.0.0.1');
        for (const each of [socket, upstream]) sockets.push(each.on('error', () => each.destroy()));
        if (!isSilent) socket.pipe(upstream).pipe(socket);
      });
      await once(proxy.listen(0, '127.0.0.1'), 'listening');
      const { port } = proxy.address() as AddressInfo;
      const flags = ['-apply', '-mirror', '-overwrite', `-old-token=${OLD_TOKEN}`];
      const importer = startProcess({
        name: 'import',
        args: [AGENT_PROGRAM, 'import', ...flags, `http://127.0.0.1:${port}`],
        env: { CONSUL_HTTP_ADDR: present.url, CONSUL_HTTP_TOKEN: NEW_TOKEN },
      });
      importers.push(importer);
      await eventually(() => importer.output().includes('Mirroring'), 'the first pass');
      isSilent = true;
      for (const socket of sockets) socket.unpipe();
      const env = { CONSUL_HTTP_ADDR: present.url, CONSUL_HTTP_TOKEN: NEW_TOKEN };
      const [status, doctor] = [['move', '-status'], ['doctor']].map((args) =>
        startProcess({ name: args[0], args: [AGENT_PROGRAM, ...args], env }),
      );
      const reason = `not copying: cannot reach the old cluster: http://127.0.0.1:${port} did not respond`;
      expect(await status.exited, status.output()).toMatchObject({ code: 2 });
      expect(status.output()).toContain(reason);
      expect(await doctor.exited).toMatchObject({ code: 1 });
      expect(doctor.output()).toContain(reason);
      isSilent = false;
      for (const socket of sockets) socket.destroy();
      await old.send('PUT', '/v1/kv/after-break', '');
      await eventually(
        async () => (await present.send('GET', '/v1/kv/?keys')).includes('after-break'),
        'the copy',
      );
      await importer.stop('SIGINT');
      proxy.close();
      expect(await importer.exited).toMatchObject({ code: 0 });
    });

    test('is abandoned by -finish before any key has moved', async () => {
      await mirroring();
      expect(await imported('-finish')).toContain('abandoned');
      expect(await state()).toMatchObject({ Importer: '', Homes: [{ Prefix: '', Home: 'consul' }] });
    });

    test('is ended by -finish -force, which removes stand-ins and lists frozen copies', async () => {
      const importer = await mirroring();
      await old.send('PUT', '/v1/agent/service/register', { Name: 'unmoved' });
      const nodes = () => present.send('GET', '/v1/catalog/nodes');
      await eventually(async () => (await nodes()).includes('"old"'), 'the copy');
      const NodeMeta = { [STAND_IN_META.node]: 'm', [STAND_IN_META.lifetimeMs]: '3600000' };
      await present.send('PUT', '/v1/catalog/register', { Node: 'm-moving', Address: '10.0.0.1', NodeMeta });
      const output = await command(['import', '-finish', '-force']);
      expect(await state()).toMatchObject({ Importer: '', Homes: [] });
      expect(await present.send('PUT', '/v1/kv/after', '')).toBe('true');
      expect(output).toContain('no longer updated here: old\n');
      expect(await importer.exited).toMatchObject({ code: 0 });
      expect(await nodes()).not.toContain('m-moving');
    });

    test('does not take the keys back when a service manager restarts it after the end', async () => {
      const again = importing('-apply', '-mirror');
      importers.push(again);
      expect(await again.exited).toMatchObject({ code: 1 });
      expect(again.output()).toContain('pass -force');
      expect(await state()).toMatchObject({ Homes: [] });
    });

    test('is ended by -finish after all keys have moved, and not while an object is missing', async () => {
      const importer = await mirroring('-force');
      expect(await command(['move', '-prefix='])).toContain('is the home of all keys');
      await importer.stop('SIGKILL');
      const query = (Service) => ({ Name: 'both', Service: { Service } });
      const { ID } = JSON.parse(await present.send('POST', '/v1/query', query('new')));
      await old.send('POST', '/v1/query', query('old'));
      const refused = importing('-finish');
      expect(await refused.exited).toMatchObject({ code: 1 });
      expect(refused.output()).toContain('Conflict: prepared queries: both: exists in this cluster');
      await present.send('DELETE', `/v1/query/${ID}`);
      expect(await imported('-finish')).toContain('finished');
      expect(await present.send('GET', '/v1/query/both/explain')).toContain('"Service":"old"');
      expect(await state()).toMatchObject({ Importer: '', Homes: [] });
    });
  });
});
