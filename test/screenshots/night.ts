/**
 * The screenshot scenario: a fictional online shop's services, a day of changes, and an incident at 02:47.
 */

import { eventually } from '../../shared/testing/eventually.ts';
import type { Cluster, Host } from './cluster.ts';

export const NOW = '2026-03-12T02:47:20Z';
export const START = '2026-03-09T08:14:00Z';

const numbered = (name: string, count: number, subnet: number): Host[] =>
  Array.from({ length: count }, (_, i) => ({
    name: `${name}-${i + 1}`,
    address: `10.20.${subnet}.${11 + i}`,
  }));

export const SERVERS = numbered('server', 3, 0);
const APPS = numbered('app', 14, 1);
const STORES = numbered('db', 4, 2);
export const HOSTS = [...APPS, ...STORES, ...numbered('edge', 2, 3)];
const NODES = [...SERVERS, ...HOSTS];

const AREAS =
  `accounts addresses audit cart catalog chat consent coupons currency exports feeds forecasts fraud geo
  gift-cards identity inventory invoices labels loyalty mail media orders packing partners payouts picking pricing profiles
  promotions push purchasing recommendations reports returns reviews routes search shipping sms stock suppliers support tax
  thumbnails tracking translations warehouse wishlists`.split(/\s+/);

interface Instance {
  readonly service: string;
  readonly id: string;
  readonly host: Host;
  readonly port: number;
  readonly tags: readonly string[];
  readonly meta?: Readonly<Record<string, string>>;
  readonly hasSidecar?: boolean;
}

function instancesOf(
  service: string,
  hosts: readonly Host[],
  port: number,
  tags: readonly string[],
  rest: Pick<Instance, 'meta' | 'hasSidecar'> = {},
): Instance[] {
  return hosts.map((host, i) => ({ service, id: `${service}-${i + 1}`, host, port, tags, ...rest }));
}

/** Picks `count` application hosts, varying with `seed`. */
function spread(seed: number, count: number): Host[] {
  return Array.from({ length: count }, (_, i) => APPS[(seed * 5 + i * 3) % APPS.length] as Host);
}

const on = (...names: string[]) => HOSTS.filter(({ name }) => names.includes(name));

const PAYMENTS = instancesOf('payments', on('app-2', 'app-5', 'app-9', 'app-12'), 8080, ['v2.30.4', 'http'], {
  meta: { team: 'money', runbook: 'wiki/payments' },
  hasSidecar: true,
});
const LEDGER = instancesOf('ledger', on('app-3', 'app-10'), 8081, ['v1.12.0', 'grpc'], { hasSidecar: true });
const REFUNDS = instancesOf('refunds', on('app-4', 'app-8', 'app-13'), 8082, ['v1.4.2', 'http']);
const SEARCH_INDEX = instancesOf('search-index', on('app-1', 'app-6', 'app-11'), 9300, ['v5.0.1']);
const EXPORT = instancesOf('tax-export', on('app-14'), 8090, ['v0.9.3', 'batch']);

const SERVICES: readonly Instance[] = [
  ...PAYMENTS,
  ...LEDGER,
  ...REFUNDS,
  ...SEARCH_INDEX,
  ...EXPORT,
  ...instancesOf('checkout', on('app-1', 'app-4', 'app-8', 'app-11'), 8080, ['v3.8.0', 'http'], {
    hasSidecar: true,
  }),
  ...instancesOf('postgres', STORES.slice(0, 3), 5432, ['16.2', 'primary-replica']),
  ...instancesOf('redis', STORES.slice(1), 6379, ['7.2']),
  ...instancesOf('kafka', STORES, 9092, ['3.7']),
  ...instancesOf('ingress', on('edge-1', 'edge-2'), 443, ['public']),
  ...instancesOf('prometheus', on('edge-2'), 9090, ['monitoring']),
  ...AREAS.flatMap((area, i) => {
    const version = `v${1 + (i % 4)}.${(i * 7) % 23}.${i % 5}`;
    return [
      ...instancesOf(area, spread(i, 2 + (i % 3)), 8100 + i, [version, 'http'], { hasSidecar: i % 3 === 0 }),
      ...instancesOf(`${area}-worker`, spread(i + 2, 1 + (i % 3)), 8200 + i, [version, 'queue']),
      ...(i % 2 === 0
        ? instancesOf(`${area}-web`, spread(i + 4, 2), 8300 + i, [version, 'http', 'public'])
        : []),
      ...(i % 3 === 0 ? instancesOf(`${area}-cron`, spread(i + 1, 1), 8400 + i, [version, 'batch']) : []),
    ];
  }),
];

const TOKENS = {
  deploy: { Description: 'Deployments', SecretID: '0b6f5a1e-1a52-4f0e-8f6b-5d6c7e8f9a01', policy: 'deploy' },
  databaseTeam: {
    Description: 'Database team',
    SecretID: '1c7f6b2f-2b63-4a1f-9a7c-6e7d8f9aab02',
    policy: 'engineer',
  },
  checkoutTeam: {
    Description: 'Checkout team',
    SecretID: '2d8a7c3a-3c74-4b2a-8b8d-7f8e9aabbc03',
    policy: 'engineer',
  },
  patroni: {
    Description: 'Patroni on db-1 … db-3',
    SecretID: '3e9b8d4b-4d85-4c3b-9c9e-8a9fabbccd04',
    policy: 'patroni',
  },
  jobs: { Description: 'Nightly jobs', SecretID: '4fac9e5c-5e96-4d4c-8daf-9bacbccdde05', policy: 'jobs' },
  agents: {
    Description: 'Agents',
    SecretID: '6bcebf7e-7ab8-4f6e-8fcb-bdcedeeff007',
    policy: 'deploy',
  },
  prometheus: {
    Description: 'Prometheus',
    SecretID: '5abdaf6d-6fa7-4e5d-9eba-acbdcddeef06',
    policy: 'read-only',
  },
} as const;

const EVERYTHING = (may: string) =>
  ['service', 'node', 'key', 'session']
    .map((each) => `${each}_prefix "" {\n  policy = "${may}"\n}`)
    .join('\n');
const POLICIES = [
  ['deploy', 'Registers services and writes their settings', EVERYTHING('write')],
  ['engineer', 'Sees everything, changes settings', `${EVERYTHING('write')}\noperator = "read"`],
  [
    'patroni',
    'Elects the primary of postgres',
    'key_prefix "postgres/" {\n  policy = "write"\n}\nsession_prefix "" {\n  policy = "write"\n}',
  ],
  [
    'jobs',
    'Locks, so that a job runs once',
    'key_prefix "locks/" {\n  policy = "write"\n}\nsession_prefix "" {\n  policy = "write"\n}',
  ],
  [
    'read-only',
    'Finds services and their health',
    'service_prefix "" {\n  policy = "read"\n}\nnode_prefix "" {\n  policy = "read"\n}',
  ],
] as const;

export const LIMITS = {
  currency: 'EUR',
  daily_limit: 250000,
  timeout_ms: 4000,
  providers: ['adyen', 'klarna', 'swish'],
  retry: { attempts: 3, backoff_ms: 200 },
  three_d_secure: true,
};

const KEYS: Readonly<Record<string, string>> = {
  'config/checkout/delivery.yaml': 'cutoff: "16:00"\ncarriers:\n  - postnord\n  - dhl\nfree_from: 49\n',
  'config/checkout/features.json': '{"express":true,"gift_wrap":false}',
  'config/payments/limits.json': JSON.stringify(LIMITS, null, 2),
  'config/payments/providers.yaml': 'adyen:\n  region: eu\nklarna:\n  region: eu\n',
  'config/payments/fees.json': '{"card":0.014,"invoice":0.029}',
  'config/payments/retry-budget': '0.1',
  'config/payments/webhook-url': 'https://hooks.shop.example/payments',
  'config/postgres/max_connections': '400',
  'config/postgres/work_mem': '64MB',
  'config/search/synonyms.yaml': 'sofa: [couch, settee]\nlamp: [light]\n',
  'features/new-basket': 'on',
  'features/same-day-delivery': 'off',
};

/** Floating services: Prometheus targets on hosts without an agent. */
const TARGETS = ['nas', 'build', 'vpn', 'mail'].flatMap((role, group) =>
  [1, 2, 3, 4].map((n) => ({
    ID: `${role}-${n}`,
    Name: 'node-exporter',
    Address: `10.20.${30 + group}.${10 + n}`,
    Port: 9100,
    Tags: ['metrics'],
    Meta: {
      team: ['storage', 'platform', 'network', 'platform'][group],
      site: n < 3 ? 'stockholm' : 'oslo',
      rack: `0${n}`,
    },
  })),
);

const registration = ({ service, id, host, port, tags, meta }: Instance) => ({
  Node: host.name,
  Address: host.address,
  SkipNodeUpdate: true,
  Service: { ID: id, Service: service, Port: port, Tags: tags, Meta: meta },
  Checks: [check(id, 'passing', `HTTP GET http://${host.address}:${port}/health: 200 OK`)],
});

function check(id: string, Status: string, Output: string) {
  return {
    CheckID: `${id}-health`,
    Name: 'health',
    ServiceID: id,
    Status,
    Output,
    Type: 'http',
    Interval: '10s',
  };
}

const sidecarOf = ({ service, id, host, port }: Instance) => ({
  Node: host.name,
  Address: host.address,
  SkipNodeUpdate: true,
  Service: {
    ID: `${id}-sidecar-proxy`,
    Service: `${service}-sidecar-proxy`,
    Kind: 'connect-proxy',
    Port: port + 12_920,
    Proxy: { DestinationServiceName: service, DestinationServiceID: id, LocalServicePort: port },
  },
});

/** Plays the scenario and leaves the clock at `NOW`. */
export async function playScenario({ setTime, put, get, fail }: Cluster): Promise<void> {
  const at = (time: string) => setTime(`2026-03-${time}Z`);
  const setCheck = async ({ id, host }: Instance, status: string, output: string) => {
    const { name: Node, address: Address } = host;
    await put(
      'catalog/register',
      { Node, Address, SkipNodeUpdate: true, Check: check(id, status, output) },
      agents.SecretID,
    );
  };
  const deploy = async (instances: readonly Instance[], version: string) => {
    for (const instance of instances) {
      const { Checks: _same, ...rest } = registration({
        ...instance,
        tags: [version, ...instance.tags.slice(1)],
      });
      await put('catalog/register', rest, TOKENS.deploy.SecretID);
    }
  };
  const lock = async (key: string, value: string, session: object, token: string) => {
    const { ID } = (await put('session/create', session, token)) as { ID: string };
    await put(`kv/${key}?acquire=${ID}`, value, token);
  };
  const { agents, deploy: pipeline, databaseTeam, checkoutTeam, patroni, jobs } = TOKENS;

  setTime(START);
  for (const [Name, Description, Rules] of POLICIES) await put('acl/policy', { Name, Description, Rules });
  for (const { policy, ...token } of Object.values(TOKENS)) {
    const AccessorID = token.SecretID.slice(-8) + token.SecretID.slice(8);
    await put('acl/token', { ...token, AccessorID, Policies: [{ Name: policy }] });
  }
  for (const instance of SERVICES) {
    await put('catalog/register', registration(instance), pipeline.SecretID);
    if (instance.hasSidecar) await put('catalog/register', sidecarOf(instance), pipeline.SecretID);
  }
  for (const target of TARGETS) await put('agent/service/register?cas=0', target, pipeline.SecretID);
  for (const [key, value] of Object.entries(KEYS)) await put(`kv/${key}`, value, pipeline.SecretID);
  const leader = { Name: 'postgres-primary', Node: 'db-1', TTL: '1h', LockDelay: '1s', Behavior: 'delete' };
  await lock('postgres/leader', 'db-1', leader, patroni.SecretID);

  at('11T09:41:08');
  await put(
    'kv/config/checkout/delivery.yaml',
    'cutoff: "17:30"\ncarriers:\n  - postnord\n  - dhl\nfree_from: 49\n',
    checkoutTeam.SecretID,
  );
  at('11T13:20:31');
  await deploy(
    SERVICES.filter(({ service }) => service === 'checkout'),
    'v3.9.0',
  );
  const [, second, third, fourth] = PAYMENTS as [Instance, Instance, Instance, Instance];
  at('11T16:22:45');
  await setCheck(second, 'warning', 'p99 latency 1840 ms, expected below 800 ms');
  at('11T17:05:10');
  await setCheck(second, 'passing', 'ready');
  at('11T21:10:02');
  await setCheck(third, 'critical', 'adyen: 503 Service Unavailable');
  at('11T21:34:40');
  await setCheck(third, 'passing', 'ready');

  at('12T01:00:00');
  const job = { TTL: '6h', LockDelay: '15s' };
  await lock('locks/invoices', 'app-10', { ...job, Name: 'nightly invoices', Node: 'app-10' }, jobs.SecretID);
  await lock('locks/reindex', 'app-6', { ...job, Name: 'search reindex', Node: 'app-6' }, jobs.SecretID);
  at('12T01:30:00');
  await lock(
    'locks/backup/postgres',
    'db-3',
    { ...job, Name: 'postgres backup', Node: 'db-3' },
    jobs.SecretID,
  );
  at('12T01:45:00');
  for (const id of ['nas-3', 'nas-4']) {
    const path = `agent/service/maintenance/${id}?enable=true&reason=New+disks`;
    await eventually(() => put(path, '', databaseTeam.SecretID).then(() => true), `the maintenance of ${id}`);
  }
  at('12T02:06:14');
  await setCheck(SEARCH_INDEX[1] as Instance, 'critical', 'index is 65 min old, expected below 60 min');
  at('12T02:14:52');
  await setCheck(EXPORT[0] as Instance, 'warning', 'disk 91 % full');
  at('12T02:28:17');
  await put('kv/features/same-day-delivery', 'on', checkoutTeam.SecretID);
  at('12T02:31:03');
  await deploy(PAYMENTS, 'v2.31.0');
  at('12T02:36:40');
  await put('kv/config/postgres/max_connections', '100', databaseTeam.SecretID);
  const refused = 'connection to postgres refused: too many clients already';
  at('12T02:38:05');
  for (const instance of [second, third]) await setCheck(instance, 'critical', refused);
  at('12T02:38:15');
  for (const instance of [fourth, LEDGER[1] as Instance, REFUNDS[0] as Instance])
    await setCheck(instance, 'critical', refused);
  at('12T02:41:30');
  await fail('app-7');
  setTime(NOW);
  // Use fixed coordinates, because measured ones would differ in each run.
  await Promise.all(
    NODES.map(({ name }, i) => {
      const Vec = [i === 0 ? 0 : 0.0003 + (i % 5) * 0.00006, ...Array(7).fill(0)];
      return put('coordinate/update', {
        Node: name,
        Coord: { Vec, Error: 0.1, Adjustment: 0, Height: 0.00001 },
      });
    }),
  );
  await eventually(
    async () => (await get<unknown[]>('coordinate/nodes')).length === NODES.length,
    'coordinates to be stored',
  );
}
