/**
 * Data directories and archives written by the real builds of earlier releases open whole.
 *
 * @module-tag default-tier
 */

import { expect, test } from 'vitest';
import { LocalCluster } from '../../../launch/local-cluster.ts';
import { CURRENT } from '../../../launch/member.ts';
import { levelOfSnapshot } from '../../../node/state/snapshots/snapshot.ts';
import { eventually, eventuallyHolds } from '../../../shared/testing/eventually.ts';
import { MIN_PEER_LEVEL } from '../../../shared/wire/protocol-level.ts';
import { releaseBuild, TIER_RELEASES } from '../../releases.ts';
import { stateOf } from './server-state.ts';

const STATE = ['kv/?recurse', 'health/service/db', 'session/list', 'query', 'config/service-defaults'];
const ACLS = ['acl/tokens', 'acl/policies', 'acl/roles'];
const AGENT = ['agent/services', 'agent/checks'];
const HISTORY = 'history?kind=key';
const SNAPSHOTTING = { raft_snapshot_threshold: 1, raft_snapshot_interval: '1s', raft_trailing_logs: 1 };

const cases = TIER_RELEASES.flatMap((version) => [
  [version, 'log'],
  [version, 'snapshot'],
]);

test.each(cases)(
  'the archive and the data directory of %s, with the state in the %s',
  async (version, place) => {
    await using cluster = new LocalCluster();
    const hasAcls = version !== '0.1.0';
    if (hasAcls) await cluster.init(releaseBuild(version), 1);
    const single = { server: true, bootstrap_expect: 1, retry_join: [] };
    const server = await cluster.agent('server1', { ...single, ...(place === 'snapshot' && SNAPSHOTTING) });
    await server.run(releaseBuild(version));
    await fill(cluster, server, hasAcls);
    const state = [...STATE, ...(hasAcls ? ACLS : [])];
    const all = [...state, ...AGENT, ...(hasAcls ? [HISTORY] : [])];
    const read = async (machine, paths) =>
      Object.fromEntries(
        await Promise.all(paths.map(async (path) => [path, await cluster.call(machine, path)])),
      );
    const written = await read(server, all);
    for (const path of all) expect(Object.keys(written[path]), path).not.toEqual([]);
    const body = await (await cluster.fetch(server, 'snapshot')).arrayBuffer();
    if (place === 'snapshot') {
      const raft = async () => (await cluster.call(server, 'agent/self')).Stats.raft;
      const applied = Number((await raft()).applied_index);
      await eventually(async () => Number((await raft()).last_snapshot_index) >= applied);
    }

    await server.run(CURRENT, 'SIGKILL');
    await eventually(async () => 'floating' in (await cluster.call(server, 'agent/services')));
    expect(await eventually(() => read(server, all))).toMatchObject(written);

    const empty = await cluster.agent('empty', single, 'server1');
    await empty.run(CURRENT);
    await eventually(() => cluster.call(empty, 'kv/replaced', 1));
    expect((await cluster.fetch(empty, 'snapshot', { method: 'PUT', body })).status).toBe(200);
    expect(await read(empty, state)).toEqual(await read(server, state));
    await eventuallyHolds(async () =>
      expect(await cluster.call(empty, 'catalog/service/floating')).toMatchObject([{ Node: 'empty' }]),
    );
  },
);

test.each(TIER_RELEASES)('two of three stopped servers of %s return', async (version) => {
  await using cluster = new LocalCluster();
  const hasAcls = version !== '0.1.0';
  if (hasAcls) await cluster.init(releaseBuild(version), 3);
  const servers = [];
  for (const n of [1, 2, 3]) {
    const retry_join = servers.map(({ gossipAddress }) => gossipAddress);
    const settings = {
      server: true,
      bootstrap_expect: 3,
      retry_join,
      // Otherwise the leader soon removes the missing server, after which the level rises anyway.
      autopilot: { cleanup_dead_servers: false, min_quorum: 3 },
    };
    servers.push(await cluster.agent(`server${n}`, settings));
  }
  for (const server of servers) await server.run(releaseBuild(version));
  const [first, second] = servers;
  await eventually(async () => (await cluster.call(first, 'catalog/nodes')).length === 3);
  await fill(cluster, first, hasAcls);
  const written = await cluster.call(first, 'kv/?recurse');
  await Promise.all(servers.map((server) => server.crash()));

  for (const server of [first, second]) await server.run(CURRENT);
  expect(await eventually(() => cluster.call(second, 'kv/?recurse'))).toMatchObject(written);
  // The missing server holds back every level above the floor.
  await eventually(async () => levelOfSnapshot(await stateOf(cluster, first)) === MIN_PEER_LEVEL);

  await eventually(() => cluster.call(first, 'agent/service/maintenance/floating?enable=true&for=1s', {}));
  const changes = () => cluster.call(second, 'history?service=floating');
  await eventuallyHolds(async () => {
    expect(JSON.stringify(await changes())).toContain('_service_maintenance:floating');
    expect(await cluster.call(second, 'health/checks/floating')).toEqual([]);
  });
  expect(await cluster.call(first, 'status/peers')).toHaveLength(3);
});

async function fill(cluster, server, hasAcls) {
  const call = (...args) => cluster.call(server, ...args);
  await eventually(async () => (await call('catalog/nodes')).length > 0);
  await call('catalog/register', {
    Node: 'external',
    Address: '127.0.0.9',
    Service: { Service: 'db', Port: 5432, Tags: ['a'], Meta: { 'team-name': '数据' } },
    Check: { CheckID: 'db', Name: 'db', ServiceID: 'db', Status: 'warning', Output: 'slow' },
  });
  const session = await call('session/create', { Node: 'external', Checks: ['db'], NodeChecks: [] });
  await call(`kv/lock?acquire=${session.ID}`, 'holder');
  await call('kv/café/large?flags=42', 'x'.repeat(100_000));
  await call('query', { Name: 'q', Service: { Service: 'db' } }, 'POST');
  await call('config', { Kind: 'service-defaults', Name: 'db', Protocol: 'http' });
  await call('agent/service/register', { Name: 'local', Port: 80, Check: { TTL: '1h' } });
  await call('agent/check/pass/service:local?note=fine', {});
  const headers = { 'X-Consul-Token': cluster.token, 'X-Proconsul-Floating': '1' };
  const body = JSON.stringify({ Name: 'floating', Address: '127.0.0.9', Port: 81 });
  expect(
    (await cluster.fetch(server, 'agent/service/register', { method: 'PUT', headers, body })).status,
  ).toBe(200);
  if (!hasAcls) return;
  await call('acl/policy', { Name: 'p', Rules: 'key "lock" { policy = "read" }' });
  await call('acl/role', { Name: 'r', Policies: [{ Name: 'p' }] });
  await call('acl/token', { Roles: [{ Name: 'r' }], ServiceIdentities: [{ ServiceName: 'db' }] });
}
