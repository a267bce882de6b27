import { expect, onTestFinished, test } from 'vitest';
import { realEnv } from '../../shared/env.ts';
import { Metrics } from '../lib/metrics.ts';
import { prometheusText } from '../lib/prometheus-text.ts';
import {
  catalogRegister,
  catalogServiceNodes,
  configEntryApply,
  configEntryGet,
  healthServiceNodes,
  kvApply,
  sessionRenew,
} from '../rpc/endpoints.ts';
import { replicationMetrics } from './raft-metrics.ts';
import { registration, service } from './testing/samples.ts';
import { TestCluster } from './testing/test-cluster.ts';

const HERE = { datacenter: '', token: '' };

test("a server's metrics start at 0 and follow its writes and snapshots", async () => {
  const cluster = new TestCluster();
  onTestFinished(() => cluster.stop());
  const metrics = new Metrics({ prometheusRetentionMs: 60_000 });
  const { server } = await cluster.addServer('n1', { bootstrap: true, metrics });
  await cluster.leader();
  const series = () =>
    Object.fromEntries(
      [...prometheusText(metrics).matchAll(/^consul_(\S+) (\S+)$/gm)].map(([, name, value]) => [
        name,
        Number(value),
      ]),
    );
  const counts = [
    'kvs_apply',
    'session_renew',
    'config_entry_apply',
    'raft_fsm_snapshot',
    'raft_snapshot_persist',
    'raft_snapshot_create',
    'config_entry_get',
    'fsm_config_entry_service_defaults',
  ];
  const eachAt = (value: number) => Object.fromEntries(counts.map((name) => [`${name}_count`, value]));
  expect(series()).toMatchObject({
    ...eachAt(0),
    snapshot_agent_failure: 0,
    health_service_not_found_all: 0,
    rpc_rate_limit_exceeded: 0,
    'floating_second_opinions{verdict="overruled"}': 0,
  });

  await server.write(
    kvApply,
    { verb: 'set', key: 'a', value: Buffer.of(1), flags: 0, index: 0, session: '' },
    HERE,
  );
  await server.write(sessionRenew, { id: '00000000-0000-0000-0000-000000000000' }, HERE);
  await server.write(configEntryApply, { op: 'delete', kind: 'service-defaults', name: 'web' }, HERE);
  for (const node of ['a', 'b'])
    await server.write(
      catalogRegister,
      registration(node, { Service: service('web', 'web', { Tags: ['x', 'y'] }) }),
      HERE,
    );
  await server.raft.takeSnapshot();
  const query = { service: 'web', tags: ['y', 'x'], kind: 'service', filter: '', near: '', nodeMeta: {} };
  const missing = { ...query, service: 'db', tags: [], passingOnly: false };
  for (const consistency of ['default', 'stale', 'consistent'])
    await server.readJson(catalogServiceNodes, query, { ...HERE, consistency, pretty: false });
  await server.read(catalogServiceNodes, query, { ...HERE, consistency: 'default', minIndex: 1, waitMs: 1 });
  await server.readLocal(healthServiceNodes, missing, '');
  await server.read(
    configEntryGet,
    { kind: 'service-defaults', name: 'web' },
    { ...HERE, consistency: 'default' },
  );
  expect(series()).toMatchObject({
    ...eachAt(1),
    'catalog_service_query{service="web"}': 4,
    'catalog_service_query_tags{service="web",tag="x,y"}': 4,
    catalog_service_not_found_all: 0,
    'health_service_not_found{service="db"}': 1,
    raft_candidate_electSelf_count: 1,
    raft_leader_dispatchNumLogs: expect.any(Number),
    raft_commitNumLogs: expect.any(Number),
    'state_billable_service_instances{datacenter="dc1"}': 2,
    'state_connect_instances{datacenter="dc1",kind="connect-proxy"}': 0,
    server_isLeader: 1,
    raft_peers: 1,
    'state_kv_entries{datacenter="dc1"}': 1,
    'consul_state_kv_entries{datacenter="dc1"}': 1,
    // With the server's own `consul` service.
    'state_services{datacenter="dc1"}': 2,
  });
});

test("a peer's series exist at 0 while it is in the Raft configuration", () => {
  const metrics = new Metrics({ prometheusRetentionMs: 60_000 });
  const observer = replicationMetrics(metrics, realEnv.clock);
  const logs = () => prometheusText(metrics).match(/^consul_raft_replication_appendEntries_logs.*/gm);
  observer.configured(['a', 'b']);
  observer.sent('a', 3);
  observer.configured(['a', 'c']);
  observer.sent('b', 1);
  expect(logs()?.map((line) => line.replace(/.*_logs/, ''))).toEqual([
    '{peer_id="a"} 3',
    '{peer_id="c"} 0',
    '_a 3',
    '_c 0',
  ]);
});
