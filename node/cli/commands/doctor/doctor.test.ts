import { join } from 'node:path';
import { afterEach, describe, expect, test } from 'vitest';
import { formatDurationMs } from '../../../../shared/formats/durations.ts';
import { GATEWAY_CONDITIONS } from '../../../../shared/members/conditions.ts';
import { NO_MIGRATION } from '../../../../shared/model/migration.ts';
import { consumerList } from '../../../../shared/testing/consumer-list.ts';
import { stallTolerantEnv } from '../../../../shared/testing/stall-tolerant-env.ts';
import { type FakeAgent, startFakeAgent } from '../../testing/fake-agent.ts';
import { runCli as runWithOptions } from '../../testing/run-cli.ts';
import type { AgentFacts, ClusterFacts } from './facts.ts';
import { FINDINGS, WARNINGS } from './findings.ts';

const DEBUG_CONFIG = {
  ACLDefaultPolicy: 'deny',
  ACLsEnabled: true,
  AllowWriteHTTPFrom: [],
  Bootstrap: false,
  DevMode: false,
  EnableRemoteScriptChecks: false,
  HTTPAddrs: ['tcp://127.0.0.1:8500', 'unix:///run/consul.sock'],
  HTTPSAddrs: ['tcp://0.0.0.0:8501'],
  LeaveOnTerm: false,
  RPCBindAddr: 'tcp://0.0.0.0:8300',
  TLS: { HTTPS: { VerifyIncoming: false }, InternalRPC: { VerifyIncoming: true } },
  Telemetry: { DisableHostname: true, PrometheusRetentionTime: '60s' },
};

interface Changes {
  readonly settings?: object;
  readonly gossip?: object;
  readonly gauges?: Readonly<Record<string, number>>;
  readonly storeMs?: number;
  readonly disk?: object;
  readonly aheadMs?: number;
  readonly isLeader?: boolean;
}

/** Returns the facts of a healthy server with the given overrides. */
function server(name: string, changes: Changes = {}): AgentFacts {
  const { aheadMs = 0, disk, gauges = {}, gossip, settings, storeMs = 2 } = changes;
  const sample = { Count: 1, Rate: 0, Sum: storeMs, Min: storeMs, Max: storeMs, Mean: storeMs, Stddev: 0 };
  return {
    self: {
      Config: { NodeName: name, NodeID: `id of ${name}`, Server: true },
      DebugConfig: { ...DEBUG_CONFIG, ...settings },
      Stats: {
        consul: { leader: String(changes.isLeader) },
        serf_lan: { encrypted: 'true', health_score: '0', ...gossip },
      },
    },
    metrics: {
      Timestamp: '',
      Gauges: Object.entries({ 'agent.tls.cert.expiry': 90 * 86_400, ...gauges }).map(([Name, Value]) => ({
        Name: `consul.${Name}`,
        Value,
        Labels: {},
      })),
      Points: [],
      Counters: [],
      Samples: [{ Name: 'consul.raft.boltdb.storeLogs', ...sample, Labels: {} }],
    },
    host: {
      CollectionTime: 0,
      Disk: { path: '/data', usedPercent: 40, inodesUsedPercent: 2, ...disk },
    },
    clock: { aheadMs, errorMs: 10 },
  };
}

const member = (Name: string, Status = 1) => ({
  Name,
  Addr: '10.0.0.1',
  Port: 8301,
  Tags: {},
  Status,
  ProtocolMin: 1,
  ProtocolMax: 5,
  ProtocolCur: 2,
  DelegateMin: 2,
  DelegateMax: 5,
  DelegateCur: 4,
});

const quorum = (voters: number, unhealthy = 0) => ({
  FailureTolerance: Math.max(0, voters - unhealthy - Math.floor(voters / 2) - 1),
  Voters: Array.from({ length: voters }, (_, i) => `id${i}`),
  Servers: Object.fromEntries(
    Array.from({ length: voters }, (_, i) => [`id${i}`, { Name: `s${i}`, Healthy: i >= unhealthy }]),
  ),
});

const mirroring = (rest, LagMs = 0) => ({
  migration: { ...NO_MIGRATION, Importer: 'i', Source: 'old:8500', LagMs },
  problems: [],
  ...rest,
});

const HEALTHY: ClusterFacts = {
  agents: [server('n1'), server('n2'), server('n3')],
  leader: '10.0.0.1:8300',
  members: [member('n1'), member('n2'), member('n3')],
  versions: ['n1', 'n2'].map((node) => ({ node, version: '0.2.0' })),
  autopilot: quorum(3),
  // Harmless while all members share one address.
  hostBound: [{ ID: 'web', HasAddress: false, LocalChecks: ['ping'] }],
};

/** A three-server cluster with overrides applied to the second server. */
const second = (changes: Changes) => ({ agents: [server('n1'), server('n2', changes), server('n3')] });
const OPEN = { ACLsEnabled: false, HTTPAddrs: ['tcp://0.0.0.0:8500'], HTTPSAddrs: [] };

const NO_LEADER = 'the cluster has no leader and cannot accept writes';
const leaderless = (running, voters) => ({
  leader: '',
  autopilot: undefined,
  members: running.map((id) => ({ ...member(id), Tags: { id } })),
  raftServers: [1, 2, 3].map((n) => ({
    ID: `n${n}`,
    Node: `n${n}`,
    Address: `h${n}:8300`,
    Voter: n <= voters,
  })),
});

/** Each case lists exactly the findings it produces. */
const CASES: readonly (readonly [Partial<ClusterFacts>, Readonly<Record<string, string>>])[] = [
  [{ unusableTemplates: ['a template'] }, { 'unusable-template': 'a template' }],
  [
    { leader: '', autopilot: undefined },
    { 'no-leader': 'the cluster has no leader and cannot accept writes' },
  ],
  [
    { ...leaderless(['n1', 'n2'], 3), ...second({ isLeader: true }) },
    { 'cut-off': 'n1, which advertises 10.0.0.1, knows no leader, but n2 leads' },
  ],
  [leaderless(['n1'], 3), { 'no-leader': `${NO_LEADER}; start at least 1 of n2 (h2:8300), n3 (h3:8300)` }],
  [leaderless(['n1', 'n3'], 2), { 'no-leader': `${NO_LEADER}; start n2 (h2:8300)` }],
  [
    leaderless(['n1', 'n2'], 2),
    {
      'no-leader': `${NO_LEADER}; 2 of these voters must run and reach each other: n1 (h1:8300), n2 (h2:8300)`,
    },
  ],
  [
    second({ gauges: { 'raft.replica.undecided': 1 } }),
    { 'replicas-differ': 'the servers have different states, so answers depend on the server' },
  ],
  [
    second({ gauges: { 'raft.replica.diverged': 1 } }),
    { 'replica-diverged': "n2: its state differs from the majority's" },
  ],
  [second({ disk: { usedPercent: 97.4 } }), { 'disk-full': 'n2: the disk of /data is 97 % full' }],
  [
    second({ gauges: { 'raft.disk.full': 1 } }),
    { 'disk-full': 'n2: the Raft log cannot be written, because its disk is full or its quota is used up' },
  ],
  [
    { agents: [{ ...server('n2', { gauges: { 'raft.disk.stalled': 1 } }), host: undefined }] },
    { 'disk-stalled': 'n2: a write to the Raft log does not complete' },
  ],
  [
    {
      leader: '',
      serverError: 'No known Consul servers',
      members: [member('c1'), { ...member('n1', 4), Tags: { role: 'consul' } }],
      autopilot: undefined,
    },
    {
      'no-servers': 'no server responds (No known Consul servers); gossip reports n1 (10.0.0.1) failed',
      'agents-failed': 'n1 failed',
    },
  ],
  [second({ disk: { inodesUsedPercent: 90 } }), { 'disk-filling': 'n2: the disk of /data is 90 % full' }],
  [
    second({ gauges: { 'mesh.active-root-ca.expiry': -5 } }),
    { 'connect-root-ended': 'n2: the Connect root has expired' },
  ],
  [
    { gatewayConditions: [{ Kind: 'certificate-ended', Gateway: 'g' }] },
    { 'certificate-ended': 'gateway "g": a certificate has expired' },
  ],
  [
    second({ gauges: { 'agent.tls.cert.expiry': -5 } }),
    { 'certificate-ended': 'n2: a certificate has expired' },
  ],
  [
    second({ gauges: { 'agent.tls.cert.expiry': 3.5 * 86_400 } }),
    { 'certificate-ends': 'n2: a certificate expires in 3 days' },
  ],
  [
    { autopilot: quorum(3, 1) },
    {
      'server-unhealthy': 's0 is down or far behind',
      'no-spare-server': 'the cluster has 3 voters and cannot tolerate a failure',
    },
  ],
  [
    { autopilot: quorum(1) },
    { 'no-spare-server': 'the cluster has one server and cannot tolerate a failure' },
  ],
  [{ autopilot: quorum(4) }, { 'even-servers': '4 voters tolerate no more failures than 3' }],
  [
    second({ settings: { ...OPEN, EnableRemoteScriptChecks: true, AllowWriteHTTPFrom: ['10.0.0.0/8'] } }),
    {
      'scripts-for-everybody': 'n2: unauthenticated clients on port 8500 can execute commands',
      'open-api': 'n2: unauthenticated clients on port 8500 can read everything',
    },
  ],
  [
    second({ settings: { ...OPEN, HTTPAddrs: [], HTTPSAddrs: ['tcp://[::]:8501'] } }),
    { 'open-api': 'n2: unauthenticated clients on port 8501 can read and change everything' },
  ],
  [
    second({
      settings: { TLS: { HTTPS: { VerifyIncoming: false }, InternalRPC: { VerifyIncoming: false } } },
      gossip: { encrypted: 'false' },
    }),
    {
      'open-servers': 'n2: unauthenticated clients on port 8300 can read and change everything',
      'open-gossip': 'n2: gossip is not encrypted, so any host can join',
    },
  ],
  [
    second({ settings: { ACLDefaultPolicy: 'allow' } }),
    { 'allowed-by-default': 'n2: requests without a token are allowed by default' },
  ],
  [
    second({ settings: { HTTPAddrs: ['tcp://10.0.0.2:8500'] } }),
    { 'readable-tokens': 'n2: tokens are sent unencrypted to port 8500' },
  ],
  [{ failedDatacenters: ['dc2 has no leader'] }, { 'datacenter-failed': 'dc2 has no leader' }],
  [
    {
      ...second({
        gauges: { 'leader.replication.acl-policies.status': 1, 'leader.replication.acl-tokens.status': 0 },
      }),
      replication: {
        Enabled: true,
        SourceDatacenter: 'dc0',
        LastError: '2020',
        LastSuccess: '2021',
        LastErrorMessage: 'denied',
      },
    },
    { 'acl-replication-stalled': 'ACLs are not replicated from dc0: denied' },
  ],
  [{ syncRefused: ['c1'] }, { 'sync-refused': 'c1: the servers refuse its catalog updates' }],
  [{ orphanHolders: ['c1'] }, { 'orphaned-services': 'c1 keeps floating services of a lost cluster' }],
  [
    { rejectedTokens: [{ node: 'c1', kind: 'dns' }] },
    { 'token-rejected': 'c1: the servers reject its dns token' },
  ],
  [
    { unknownHealth: [{ Service: 'web', Reason: 'syncer', Subject: 'prod' }] },
    {
      'health-not-current':
        'the health of "web" is not current: no syncer confirms it for the Kubernetes cluster "prod"',
    },
  ],
  [
    { unknownHealth: [{ Reason: 'gateway', Subject: 'g1' }] },
    { 'gateway-silent': 'checks wait for heartbeats through gateway g1' },
  ],
  [{ failedChecks: ['the quorum'] }, { 'check-failed': 'could not check the quorum' }],
  [
    { gatewayConditions: [{ Kind: 'missing', Gateway: 'g' }] },
    { 'gateway-missing': 'gateway "g": it has stopped reporting' },
  ],
  [second({ gauges: { 'runtime.open_fds': 819, 'runtime.max_fds': 1024 } }), {}],
  [
    second({ gauges: { 'runtime.open_fds': 820, 'runtime.max_fds': 1024 } }),
    { 'descriptors-low': 'n2: 820 of its 1024 file descriptors are in use' },
  ],
  [{ losingLogLines: ['c1'] }, { 'log-lines-lost': 'c1: log lines were lost' }],
  [second({ settings: { ClusterRefusal: 'the reason' } }), { 'foreign-cluster': 'n2: the reason' }],
  [
    { brokenLinks: [{ Node: 'c1', Kind: 'checks-disagree', Checks: 3, Example: 'service:a' }] },
    { 'checks-disagree': 'c1: checks fail on this agent that pass on others (service:a and 2 more)' },
  ],
  [
    { brokenLinks: [{ Node: 'c1', Kind: 'gateway-unreachable', Checks: 1, Example: 'service:a' }] },
    { 'gateway-unreachable': 'c1: a gateway cannot reach this agent and relays its heartbeats (service:a)' },
  ],
  [
    { brokenLinks: [{ Node: 'c1', Kind: 'leader-unreachable', Checks: 1, Example: '' }] },
    { 'leader-unreachable': 'c1: this agent cannot reach the leader to report its checks' },
  ],
  [{ importer: mirroring({}) }, {}],
  [
    second({ gauges: { 'migration.refusing_writes': 1 } }),
    {
      'keys-not-moved':
        'writes were refused in the last minute, because their keys had not moved from Consul',
    },
  ],
  [
    { importer: mirroring({ silentMs: 20_000, problems: ['a was written'] }) },
    {
      'importer-stopped': 'the importer from old:8500 stopped or lost the new cluster 20 s ago',
      'migration-conflict': 'a was written',
    },
  ],
  [
    { importer: mirroring({ failure: 'no route' }) },
    { 'importer-stopped': 'the importer from old:8500 is not copying: no route' },
  ],
  [{ importer: mirroring({}, 61_000) }, { 'importer-stopped': 'the importer from old:8500 is 61 s behind' }],
  [{ catalogDrift: ['c1 is missing'] }, { 'catalog-mismatch': 'c1 is missing' }],
  [
    { members: [member('n1'), { ...member('n2'), Addr: '10.0.0.2' }] },
    {
      'floating-without-address': 'service "web" has no address',
      'floating-localhost-check': 'check "ping" of service "web" probes localhost',
    },
  ],
  [
    {
      clocks: [
        { name: 'gateway g1', aheadMs: -3_600_000, errorMs: 60_000 },
        { name: 'delayed', aheadMs: -40_000, errorMs: 40_000 },
        { name: 'n2', aheadMs: 3_600_000, errorMs: 0 },
      ],
    },
    { 'wrong-clock': 'the clock of gateway g1 is 1h0m0s behind that of the host that runs doctor' },
  ],
  [second({ storeMs: 80.2 }), { 'slow-disk': 'n2: Raft log writes take 80 ms' }],
  [
    { agents: [server('n1', { aheadMs: 400 }), server('n2', { aheadMs: -2100 }), server('n3')] },
    { 'clocks-differ': 'the clock of n1 is 2.5 s ahead of that of n2' },
  ],
  [
    { members: [...HEALTHY.members, ...['a', 'b', 'c', 'd', 'e', 'f'].map((name) => member(name, 4))] },
    { 'agents-failed': 'a, b, c, d, e and 1 more failed' },
  ],
  [
    second({ gossip: { health_score: '3' } }),
    { 'late-gossip': 'n2: gossip is degraded, with a health score of 3' },
  ],
  [
    { versions: ['0.3.0', '', '0.2.0', '0.3.0'].map((version, i) => ({ node: `n${i}`, version })) },
    { 'versions-differ': 'agents have the versions 0.2.0 (n2), 0.3.0 (n0, n3), unknown (n1)' },
  ],
  [second({ gauges: { 'state.bytes': 79, 'state.max_bytes': 100 } }), {}],
  [
    second({ gauges: { 'state.bytes': 80, 'state.max_bytes': 100 } }),
    { 'storage-quota': 'n2: the state takes 80 % of its quota' },
  ],
  [second({ settings: { DevMode: true } }), { 'dev-mode': 'n2: state is not persisted' }],
  [second({ settings: { Bootstrap: true } }), { 'bootstrap-left-on': 'n2: `bootstrap` is still on' }],
  [
    second({ settings: { LeaveOnTerm: true } }),
    { 'leaves-on-stop': 'n2: leaves the cluster whenever it is stopped' },
  ],
  [
    second({ settings: { Telemetry: { DisableHostname: false, PrometheusRetentionTime: '60s' } } }),
    { 'hostnames-in-metrics': 'n2: Prometheus gauge names include the hostname' },
  ],
];

const found = (facts: ClusterFacts) =>
  FINDINGS.flatMap(({ find, name }) => find(facts).map((text) => [name, text]));

describe('findings', () => {
  test('a healthy cluster has no findings', () => {
    expect(found(HEALTHY)).toEqual([]);
  });

  test.each(CASES.map((each) => [Object.keys(each[1]).join(', '), ...each] as const))(
    '%s',
    (_, changes, expected) => {
      expect(found({ ...HEALTHY, ...changes })).toEqual(Object.entries(expected));
    },
  );

  test('every finding has a test case', () => {
    expect(new Set(CASES.flatMap(([, expected]) => Object.keys(expected)))).toEqual(
      new Set(FINDINGS.map(({ name }) => name)),
    );
  });
});

describe('doctor', () => {
  const { clock } = stallTolerantEnv();
  const runCli = (args, options) => runWithOptions(args, { clock, ...options });
  const agents: FakeAgent[] = [];
  afterEach(async () => {
    await Promise.all(agents.splice(0).map((agent) => agent.close()));
  });

  const start = async (facts: AgentFacts, others: readonly object[] = [], overrides = {}) => {
    const agent = await startFakeAgent({
      'GET /v1/agent/self': { body: facts.self },
      'GET /v1/agent/metrics': { body: facts.metrics },
      'GET /v1/agent/host': () => ({ body: { ...facts.host, CollectionTime: clock.nowMs() * 1e6 } }),
      'GET /v1/agent/members': { body: HEALTHY.members },
      'GET /v1/catalog/nodes': {
        body: HEALTHY.members.map(({ Addr, Name }) => ({ Node: Name, Address: Addr })),
      },
      'GET /v1/health/state/any': { body: [] },
      'GET /v1/health/state/passing': { body: HEALTHY.members.map(({ Name }) => ({ Node: Name })) },
      'GET /v1/internal/proconsul/host-bound': { body: HEALTHY.hostBound },
      'GET /v1/internal/proconsul/conditions': { body: [] },
      'GET /v1/internal/proconsul/clocks': { body: [] },
      'GET /v1/internal/proconsul/id-conflicts': { body: [] },
      'GET /v1/internal/proconsul/definitions': { body: [] },
      'GET /v1/internal/proconsul/broken-links': { body: [] },
      'GET /v1/internal/proconsul/migration': { body: NO_MIGRATION },
      'GET /v1/catalog/datacenters': { body: ['dc1'] },
      'GET /v1/query': { body: [] },
      'GET /v1/acl/replication': { body: { Enabled: false } },
      'GET /v1/internal/ui/outages': { body: [] },
      'GET /v1/internal/ui/unknown-health': { body: [] },
      'GET /v1/consumers': { body: consumerList() },
      'GET /v1/operator/load': { body: { Tokens: [], Addresses: [], Prefixes: [], Gaps: [] } },
      'GET /v1/status/leader': { body: '"10.0.0.1:8300"' },
      'GET /v1/operator/autopilot/state': { body: HEALTHY.autopilot },
      'GET /v1/operator/autopilot/configuration': { body: { CleanupDeadServers: true, MinQuorum: 3 } },
      'GET /v1/internal/proconsul/pool': { body: others },
      ...overrides,
    });
    agents.push(agent);
    return agent;
  };
  const pooled = (node: string, address = '') => ({
    id: `id of ${node}`,
    node,
    role: 'server',
    version: '0.2.0',
    status: 'alive',
    httpAddress: address && `http://${address}`,
    httpsAddress: '',
  });

  test("queries the agent's servers and reports the unreachable ones", async () => {
    const n2 = await start(server('n2', { disk: { usedPercent: 99 } }));
    const others = [pooled('n2', n2.address), pooled('n3', n2.address), pooled('n4')];
    const target = await start(server('n1', { disk: { usedPercent: 95 } }), [
      ...others,
      { ...pooled('n5'), status: 'failed' },
    ]);
    const res = await runCli(['doctor'], target);
    expect(res).toEqual({
      code: 1,
      out:
        'disk-full: n1: the disk of /data is 95 % full\n' +
        'disk-full: n2: the disk of /data is 99 % full\n' +
        `    ${FINDINGS.find(({ name }) => name === 'disk-full').remedy}\n` +
        `Not checked: n3 itself (http://${n2.address} reaches a different agent from this host)\n` +
        'Not checked: n4 itself (no HTTP address advertised)\n',
      err: '',
    });
    expect(JSON.parse((await runCli(['doctor', '-format=json'], target)).out)).toMatchObject({
      Healthy: false,
      Findings: [
        { Name: 'disk-full', Text: 'n1: the disk of /data is 95 % full' },
        { Name: 'disk-full', Text: 'n2: the disk of /data is 99 % full' },
      ],
      Unseen: [{}, {}].map(() => expect.stringMatching(/^n[34] itself/)),
    });
  });

  test.each([
    ['with floating_hosts', { FloatingHosts: ['n1', 'n2', 'n3', 'n4'] }, {}],
    [
      'through a gateway without discovery',
      {},
      { 'x-proconsul-time': '0', 'x-proconsul-discovery': 'false' },
    ],
  ])(
    '%s, doctor and reclaim send no token to an address that is only announced',
    async (_, settings, headers) => {
      const [voter, other] = [await start(server('n2')), await start(server('n3'))];
      const announced = ['n3', 'n4'].map((name) => ({ ...pooled(name, other.address), orphans: 'lost' }));
      const Servers = [
        { ID: 'id of n2', Address: '127.0.0.1:8300', Voter: true },
        { ID: 'id of n3', Address: '127.0.0.1:8301', Voter: false },
        { ID: 'id of n4', Address: '127.0.0.4:8300', Voter: true },
      ];
      const target = await start(server('n1', { settings }), [pooled('n2', voter.address), ...announced], {
        'GET /ready': { headers, body: 'ready' },
        'GET /v1/operator/raft/configuration': { body: { Servers } },
      });
      const { out } = await runCli(['doctor', '-token=secret'], target);
      const reclaimed = await runCli(['services', 'reclaim', '-token=secret'], target);
      expect(other.requests).toEqual([]);
      expect(out.match(/(?<=^Not checked: )n\d/gm)).toEqual(['n3', 'n4']);
      expect(reclaimed).toMatchObject({
        code: 1,
        err: expect.stringContaining('against a gateway or that agent'),
      });
    },
  );

  test('reads the clock of a client that the leader has not heard from, without sending it the token', async () => {
    const date = new Date(clock.nowMs() + 48.5 * 3_600_000).toUTCString();
    const silent = await startFakeAgent({ 'GET /v1/': { status: 404, headers: { date } } });
    agents.push(silent);
    const clients = ['c1', 'remote'].map((name) => ({ ...pooled(name, silent.address), role: 'client' }));
    const members = [{ ...member('c1'), Addr: '127.0.0.1' }, member('remote')];
    const target = await start(server('n1'), clients, {
      'GET /v1/agent/members': { body: members },
      'GET /v1/catalog/nodes': { body: members.map(({ Addr, Name }) => ({ Node: Name, Address: Addr })) },
      'GET /v1/health/state/passing': { body: members.map(({ Name }) => ({ Node: Name })) },
    });
    const { out } = await runCli(['doctor', '-token=secret'], target);
    expect(out).toMatch(/^wrong-clock: the clock of c1 is 48h\w+ ahead of/);
    expect(out).toMatch(/^Not checked: the clock of remote \(/m);
    expect(silent.requests.map(({ headers }) => headers['x-consul-token'])).toEqual([undefined, undefined]);
  });

  test('examines a client with an unauthenticated API, and lists the others as not checked', async () => {
    const open = await start(server('c1', { settings: { ...OPEN, EnableRemoteScriptChecks: true } }));
    const clients = ['c1', 'c2'].map((name) => ({ ...pooled(name, open.address), role: 'client' }));
    const members = ['c1', 'c2'].map((name) => ({ ...member(name), Addr: '127.0.0.1' }));
    const target = await start(server('n1'), clients, { 'GET /v1/agent/members': { body: members } });
    const { code, out } = await runCli(['doctor', '-token=secret'], target);
    expect([code, out]).toEqual([1, expect.stringMatching(/^scripts-for-everybody: c1: /m)]);
    expect(out).toMatch(/^Not checked: the settings and disks of c2 \(/m);
    expect(open.requests.filter(({ headers }) => headers['x-consul-token'])).toEqual([]);
  });

  test.each([
    ['a server', [pooled('n2')], []],
    ['a client agent', [{ ...pooled('n2'), role: 'client' }], []],
    ['a gateway', [], [{ Kind: 'unreported', Gateway: 'n2' }]],
  ])('does not say that all is well if it cannot examine %s, but exits with 0', async (_, pool, body) => {
    const target = await start(server('n1'), pool, {
      'GET /v1/internal/proconsul/conditions': { body },
    });
    const { code, out } = await runCli(['doctor'], target);
    expect([code, out]).toEqual([
      0,
      expect.stringMatching(/^No findings for n1, .*\n(Not checked: .*n2.*\n)+$/),
    ]);
  });

  test('an accepted finding is printed, but only the others set the exit status', async () => {
    const target = await start(server('n1', { disk: { usedPercent: 95 } }));
    const plain = await runCli(['doctor'], target);
    expect(await runCli(['doctor', '-accept=disk-full'], target)).toEqual({ ...plain, code: 0 });
    expect(await runCli(['doctor', '-accept=readable-tokens'], target)).toEqual({ ...plain, code: 1 });
    expect(await runCli(['doctor', '-accept=disk-ful'], target)).toMatchObject({
      code: 1,
      out: '',
      err: expect.stringContaining('Unknown finding in -accept: "disk-ful"'),
    });
  });

  test('through a gateway, does not advise running it through that gateway', async () => {
    const target = await start(server('n1'), [], {
      'GET /ready': { headers: { 'x-proconsul-time': String(clock.nowMs()) } },
      'GET /v1/internal/proconsul/conditions': { body: [{ Kind: 'unreported', Gateway: 'worker' }] },
    });
    const { out } = await runCli(['doctor'], target);
    expect(out).toMatch(/^Not checked: .*"worker".*normal for a Worker/m);
    expect(out).not.toContain('through it');
  });

  test('sends no API request through a gateway that rejects all certificates, and reads its clock', async () => {
    const headers = {
      'x-proconsul-time': String(clock.nowMs() + 48.5 * 3_600_000),
      'x-proconsul-certificate-error': 'certificate has expired',
    };
    const target = await start(server('n1'), [], { 'GET /ready': { status: 503, headers } });
    expect((await runCli(['doctor'], target)).out).toMatch(
      /^certificate-ended: .*\nwrong-clock: the clock of the queried gateway is 48h/s,
    );
    expect(target.requests).toHaveLength(1);
  });

  test('reports a stalled disk although the host cannot be described', async () => {
    const target = await start(server('n1', { gauges: { 'raft.disk.stalled': 1 } }), [], {
      'GET /v1/agent/host': { status: 500, body: 'EIO' },
    });
    expect((await runCli(['doctor'], target)).out).toMatch(
      /^disk-stalled: n1: .*\nNot checked: the disk space and clock of n1 \(.*EIO/s,
    );
  });

  test.each([
    ['catalog/nodes', 500, 'No cluster leader', 1, 'check-failed: could not check the catalog'],
    ['catalog/nodes', 429, 'rate limit exceeded', 1, 'check-failed: could not check the catalog'],
    [
      'operator/autopilot/state',
      403,
      'Permission denied',
      0,
      'No findings for n1, but the health of the servers is unknown.',
    ],
  ])('judges a check of %s that ends with %i %s', async (path, status, body, ...expected) => {
    const { code, out } = await runCli(
      ['doctor'],
      await start(server('n1'), [], { [`GET /v1/${path}`]: { status, body } }),
    );
    expect([code, out.split('\n')[0]]).toEqual(expected);
    expect(out).toMatch(new RegExp(`^Not checked: .*${body}`, 'm'));
  });

  test.each([
    [
      'internal/proconsul/broken-links',
      500,
      "rpc: can't find method",
      'links between agents (this needs Proconsul 0.11.0 or later on the agent and on every server)',
    ],
    ['internal/ui/outages', 404, '', 'the health of services (Unexpected response code: 404 ())'],
  ])('names the check that a cluster without %s rules out', async (path, status, body, what) => {
    const old = await start(server('n1'), [], { [`GET /v1/${path}`]: { status, body } });
    expect(await runCli(['doctor'], old)).toMatchObject({
      code: 0,
      out: `No findings for n1, but this cluster does not support every check.\nNot checked: ${what}\n`,
    });
  });

  test('warns about current lookups that find no healthy instance', async () => {
    const list = consumerList([['old'], ['db', 'web'], ['paymnets', 'web'], ['xyz']], {
      old: 'missing',
      db: 'critical',
      paymnets: 'missing',
      xyz: 'missing',
    });
    list.Dependencies[0].IsActive = false;
    const target = await start(server('n1'), [], {
      'GET /v1/consumers': { body: list },
      'GET /v1/catalog/services': { body: { db: [], payments: [], web: [] } },
    });
    const { code, out } = await runCli(['doctor'], target);
    expect([code, ...out.split('\n').filter((line) => /^\w/.test(line))]).toEqual([
      0,
      'All is well with n1.',
      'Warning: consumers-without-instance: "db" has no healthy instance, but is looked up by web',
      'Warning: unknown-service: "paymnets" is not registered (the closest name is "payments"), but is looked up by web',
      'Warning: unknown-service: "xyz" is not registered, but is looked up by unidentified clients',
    ]);
  });

  test('reports a stored template that no longer compiles', async () => {
    const query = (Name, Regexp, Type = 'name_prefix_match') => ({
      ID: 'id',
      Name,
      Template: { Type, Regexp },
    });
    const deep = `${'(?:'.repeat(300)}a${')'.repeat(300)}`;
    const body = [query('deep-', deep), query('geo-', '^geo-(.*)$'), query('plain', '(', '')];
    const { out } = await runCli(['doctor'], await start(server('n1'), [], { 'GET /v1/query': { body } }));
    expect(out.match(/^unusable-template.*/gm)).toEqual([
      'unusable-template: query template "deep-" (id) matches no name',
    ]);
  });

  test('a service that was removed while failing is down for an hour, not unknown', async () => {
    const removed = (Service, UntilMs) => ({ Service, Removal: { TimeMs: 0, UntilMs } });
    const target = await start(server('n1'), [], {
      'GET /v1/internal/ui/outages': {
        body: [{ Service: 'db', FromMs: 0 }, removed('mailer', 9e12), removed('old', 0)],
      },
      'GET /v1/consumers': { body: consumerList([['mailer', 'web']], { mailer: 'missing' }) },
    });
    expect((await runCli(['doctor'], target)).out.match(/(?<=^Warning: ).*/gm)).toEqual([
      'service-down: "db" is down',
      expect.stringMatching(/^service-down: "mailer" is down, and was removed while failing .* ago$/),
      'consumers-without-instance: "mailer" has no healthy instance, but is looked up by web',
    ]);
  });

  test('lists the load on request or when a caller is delayed, and says when it cannot', async () => {
    const withDelayed = (Delayed: number, IsSustained?: boolean) => {
      const Addresses = [
        { Address: '10.0.0.9', RequestsPerSecond: 900, BytesPerSecond: 0, Watchers: 0, Delayed, IsSustained },
      ];
      return start(server('n1'), [], {
        'GET /v1/operator/load': { body: { Tokens: [], Addresses, Prefixes: [], Gaps: [] } },
      });
    };
    const quiet = await withDelayed(500, false);
    expect((await runCli(['doctor'], await withDelayed(3))).out).toBe('All is well with n1.\n');
    expect((await runCli(['doctor'], await withDelayed(500, true))).out).toMatch(
      /caller-overload.*DNS forwarder/s,
    );
    expect((await runCli(['doctor'], quiet)).out).toBe('All is well with n1.\n');
    expect((await runCli(['doctor', '-load'], quiet)).out).toMatch(/^10.0.0.9 +900.0 /m);
    const { code, out } = await runCli(['doctor'], await withDelayed(500, true));
    expect([code, out]).toEqual([0, expect.stringMatching(/caller-overload: 10.0.0.9 .*Busiest addresses/s)]);
    const old = await start(server('n1'), [], { 'GET /v1/operator/load': { status: 404, body: '' } });
    expect((await runCli(['doctor'], old)).out).toMatch(
      /does not support every check\.\nNot checked: the busiest callers .*404/,
    );
  });

  test.each([
    [{ age: 125 }, 'Backups: the newest backup that loaded is 2m5s old, according to n1.'],
    [{ age: 9000 }, 'Warning: old-backup: the newest backup that loaded is 2h30m0s old, according to n1'],
    [{ interval: 0 }, 'Warning: no-backup: scheduled snapshots are off on n1'],
    [{}, 'Warning: no-backup: n1 found no backup that loads'],
    [{ unchecked: 1 }, 'Not checked: backups (n1 could not list or date them; see the server log)'],
    [{ age: 9000, isLeader: 0 }, 'Not checked: backups (no report from a leader)'],
  ])(
    'reports backups with %j, and exits with 0',
    async ({ age = -1, interval = 3600, isLeader = 1, unchecked = 0 }, line) => {
      const Backups =
        interval === 0 ? undefined : { AgeSeconds: age, IntervalSeconds: interval, Unchecked: unchecked };
      const facts = server('n1', { gauges: { 'snapshot_agent.interval': interval }, settings: { Backups } });
      facts.self.Stats.consul = { leader: String(isLeader === 1) };
      const { code, out } = await runCli(['doctor'], await start(facts));
      expect([code, ...out.match(/^\w.*/gm)]).toEqual([0, 'All is well with n1.', line]);
    },
  );

  test('exits with 0 when healthy and with 1 when the agent is unreachable', async () => {
    const target = await start(server('n1'));
    expect(await runCli(['doctor'], target)).toEqual({ code: 0, out: 'All is well with n1.\n', err: '' });
    await target.close();
    expect(await runCli(['doctor'], target)).toMatchObject({ code: 1, out: '' });
    const old = await startFakeAgent({
      'GET /v1/status/leader': { body: '""' },
      'GET /v1/agent/members': { body: [] },
    });
    agents.push(old);
    expect(await runCli(['doctor'], old)).toEqual({
      code: 1,
      out: '',
      err: 'n1 does not report its TLS configuration; Consul before 1.12 is not supported\n',
    });
    expect(await runCli(['doctor', '-format=xml'], target)).toMatchObject({
      code: 1,
      err: expect.stringContaining('Unknown format: xml'),
    });
  });
});

/** Regenerate with `vitest run node/cli/commands/doctor -u`. */
test('docs/reference/doctor.md lists every finding', async () => {
  const rows = (kinds) => kinds.map(({ name, remedy, when }) => `| \`${name}\` | ${when} | ${remedy} |\n`);
  const conditions = Object.entries(GATEWAY_CONDITIONS).map(([kind, { finding, lifetimeMs, type }]) => {
    const lifetime = Number.isFinite(lifetimeMs)
      ? formatDurationMs(lifetimeMs).replace('h0m0s', 'h')
      : 'While it polls';
    return `| \`${kind}\` | ${type} | ${lifetime} | ${finding ? `\`${finding}\`` : 'Not checked'} |\n`;
  });
  const page = `# \`proconsul doctor\` findings

\`proconsul doctor\` checks a running agent and its servers through their HTTP APIs. It is read-only and lists findings by
severity. It exits with 0 if there are no findings and with 1 otherwise. Use \`-format=json\` for machine-readable output.

With ACLs enabled, the token needs \`agent:read\`, \`node:read\` and \`operator:read\`. \`All is well\` names the agents that were examined,
and appears only if every other agent and gateway reports to the leader. Otherwise the report says \`No findings\`. The token is sent only to servers, so other
client agents are examined only if they respond without one, and at most 256. The rest are listed as not checked, which does not change the exit
status. Run the command at those as well. Checks that an agent does not support are listed in the same way.
Consul before 1.12 cannot be examined.

Gateways report to the leader every 10 s and when they shut down, which needs \`session "gateway"\` write in \`GATEWAY_TOKEN\`.

| Gateway | Shown as |
| --- | --- |
| Shut down with SIGTERM, SIGINT or \`close()\` | Nothing |
| Silent for 45 s | \`gateway-missing\` for an hour, then not checked until 72 hours have passed. An election restarts these periods |
| Silent, and replaced by a gateway with a new name that started afterwards or up to four minutes before | Not checked, for 72 hours or until \`proconsul force-leave -gateway NAME\`. If two gateways fall silent and only one new one starts, the other still counts as missing |
| Silent since the whole cluster restarted | Not checked, for 72 hours |
| Embedded in another program, and silent | Not checked, for an hour |
| On Workers, or never accepted with its token | Not checked, while it polls an agent that [counts lookups](../guides/consumers.md) |
| Has never reached an agent, or is on Workers while no agent counts lookups | Nothing |

A server can say \`All is well\` while a gateway that it does not know fails. Run \`proconsul doctor -http-addr=GATEWAY_URL\` for each new gateway and
each Worker. It reports \`no-servers\` if that gateway reaches no agent.

| Finding | Condition | Remedy |
| --- | --- | --- |
${rows(FINDINGS).join('')}
## Warnings

A warning matters only to some installations and does not change the exit status. It covers the services that the token
can read (\`service:read\`).

| Warning | Condition | Remedy |
| --- | --- | --- |
${rows(WARNINGS).join('')}
## Gateway conditions

The leader keeps each condition of each gateway for its lifetime, which starts at the last report. A gateway repeats a state while it
holds, and reports an event when it occurs. An election clears both. The web UI's Cluster page shows the same list.

| Condition | Type | Lifetime | Shown as |
| --- | --- | --- | --- |
${conditions.join('')}`;
  await expect(page).toMatchFileSnapshot(join(import.meta.dirname, '../../../../docs/reference/doctor.md'));
});

test.each([
  [5, 3, 1],
  [5, 5, 0],
  [3, 1, 0],
])('a min_quorum of %i with %i voters gives %i warnings that it is too high', (MinQuorum, voters, count) => {
  const { find } = WARNINGS.find(({ name }) => name === 'min-quorum-too-high');
  const facts = { autopilot: { Voters: Array(voters) }, cleanup: { MinQuorum, CleanupDeadServers: true } };
  expect(find(facts)).toHaveLength(count);
});
