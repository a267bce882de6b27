import { expect, onTestFinished, test } from 'vitest';
import { Metrics } from '../lib/metrics.ts';
import { prometheusText } from '../lib/prometheus-text.ts';
import { catalogRegister, configEntryApply, kvApply, sessionRenew } from '../rpc/endpoints.ts';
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
  ];
  const eachAt = (value: number) => Object.fromEntries(counts.map((name) => [`${name}_count`, value]));
  expect(series()).toMatchObject({
    ...eachAt(0),
    snapshot_agent_failure: 0,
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
  expect(series()).toMatchObject({
    ...eachAt(1),
    fsm_config_entry_service_defaults_count: 1,
    server_isLeader: 1,
    raft_peers: 1,
    state_kv_entries: 1,
    // With the server's own `consul` service.
    state_services: 2,
  });
});
