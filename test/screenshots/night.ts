/** The setting of the screenshots around the incident: tokens, keys, locks and the time. */

import { eventually } from '../../shared/testing/eventually.ts';
import { requestJson } from '../../shared/testing/request.ts';
import { type Cluster, SECRET } from './cluster.ts';
import { openShop, playIncident, type Stage } from './incident.ts';
import type { Target } from './shop.ts';

export const NOW = '2026-03-12T02:47:20Z';
export const START = '2026-03-09T08:14:00Z';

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
  platformTeam: {
    Description: 'Platform team',
    SecretID: '6bcebf7e-7ab8-4f6e-8fcb-bdcedeeff007',
    policy: 'engineer',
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
  'config/postgres/work_mem': '64MB',
  'config/search/synonyms.yaml': 'sofa: [couch, settee]\nlamp: [light]\n',
  'features/new-basket': 'on',
  'features/same-day-delivery': 'off',
};

/** The services that each caller looks up. */
const LOOKUPS = {
  web: ['search', 'thumbnails'],
  api: ['search', 'payments'],
  catalog: ['thumbnails'],
  checkout: ['payments'],
  orders: ['payments'],
  payments: ['ledger', 'tax'],
};

/** Plays the days before the incident and the incident, and leaves the clock at `NOW`. */
export async function playNight(cluster: Cluster, targets: readonly Target[]): Promise<void> {
  const { get, joinAgent, put, setTime } = cluster;
  const at = (time: string) => setTime(`2026-03-${time}Z`);
  const lock = async (key: string, value: string, session: object, token: string) => {
    const { ID } = (await put('session/create', session, token)) as { ID: string };
    await put(`kv/${key}?acquire=${ID}`, value, token);
  };
  const { deploy, checkoutTeam, platformTeam, patroni, jobs } = TOKENS;
  const stage: Stage = {
    url: cluster.gatewayUrl,
    tokens: {
      management: SECRET,
      deployments: deploy.SecretID,
      platformTeam: platformTeam.SecretID,
    },
    targets,
    setTime: (time) => at(`12T${time}`),
    joinAgent,
  };

  const secrets = new Map<string, string>();
  for (const [Name, Description, Rules] of POLICIES) await put('acl/policy', { Name, Description, Rules });
  for (const { policy, ...token } of Object.values(TOKENS)) {
    const AccessorID = token.SecretID.slice(-8) + token.SecretID.slice(8);
    await put('acl/token', { ...token, AccessorID, Policies: [{ Name: policy }] });
  }
  for (const ServiceName of Object.keys(LOOKUPS)) {
    const token = await put('acl/token', { Description: ServiceName, ServiceIdentities: [{ ServiceName }] });
    secrets.set(ServiceName, (token as { SecretID: string }).SecretID);
  }
  const jwt = await openShop(stage);
  for (const [key, value] of Object.entries(KEYS)) await put(`kv/${key}`, value, deploy.SecretID);
  const leader = {
    Name: 'postgres-primary',
    Node: 'agent-1',
    TTL: '1h',
    LockDelay: '1s',
    Behavior: 'delete',
  };
  await lock('postgres/leader', 'db-1', leader, patroni.SecretID);

  at('11T09:41:08');
  const job = { TTL: '24h', LockDelay: '15s' };
  await lock(
    'locks/invoices',
    'invoices-4',
    { ...job, Name: 'nightly invoices', Node: 'agent-2' },
    jobs.SecretID,
  );
  await lock('locks/reindex', 'search-1', { ...job, Name: 'search reindex', Node: 'agent-3' }, jobs.SecretID);
  await lock(
    'locks/backup/postgres',
    'db-3',
    { ...job, Name: 'postgres backup', Node: 'agent-1' },
    jobs.SecretID,
  );
  at('11T16:22:45');
  await put(
    'kv/config/checkout/delivery.yaml',
    'cutoff: "17:30"\ncarriers:\n  - postnord\n  - dhl\nfree_from: 49\n',
    checkoutTeam.SecretID,
  );
  at('12T00:28:17');
  await put('kv/features/same-day-delivery', 'on', checkoutTeam.SecretID);

  await playIncident(stage, jwt);
  setTime(NOW);
  for (const [caller, services] of Object.entries(LOOKUPS))
    for (const service of services)
      await requestJson(`${cluster.url}/v1/health/service/${service}?passing`, {
        token: secrets.get(caller) ?? '',
      });
  const nodes = await get<unknown[]>('catalog/nodes');
  await eventually(
    async () => (await get<unknown[]>('coordinate/nodes')).length === nodes.length,
    'coordinates to be stored',
  );
}
