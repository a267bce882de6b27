/**
 * Secured servers with a 256 MB heap and the default quota survive floods through the gateway. No request may fail, and
 * beside other suites a server with a full heap stalls for long enough that the gateway gives up on it.
 *
 * @module-tag faults
 * @module-tag nightly
 */

import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { LocalCluster } from '../../../launch/local-cluster.ts';
import { CURRENT } from '../../../launch/member.ts';
import { eventually, eventuallyHolds } from '../../../shared/testing/eventually.ts';

const smallKeys = (n) =>
  Array.from({ length: 64 }, (_, i) => ({
    KV: { Verb: 'set', Key: `flood/${n}/${i}`.padEnd(200, 'k'), Value: btoa('v'.repeat(100)) },
  }));

/** Each bound is several times what fits. */
const FLOODS = [
  { requests: 12_000, request: (n) => ['txn', smallKeys(n)] },
  { requests: 1000, request: (n) => [`kv/flood/${n}`, 'v'.repeat(400_000)] },
];

test('when keys fill the quota, registrations, sessions, locks and ACL edits each have bounded room', async () => {
  await using cluster = new LocalCluster();
  const { call } = await startWithSmallQuota(cluster);
  const policy = await call('acl/policy', { Name: 'team' });
  // It overshoots the quota by more than all reserves together.
  await call('kv/large', 'v'.repeat(520_000));
  const session = await call('session/create', {});
  for (const [path, body] of [
    ['kv/new', 1],
    [`kv/new?acquire=${session.ID}`, 'v'.repeat(3000)],
    ['txn', [{ Node: { Verb: 'set', Node: { Node: 'n', Address: '192.0.2.1' } } }, ...smallKeys(0).slice(1)]],
  ])
    await expect(call(path, body), path).rejects.toThrow(' 507 ');

  for (const request of [
    (n) => ['agent/service/register', { Name: `web-${n}`, Check: { TTL: '1h' } }],
    () => ['session/create', {}],
    (n) => [`kv/locks/${n}?acquire=${session.ID}`, 'holder'],
    () => ['acl/token', {}],
  ]) {
    expect(await call(...request('first'))).not.toBe(false);
    await fill(call, { request, requests: 200 });
  }
  await call(`acl/policy/${policy.ID}`, { Name: 'team', Rules: 'key_prefix "" { policy = "deny" }' });
});

test('maintenance mode takes effect above the quota', async () => {
  await using cluster = new LocalCluster();
  const { server, call } = await startWithSmallQuota(cluster);
  await call('agent/service/register', { Name: 'floating' });
  await cluster.call(server, 'agent/service/register', { Name: 'local' });
  await fillQuotaAndCatalogReserve(call);

  const check = { CheckID: '_service_maintenance:local', Name: 'm', ServiceID: 'local' };
  for (const Check of [
    { ...check, CheckID: '_service_maintenance:other' },
    { ...check, Notes: 'n'.repeat(9000) },
  ])
    await expect(call('catalog/register', { Node: 'server1', SkipNodeUpdate: true, Check })).rejects.toThrow(
      ' 507 ',
    );
  for (const enable of [true, false]) {
    for (const path of ['service/maintenance/floating', 'service/maintenance/local', 'maintenance'])
      await call(`agent/${path}?enable=${enable}`, {});
    await eventuallyHolds(async () =>
      expect(await call('health/state/critical')).toHaveLength(enable ? 3 : 0),
    );
  }
});

test('an unchanged registration is accepted above the quota, which a reload can raise', async () => {
  await using target = createServer((_, response) => response.end('healthy')).listen(0, '127.0.0.1');
  await once(target, 'listening');
  await using cluster = new LocalCluster();
  const { server, call } = await startWithSmallQuota(cluster);
  const Check = { HTTP: `http://127.0.0.1:${target.address().port}/`, Interval: '1s' };
  await call('agent/service/register', { Name: 'web', Check });
  await eventually(async () => (await call('health/service/web?passing')).length === 1);
  await fillQuotaAndCatalogReserve(call);

  await call('agent/service/register', { Name: 'web', Check });
  const grown = { Name: 'web', Check, Tags: ['new'] };
  await expect(call('agent/service/register', grown)).rejects.toThrow(' 507 ');

  const file = join(cluster.folder, 'server1.json');
  const limits = { state_max_bytes: 4_000_000, kv_max_value_size: 1000 };
  writeFileSync(file, JSON.stringify({ ...JSON.parse(readFileSync(file, 'utf8')), limits }));
  const { output } = await cluster.cli(server, ['reload']);
  expect(output).toContain('only after a restart: limits.kv_max_value_size\n');
  await call('agent/service/register', grown);
  await eventuallyHolds(() => {
    expect(server.process.output()).toMatch(/storage quota: bytes=4000000/);
    expect(server.process.output()).toMatch(/after a restart: settings="?limits.kv_max_value_size"?\n/);
  });
});

test('growth gets 507 while reads, deletes, health updates, renewals and snapshots continue', async () => {
  vi.stubEnv('NODE_OPTIONS', '--max-old-space-size=256');
  onTestFinished(() => void vi.unstubAllEnvs());
  await using cluster = new LocalCluster();
  await cluster.init(CURRENT, 3);
  const servers = [];
  for (const n of [1, 2, 3])
    servers.push(await cluster.agent(`server${n}`, { performance: { raft_multiplier: 10 } }));
  const gateway = await cluster.gateway('gateway');
  for (const machine of [...servers, gateway]) await machine.run(CURRENT);
  const call = (...args) => cluster.call(gateway, ...args);
  await eventually(async () => (await call('catalog/nodes')).length === 3);
  const service = (ID) => ({ ID, Name: 'web', Address: '127.0.0.9', Check: { TTL: '1h' } });
  await call('agent/service/register', service('floating'));
  await cluster.call(servers[0], 'agent/service/register', service('local'));
  const session = await call('session/create', { TTL: '1h' });
  await call('kv/lock', 1);

  for (const [round, flood] of FLOODS.entries()) {
    await fill(call, flood);
    for (const [path, body] of [
      ['kv/new', 1],
      ['kv/lock', 1000],
    ])
      await expect(call(path, body), path).rejects.toThrow(/ 507 .*limits.state_max_bytes/);
    await call('acl/token', {});
    await fill(call, { requests: 1000, request: (n) => largeCheck(`${round}-${n}`) });
    await expect(call('agent/service/register', service('new'))).rejects.toThrow(' 507 ');
    // An agent accepts a registration that it cannot sync, which must not block its other updates.
    await cluster.call(servers[0], 'agent/service/register', { Name: `a-pending-${round}` });
    const update = { Status: ['passing', 'critical'][round], Output: 'long'.repeat(100 + round) };
    for (const id of ['floating', 'local']) await call(`agent/check/update/service:${id}`, update);
    await eventuallyHolds(async () =>
      expect(await call('health/checks/web')).toMatchObject([update, update]),
    );
    expect(await call(`session/renew/${session.ID}`, {})).toHaveLength(1);
    expect(await call(`kv/lock?acquire=${session.ID}`, 2)).toBe(true);
    if (round === 0) {
      // The metrics that doctor reads are those of the last complete interval.
      await eventually(
        async () => (await cluster.cli(servers[0], ['doctor'])).output.includes('storage-quota: server1'),
        'the finding',
        2000,
      );
      const body = await (await cluster.fetch(servers[0], 'snapshot')).arrayBuffer();
      const restored = await cluster.fetch(servers[0], 'snapshot', { method: 'PUT', body });
      expect([restored.status, await restored.text()]).toEqual([200, '']);
      await expect(call('kv/new', 1)).rejects.toThrow(' 507 ');
    }
    expect(await call('kv/flood/?recurse', {}, 'DELETE')).toBe(true);
    expect(await call(`kv/after-${round}`, 1)).toBe(true);
  }
  expect(servers.map((server) => server.process.isRunning())).toEqual([true, true, true]);
});

test('a server loads data above a lowered quota', async () => {
  await using cluster = new LocalCluster();
  const server = await cluster.agent('n1', { server: true, bootstrap: true });
  await server.run(CURRENT);
  await eventually(() => cluster.call(server, 'kv/a', 1));
  await server.process.stop();
  const limited = await cluster.agent('n1', {
    server: true,
    bootstrap: true,
    retry_join: [],
    limits: { state_max_bytes: 1 },
  });
  await limited.run(CURRENT);
  expect(await eventually(() => cluster.call(limited, 'kv/a?raw'))).toBe(1);
  await expect(cluster.call(limited, 'kv/b', 1)).rejects.toThrow('limits.state_max_bytes is 1.');
  for (const path of ['kv/a', 'kv/absent', 'kv/absent/?recurse'])
    expect(await cluster.call(limited, path, {}, 'DELETE')).toBe(true);
});

async function startWithSmallQuota(cluster) {
  await cluster.init(CURRENT, 1);
  const server = await cluster.agent('server1', { limits: { state_max_bytes: 400_000 } });
  const gateway = await cluster.gateway('gateway');
  for (const machine of [server, gateway]) await machine.run(CURRENT);
  const call = (...args) => cluster.call(gateway, ...args);
  await eventually(async () => (await call('catalog/nodes')).length === 1);
  return { server, call };
}

function largeCheck(Name: string) {
  return [
    'catalog/register',
    { Node: 'filler', Address: '192.0.2.1', Check: { Name, Status: 'passing', Notes: 'n'.repeat(200_000) } },
  ];
}

async function fillQuotaAndCatalogReserve(call) {
  await call('kv/large', 'v'.repeat(450_000));
  await call(...largeCheck('large'));
}

async function fill(call, { request, requests }) {
  let next = 0;
  const write = async () => {
    while (next < requests) await call(...request(next++));
  };
  await Promise.all(Array.from({ length: 8 }, () => expect(write()).rejects.toThrow(' 507 ')));
}
