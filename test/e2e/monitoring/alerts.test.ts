/** Evaluates monitoring/alerts.yml with Prometheus: each alert fires on its condition and only then. */

import { spawnSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, describe, expect, test } from 'vitest';
import { parse } from 'yaml';
import { temporaryFolder } from '../agent-process.ts';
import { findPrometheus } from '../tools.ts';

const prometheus = findPrometheus();
const RULES = join(import.meta.dirname, '../../../monitoring/alerts.yml');

const agent = '{instance="n1"}';
const gateway = 'instance="g1"';
const HEALTHY_SERIES: Readonly<Record<string, string>> = {
  [`consul_autopilot_healthy${agent}`]: '1x60',
  [`consul_autopilot_failure_tolerance${agent}`]: '1x60',
  'up{job="proconsul-agents",instance="n1"}': '1x60',
  'up{job="proconsul-gateways",instance="g1"}': '1x60',
  [`consul_state_bytes${agent}`]: '79x60',
  [`consul_state_max_bytes${agent}`]: '100x60',
  'process_open_fds{job="proconsul-agents",instance="n1"}': '819x60',
  'process_max_fds{job="proconsul-agents",instance="n1"}': '1024x60',
  // Another program that the same Prometheus scrapes.
  'process_open_fds{job="web",instance="w1"}': '1024x60',
  'process_max_fds{job="web",instance="w1"}': '1024x60',
  [`proconsul_gateway_open_fds{process="1",${gateway}}`]: '100x60',
  [`proconsul_gateway_max_fds{process="1",${gateway}}`]: '1024x60',
  [`consul_raft_state_leader${agent}`]: '1x60',
  [`consul_raft_boltdb_storeLogs_sum${agent}`]: '0+100x60',
  [`consul_raft_boltdb_storeLogs_count${agent}`]: '0+20x60',
  [`consul_raft_replica_undecided${agent}`]: '0x60',
  [`consul_raft_replica_mismatches${agent}`]: '1x60',
  [`consul_callers_delayed${agent}`]: '0+60x60',
  [`consul_server_foreign_servers${agent}`]: '0x60',
  // A syncer restarts.
  [`consul_kubernetes_unconfirmed${agent}`]: '0x20 9 0x38',
  // Someone corrects a row after ten minutes.
  'proconsul_apply_skipped_rows{job="proconsul-apply",instance="a1"}': '0x20 1x10',
  // An inventory is down for ten minutes.
  'proconsul_apply_ready{job="proconsul-apply",instance="a1"}': '1x20 0x10',
  [`consul_raft_disk_full${agent}`]: '0x60',
  [`consul_raft_disk_stalled${agent}`]: '0x60',
  [`consul_snapshot_agent_failure${agent}`]: '2x60',
  [`consul_snapshot_agent_interval${agent}`]: '3600x60',
  [`consul_snapshot_agent_age${agent}`]: '3000+60x60',
  // A former leader, and a server that has never led.
  'consul_snapshot_agent_age{instance="n2"}': '90000+60x60',
  'consul_snapshot_agent_age{instance="n3"}': '-1x60',
  [`consul_agent_tls_cert_expiry${agent}`]: '8640000-60x60',
  'consul_wan_alive_servers{instance="n1",remote="dc2"}': '1x60',
  [`consul_leader_replication_acl_tokens_status${agent}`]: '1x60',
  [`consul_serf_member_failed${agent}`]: '1x60',
  [`consul_memberlist_health_score${agent}`]: '0x60',
  [`proconsul_gateway_pool_nodes{state="usable",${gateway}}`]: '3x60',
  [`proconsul_gateway_outage{${gateway}}`]: '0x60',
  [`proconsul_gateway_requests_total{code="2xx",${gateway}}`]: '0+1000x60',
  [`proconsul_gateway_requests_total{code="5xx",${gateway}}`]: '0+1x60',
};

/** For each alert, the series that trigger it and its labels other than name and severity. */
const CASES: Readonly<Record<string, readonly [Readonly<Record<string, string>>, labels: string]>> = {
  ProconsulNoLeader: [{ [`consul_autopilot_healthy${agent}`]: '_x60' }, ''],
  ProconsulUnhandledRejections: [
    { [`consul_runtime_unhandled_rejections${agent}`]: '0x20 1x20' },
    'instance="n1"',
  ],
  ProconsulAgentGone: [
    { 'up{job="proconsul-agents",instance="n1"}': '0x60' },
    'job="proconsul-agents",instance="n1"',
  ],
  ProconsulServerUnhealthy: [{ [`consul_autopilot_healthy${agent}`]: '0x60' }, 'instance="n1"'],
  ProconsulNoSpareServer: [{ [`consul_autopilot_failure_tolerance${agent}`]: '0x60' }, 'instance="n1"'],
  ProconsulReplicasDiffer: [{ [`consul_raft_replica_undecided${agent}`]: '1x60' }, ''],
  ProconsulReplicaDiverged: [{ [`consul_raft_replica_mismatches${agent}`]: '0x5 1x55' }, 'instance="n1"'],
  ProconsulTwoClusters: [
    { 'consul_server_foreign_servers{instance="n1",own_cluster="a",other_cluster="b"}': '2x60' },
    'own_cluster="a",other_cluster="b"',
  ],
  ProconsulKubernetesSyncStopped: [{ [`consul_kubernetes_unconfirmed${agent}`]: '9x60' }, ''],
  // The process fails its passes, and then stops.
  ProconsulApplyFailing: [
    {
      'proconsul_apply_ready{job="proconsul-apply",instance="a1"}': '1x10 0x10 stale',
      'up{job="proconsul-apply",instance="a1"}': '1x21 0x10',
    },
    'job="proconsul-apply",instance="a1"',
  ],
  ProconsulApplySkipsRows: [
    { 'proconsul_apply_skipped_rows{job="proconsul-apply",instance="a1"}': '2x60' },
    'job="proconsul-apply",instance="a1"',
  ],
  ProconsulLeaderChanges: [{ [`consul_raft_failovers${agent}`]: '0x17 1x4 2x4 3x30' }, ''],
  ProconsulStorageQuota: [{ [`consul_state_bytes${agent}`]: '80x60' }, 'instance="n1"'],
  ProconsulDescriptorsLow: [
    { 'process_open_fds{job="proconsul-agents",instance="n1"}': '896x60' },
    'instance="n1"',
  ],
  ProconsulCallerOverload: [
    { [`proconsul_gateway_callers_delayed_total{event="waited",${gateway}}`]: '0+600x60' },
    gateway,
  ],
  ProconsulDiskFull: [{ [`consul_raft_disk_full${agent}`]: '1x60' }, 'instance="n1"'],
  ProconsulDiskStalled: [{ [`consul_raft_disk_stalled${agent}`]: '1x60' }, 'instance="n1"'],
  ProconsulSlowDisk: [{ [`consul_raft_boltdb_storeLogs_sum${agent}`]: '0+2000x60' }, 'instance="n1"'],
  ProconsulCertificateEnds: [{ [`consul_agent_tls_cert_expiry${agent}`]: '864000-60x60' }, 'instance="n1"'],
  ProconsulConnectRootEnded: [{ [`consul_mesh_active_root_ca_expiry${agent}`]: '0-60x60' }, 'instance="n1"'],
  ProconsulManyAgentsFail: [{ [`consul_members_failed${agent}`]: '0x25 4x35' }, ''],
  ProconsulLateGossip: [{ [`consul_memberlist_health_score${agent}`]: '3x60' }, 'instance="n1"'],
  ProconsulNoSnapshots: [{ [`consul_snapshot_agent_failure${agent}`]: '0+1x60' }, 'instance="n1"'],
  ProconsulNoBackup: [
    { [`consul_snapshot_agent_age${agent}`]: '-1x60', 'consul_snapshot_agent_age{instance="n2"}': '-1x60' },
    '',
  ],
  ProconsulBackupOld: [{ [`consul_snapshot_agent_age${agent}`]: '7000+60x60' }, ''],
  ProconsulDatacenterFailed: [
    { 'consul_wan_alive_servers{instance="n1",remote="dc2"}': '0x60' },
    'remote="dc2"',
  ],
  ProconsulAclReplicationStalled: [
    { [`consul_leader_replication_acl_tokens_status${agent}`]: '0x60' },
    'instance="n1"',
  ],
  ProconsulAuditLosesLines: [{ [`consul_audit_dropped${agent}`]: '0+5x60' }, 'instance="n1"'],
  ProconsulAgentDisagrees: [
    { 'consul_floating_broken_link{instance="n1",kind="checks-disagree",node="c1"}': '4x60' },
    'node="c1"',
  ],
  ProconsulGatewaySeesAnotherCluster: [{ [`proconsul_gateway_foreign_agents{${gateway}}`]: '1x60' }, gateway],
  ProconsulGatewayCannotReachAgent: [
    { [`proconsul_gateway_unreachable_agent{node="c1",${gateway}}`]: '1x60' },
    `node="c1",${gateway}`,
  ],
  ProconsulAgentIsolated: [
    { 'consul_floating_broken_link{instance="n1",kind="leader-unreachable",node="c1"}': '1x60' },
    'node="c1"',
  ],
  ProconsulGatewayGone: [
    { 'up{job="proconsul-gateways",instance="g2"}': '0x60' },
    'job="proconsul-gateways",instance="g2"',
  ],
  ProconsulNoGateway: [
    {
      'up{job="proconsul-gateways",instance="g1"}': '1x5',
      [`proconsul_gateway_pool_nodes{state="usable",${gateway}}`]: '3x5',
    },
    'job="proconsul-gateways"',
  ],
  ProconsulGatewayWithoutAgents: [
    { [`proconsul_gateway_pool_nodes{state="usable",${gateway}}`]: '0x60' },
    `state="usable",${gateway}`,
  ],
  ProconsulGatewayWithoutServers: [{ [`proconsul_gateway_outage{${gateway}}`]: '1x60' }, gateway],
  ProconsulGatewayErrors: [
    { [`proconsul_gateway_requests_total{code="5xx",${gateway}}`]: '0+100x60' },
    gateway,
  ],
};

interface Rule {
  readonly alert: string;
  readonly labels: { readonly severity: string };
}
const rules = (parse(readFileSync(RULES, 'utf8')) as { groups: { rules: Rule[] }[] }).groups.flatMap(
  (group) => group.rules,
);

describe.runIf(prometheus !== undefined)('alerts', () => {
  const folder = temporaryFolder();
  afterAll(() => folder.remove());

  /** @param firing the alerts expected after 30 minutes, in PromQL notation */
  function check(changes: Readonly<Record<string, string>>, firing: readonly string[]): void {
    const file = join(folder.path, 'test.yml');
    const series = Object.entries({ ...HEALTHY_SERIES, ...changes }).map(([name, values]) => ({
      series: name,
      values,
    }));
    const expected = {
      expr: 'ALERTS{alertstate="firing"}',
      eval_time: '30m',
      exp_samples: firing.map((labels) => ({ labels, value: 1 })),
    };
    const tests = [{ interval: '1m', input_series: series, promql_expr_test: [expected] }];
    writeFileSync(file, JSON.stringify({ rule_files: [RULES], evaluation_interval: '1m', tests }));
    const tool = (prometheus ?? '').replace(/prometheus$/, 'promtool');
    const { status, stderr, stdout } = spawnSync(tool, ['test', 'rules', file], { encoding: 'utf8' });
    expect(status, stdout + stderr).toBe(0);
  }

  test('no alert fires on a healthy cluster', () => check({}, []));

  test("a gateway's certificate raises the same alert as an agent's", () =>
    check({ [`proconsul_gateway_tls_cert_expiry{${gateway}}`]: '864000-60x60' }, [
      `ALERTS{alertname="ProconsulCertificateEnds",alertstate="firing",severity="warning",${gateway}}`,
    ]));

  test('one process of a gateway suffices for the alert about descriptors', () =>
    check(
      {
        [`proconsul_gateway_open_fds{process="2",${gateway}}`]: '896x60',
        [`proconsul_gateway_max_fds{process="2",${gateway}}`]: '1024x60',
      },
      [`ALERTS{alertname="ProconsulDescriptorsLow",alertstate="firing",severity="warning",${gateway}}`],
    ));

  test('no alert fires in the fourth minute of a reboot, after those of four other servers', () =>
    check(
      {
        'up{job="proconsul-agents",instance="n2"}': '1x25 0x4',
        'up{job="proconsul-gateways",instance="g2"}': '1x25 0x4',
        [`consul_autopilot_healthy${agent}`]: '1x25 0x4',
        [`consul_autopilot_failure_tolerance${agent}`]: '1x25 0x4',
        [`consul_raft_state_leader${agent}`]: '0x21 1+1x4 5x3',
        [`consul_raft_failovers${agent}`]: '1x30',
        [`consul_serf_member_failed${agent}`]: '0x21 2+2x4 10x3',
        [`consul_members_failed${agent}`]: '0x21 1x8',
        'consul_serf_member_failed{instance="n2"}': '0x21 2+2x3 stale',
        'consul_members_failed{instance="n2"}': '0x21 1x3 stale',
      },
      [],
    ));

  test('a bulk change that is delayed for three minutes fires no alert', () =>
    check({ [`consul_callers_delayed${agent}`]: '0x26 600+600x2 1800' }, []));

  test('lasting gateway errors fire five minutes after the first scrape that shows them', () =>
    check({ [`proconsul_gateway_requests_total{code="5xx",${gateway}}`]: '0x24 100+100x5' }, [
      `ALERTS{alertname="ProconsulGatewayErrors",alertstate="firing",severity="warning",${gateway}}`,
    ]));

  test('one burst of gateway errors fires no alert', () =>
    check({ [`proconsul_gateway_requests_total{code="5xx",${gateway}}`]: '0x24 1000x5' }, []));

  test.each([[[]], [['b']], [['a', 'b']]])('of two labelled clusters, %j lack a leader', (leaderless) => {
    const series = { [`consul_autopilot_healthy${agent}`]: '_x60' };
    for (const name of ['a', 'b']) {
      const labels = `{job="proconsul-agents",proconsul_cluster="${name}"}`;
      series[`up${labels}`] = '1x60';
      series[`consul_autopilot_healthy${labels}`] = leaderless.includes(name) ? '1x27 stale' : '1x60';
    }
    check(
      series,
      leaderless.map(
        (name) =>
          `ALERTS{alertname="ProconsulNoLeader",alertstate="firing",severity="critical",proconsul_cluster="${name}"}`,
      ),
    );
  });

  test("a gateway's unhandled rejection raises the same alert as an agent's", () =>
    check({ [`proconsul_gateway_unhandled_rejections_total{event="logged",${gateway}}`]: '0x20 1x20' }, [
      `ALERTS{alertname="ProconsulUnhandledRejections",alertstate="firing",severity="warning",${gateway}}`,
    ]));

  test('agents that failed long ago fire no alert', () =>
    check({ [`consul_members_failed${agent}`]: '9x60' }, []));

  test('the loss of all gateways pages after two minutes', () =>
    check({ 'up{job="proconsul-gateways",instance="g1"}': '1x27 0x2' }, [
      'ALERTS{alertname="ProconsulNoGateway",alertstate="firing",severity="critical",job="proconsul-gateways"}',
    ]));

  test.each([
    ['ProconsulLeaderChanges', 'consul_raft_state_leader'],
    ['ProconsulManyAgentsFail', 'consul_serf_member_failed'],
  ])('%s also covers a server that has only %s', (alert, counter) =>
    check({ [counter + agent]: '0+1x60' }, [
      `ALERTS{alertname="${alert}",alertstate="firing",severity="warning"}`,
    ]),
  );

  test('every alert has a test case', () => {
    expect(Object.keys(CASES).sort()).toEqual(rules.map(({ alert }) => alert).sort());
  });

  test.each(rules)('$alert fires alone', ({ alert, labels: { severity } }) => {
    const [changes, labels] = CASES[alert] ?? [{}, ''];
    const all = [`alertname="${alert}"`, 'alertstate="firing"', `severity="${severity}"`, labels];
    check(changes, [`ALERTS{${all.filter(Boolean).join(',')}}`]);
  });
});
