/** The requests that time each operation of the operation table. A read that is not listed here is sent without a query. */

import { OPERATIONS } from '../../shared/model/api/operations.ts';
import { type Call, coordinateOf, localService, type Names, nodeOf } from './data-set.ts';

interface Sample {
  /** Differs in every sample. */
  readonly n: number;
  readonly names: Names;
  readonly call: Call;
}

export interface Request {
  /** For the path's parameters, in addition to those of the data set. */
  readonly names?: Names;
  readonly body?: unknown;
  /** Replaces the token of the data set. */
  readonly token?: string;
}

export interface Case {
  readonly query?: string;
  /** Distinguishes cases with the same query. */
  readonly note?: string;
  /** Runs before the clock starts. It replaces the write that precedes a read. */
  readonly prepare?: (sample: Sample) => Request | Promise<Request>;
}

export const LARGE_VALUE_BYTES = 500_000;

const body = (make: (sample: Sample) => unknown): Case[] => [
  { prepare: (sample) => ({ body: make(sample) }) },
];
const queries = (...all: string[]): Case[] => ['', ...all].map((query) => ({ query }));
/** Reads an object of the data set, whose name in `Names` is not that of the path's parameter. */
const reading = (parameter: string, name: (names: Names) => string | undefined, group: string): Case[] => [
  {
    async prepare(sample) {
      await WRITES[group]?.(sample);
      return { names: { [parameter]: name(sample.names) ?? '' } };
    },
  },
];
/** Uses up an object that `create` makes, and whose ID it returns. */
const consuming = (parameter: string, create: (sample: Sample) => Promise<string | undefined>): Case[] => [
  { prepare: async (sample) => ({ names: { [parameter]: (await create(sample)) ?? '' } }) },
];
const created = (parameter: string, path: string, make: (sample: Sample) => object, method?: string) =>
  consuming(parameter, async (sample) => {
    const { AccessorID, ID } = await sample.call<Names>(path, make(sample), method);
    return AccessorID ?? ID;
  });
const updating = (name: string, make: (sample: Sample) => object): Case[] => [
  { prepare: (sample) => ({ names: { id: sample.names[name] ?? '' }, body: make(sample) }) },
];

const instance = ({ n }: Sample, ID = 'instance-0') => ({
  ...nodeOf(0),
  NodeMeta: { ...nodeOf(0).Meta, version: String(n) },
  Meta: undefined,
  Service: {
    ID,
    Service: 'service-0',
    Port: 8000,
    Tags: ['prod', `v${n % 3}`],
    Meta: { version: String(n) },
  },
  Check: { CheckID: ID.replace('instance', 'check'), ServiceID: ID, Status: 'passing', Output: String(n) },
});
const check = ({ n }: Sample) => ({ Name: 'extra', ServiceID: 'local-1', TTL: '24h', Notes: String(n) });
const defaults = ({ n }: Sample, Name = 'service-0') => ({
  Kind: 'service-defaults',
  Name,
  Meta: { n: String(n) },
});
const query = ({ n }: Sample, Name = `new-${n}`) => ({
  Name,
  Service: { Service: 'service-0' },
  DNS: { TTL: `${n}s` },
});
const policy = ({ n }: Sample, Name = `new-${n}`) => ({ Name, Rules: `key "${n}" { policy = "read" }` });
const longPolicy = ({ n }: Sample) => ({
  Name: `long-${n}`,
  Rules: Array.from({ length: 1000 }, (_, i) =>
    i % 2 === 0
      ? `key_prefix "app/team-${i}/" {\n  policy = "write"\n}`
      : `service "service-${n}-${i}" {\n  policy = "read"\n}`,
  ).join('\n'),
});
const role = ({ n }: Sample, Name = `new-${n}`) => ({
  Name,
  Description: String(n),
  Policies: [{ Name: 'policy-0' }],
});
const token = ({ n }: Sample) => ({ Description: String(n), Policies: [{ Name: 'policy-0' }] });
const largeValue = ({ n }: Sample) => String(n).padEnd(LARGE_VALUE_BYTES, 'x');

const changeInstance = (sample: Sample) => sample.call('catalog/register', instance(sample));
const changeIntention = ({ call, n }: Sample) =>
  call('connect/intentions/exact?source=web&destination=service-0', {
    Action: 'allow',
    Description: String(n),
  });

/** By the first word of an operation's name, the write that keeps a cache from answering it. */
export const WRITES: Readonly<Record<string, (sample: Sample) => Promise<unknown>>> = {
  agent: ({ call, n }) => call('agent/service/register', localService(0, n)),
  catalog: changeInstance,
  health: changeInstance,
  internal: changeInstance,
  history: changeInstance,
  operator: changeInstance,
  kv: ({ call, n, names }) => call(`kv/${names.key}`, n),
  session: async ({ call }) => call(`session/destroy/${(await call<Names>('session/create', {})).ID}`, {}),
  query: async (sample) => {
    await changeInstance(sample);
    await sample.call(`query/${sample.names.query}`, query(sample, 'query-0'));
  },
  coordinate: ({ call, n }) => call('coordinate/update', coordinateOf(0, n)),
  config: (sample) => sample.call('config', defaults(sample)),
  event: ({ call, n }) => call('event/fire/deploy', n),
  mesh: changeIntention,
  acl: async (sample) => {
    const { call, names } = sample;
    await call(`acl/policy/${names.policy}`, policy(sample, 'policy-0'));
    await call(`acl/role/${names.role}`, role(sample, 'role-0'));
    await call(`acl/token/${names.accessor}`, token(sample));
  },
};

const FILTER = (expression: string) => `filter=${encodeURIComponent(expression)}`;
const FOLDER = async (sample: Sample) => {
  await WRITES.kv?.(sample);
  return { names: { key: 'app/' } };
};

const firstUse = (note: string, policyOf: (sample: Sample) => object): Case => ({
  note,
  async prepare(sample) {
    const { ID } = await sample.call<Names>('acl/policy', policyOf(sample));
    const Policies = [{ ID }, { Name: 'policy-0' }];
    return { token: (await sample.call<{ SecretID: string }>('acl/token', { Policies })).SecretID };
  },
});

const CASES: Readonly<Record<string, readonly Case[]>> = {
  agentMetrics: queries('format=prometheus'),
  agentServices: queries(FILTER('Service == "local-0"')),
  agentHealthByName: reading('service', () => 'local-0', 'agent'),
  agentServiceRegister: body(({ n }) => localService(1, n)),
  agentServicePatch: body(({ n }) => ({ Meta: { version: String(n) } })),
  agentServiceDeregister: consuming('serviceId', ({ call }) =>
    call('agent/service/register', localService('x')).then(() => 'local-x'),
  ),
  agentServiceMaintenance: [
    {
      query: 'enable=false',
      prepare: ({ call }) => call('agent/service/maintenance/local-0?enable=true', {}).then(() => ({})),
    },
  ],
  agentCheckRegister: body(check),
  agentCheckDeregister: consuming('check', (sample) =>
    sample.call('agent/check/register', check(sample)).then(() => 'extra'),
  ),
  agentCheckFail: [{}],
  agentCheckWarn: [{}],
  agentCheckPass: [{}],
  agentCheckUpdate: body(({ n }) => ({ Status: 'passing', Output: String(n) })),
  catalogRegister: body(instance),
  catalogDeregister: [
    {
      async prepare(sample) {
        await sample.call('catalog/register', instance(sample, 'instance-x'));
        return { body: { Node: 'host-0', ServiceID: 'instance-x' } };
      },
    },
  ],
  catalogNodes: queries('node-meta=rack:r0', 'near=host-1', FILTER('Meta.rack == "r0"')),
  catalogServices: queries('node-meta=rack:r0', FILTER('"v1" in ServiceTags')),
  catalogService: queries('tag=v1', 'node-meta=rack:r0'),
  healthService: queries('passing', 'near=host-1', FILTER('Service.Meta.team == "team-0"')),
  healthState: [
    ...queries('node-meta=rack:r0', FILTER('ServiceName == "service-0"')),
    { ...reading('state', () => 'critical', 'health')[0], note: 'critical' },
  ],
  kvGet: [
    ...queries('raw'),
    ...['recurse', 'keys', 'keys&separator=/'].map((query) => ({ query, prepare: FOLDER })),
    ...['', 'raw'].map((query) => ({
      query,
      note: '500 kB',
      prepare: (sample: Sample) =>
        sample.call('kv/large', largeValue(sample)).then(() => ({ names: { key: 'large' } })),
    })),
    firstUse('new token', policy),
    firstUse('new token with 1,000 rules', longPolicy),
  ],
  kvPut: [
    ...body(({ n }) => n),
    { note: '500 kB', prepare: (sample) => ({ names: { key: 'large' }, body: largeValue(sample) }) },
  ],
  kvDelete: [
    ...consuming('key', ({ call }) => call('kv/gone', 1).then(() => 'gone')),
    {
      query: 'recurse',
      note: '64 keys',
      async prepare({ call }) {
        await call(
          'txn',
          Array.from({ length: 64 }, (_, i) => ({ KV: { Verb: 'set', Key: `gone/${i}` } })),
        );
        return { names: { key: 'gone/' } };
      },
    },
  ],
  txn: [
    {
      ...body(({ n }) =>
        Array.from({ length: 64 }, (_, i) => ({
          KV: { Verb: 'set', Key: `txn/${i}`, Value: btoa(String(n)) },
        })),
      )[0],
      note: '64 puts',
    },
    { ...body(() => [{ KV: { Verb: 'get-tree', Key: 'app/team-0/' } }])[0], note: 'get-tree' },
  ],
  sessionCreate: body(() => ({ TTL: '24h' })),
  sessionDestroy: created('session', 'session/create', () => ({})),
  sessionRenew: [{}],
  sessionNode: reading('node', ({ agent }) => agent, 'session'),
  queryCreate: body(query),
  queryGet: reading('id', ({ query }) => query, 'query'),
  queryUpdate: updating('query', (sample) => query(sample, 'query-0')),
  queryDelete: created('id', 'query', query, 'POST'),
  eventFire: ['', 'service=local-1.*'].map((query) => ({
    query,
    prepare: ({ n }) => ({ names: { name: 'deploy' }, body: n }),
  })),
  coordinateUpdate: body(({ n }) => coordinateOf(1, n)),
  configPut: body(defaults),
  configGet: reading('name', () => 'service-0', 'config'),
  configDelete: consuming('name', (sample) =>
    sample.call('config', defaults(sample, 'gone')).then(() => 'gone'),
  ),
  operatorAutopilotSet: body(({ n }) => ({
    MaxTrailingLogs: 250 + n,
    LastContactThreshold: '200ms',
    ServerStabilizationTime: '10s',
  })),
  aclTokenCreate: body(token),
  aclTokenUpdate: body(token),
  aclTokenClone: body(() => ({})),
  aclTokenDelete: created('accessor', 'acl/token', token),
  aclPolicyCreate: [...body(policy), { ...body(longPolicy)[0], note: '1,000 rules' }],
  aclPolicy: reading('id', ({ policy }) => policy, 'acl'),
  aclPolicyByName: reading('name', () => 'policy-0', 'acl'),
  aclPolicyUpdate: updating('policy', (sample) => policy(sample, 'policy-0')),
  aclPolicyDelete: created('id', 'acl/policy', policy),
  aclRoleCreate: body(role),
  aclRole: reading('id', ({ role }) => role, 'acl'),
  aclRoleByName: reading('name', () => 'role-0', 'acl'),
  aclRoleUpdate: updating('role', (sample) => role(sample, 'role-0')),
  aclRoleDelete: created('id', 'acl/role', role),
  aclAuthorize: body(() => [{ Resource: 'service', Segment: 'service-0', Access: 'read' }]),
  meshMatchIntentions: [{ query: 'by=destination&name=service-0' }, { query: 'by=source&name=web' }],
  meshCheckIntention: [{ query: 'source=web&destination=service-0' }],
  meshExactIntention: [{ query: 'source=web&destination=service-0' }],
  meshPutExactIntention: [
    {
      ...body(({ n }) => ({ Action: 'allow', Description: String(n) }))[0],
      query: 'source=web&destination=service-0',
    },
  ],
  meshDeleteExactIntention: [
    {
      query: 'source=web&destination=service-0',
      prepare: (sample) => changeIntention(sample).then(() => ({})),
    },
  ],
};

/** The operations without a case, by the reason. */
export const OMITTED: Readonly<Record<string, RegExp>> = {
  'changes the cluster or the agent':
    /^(agent(Maintenance|Reload|Reclaim|Join|Leave|ForceLeave|Token)|operator(RaftRemove|TransferLeader|Keyring.*)|snapshotRestore.*|aclBootstrap)$/,
  'does not end, or samples for a fixed time': /^(agent(MetricsStream|Monitor|ServiceHold)|debug.*)$/,
  'needs an identity provider':
    /^acl(AuthMethod(Create|Update|Delete)?|BindingRule(Create|Update|Delete)?|Log(in|out)|Oidc.*)$/,
  'serves sidecar proxies, or intentions with IDs':
    /^mesh(Agent.*|Authorize|Roots|.*CaConfiguration|(Create|Update|Delete)?Intention|.*Chain)$/,
  'is not in Consul 1.16, and needs its own data':
    /^(agentServiceRecheck|exportedServices|kv(Version.*|DeletedKeys|Rollback)|undo.*|aclTemplated.*|aclExplain)$/,
  'is internal to Proconsul': /^internal(?!Ui|NodeInfo)/,
};

/** Empty for an omitted operation, and for a write that lacks a case. */
export function casesOf(name: string): readonly Case[] {
  if (Object.values(OMITTED).some((pattern) => pattern.test(name))) return [];
  return CASES[name] ?? (OPERATIONS[name as keyof typeof OPERATIONS].method === 'GET' ? [{}] : []);
}
