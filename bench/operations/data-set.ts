/** The data on which the operations are timed. */

import { inParallel } from '../../shared/async/in-parallel.ts';

/** Sends a request with the management token. */
export type Call = <T = unknown>(path: string, body?: unknown, method?: string) => Promise<T>;

/** Values for the parameters of the operations' paths. */
export type Names = Readonly<Record<string, string>>;

export interface DataSet {
  readonly names: Names;
  /** The token of an application. It may use everything but ACLs and one folder of keys. */
  readonly token: string;
}

/** The large set. The small one is a hundredth of it. */
const COUNTS = {
  nodes: 2000,
  services: 1000,
  instances: 20_000,
  keys: 30_000,
  local: 500,
  sessions: 500,
  // Consul discards more than 640 at a time.
  coordinates: 500,
  tokens: 1000,
  others: 200,
};
const FOLDERS = 90;
const TXN_OPERATIONS = 64;

const RULES = `${['agent', 'event', 'key', 'node', 'query', 'session'].map((kind) => `${kind}_prefix "" { policy = "write" }`).join('\n')}
service_prefix "" { policy = "write" intentions = "write" }
key_prefix "app/team-7/" { policy = "deny" }
operator = "write"`;

export const nodeOf = (n: number) => ({
  Node: `host-${n}`,
  Address: `10.1.${n >> 8}.${n & 255}`,
  Meta: { rack: `r${n % 20}` },
});

export const localService = (n: number | string, version = 0) => ({
  ID: `local-${n}`,
  Name: `local-${String(n).slice(-1)}`,
  Address: '127.0.0.9',
  Port: 8000,
  Meta: { version: String(version) },
  Check: { TTL: '24h', Status: 'passing' },
});

export const coordinateOf = (n: number, version = 0) => ({
  Node: `host-${n}`,
  Coord: { Vec: [n / 1e5, version / 1e6, 0, 0, 0, 0, 0, 0], Error: 0.2, Adjustment: 0, Height: 1e-5 },
});

export async function load(call: Call, share: number, agent: string): Promise<DataSet> {
  const count = (kind: keyof typeof COUNTS) => Math.ceil(COUNTS[kind] * share);
  const times = <T>(kind: keyof typeof COUNTS, make: (n: number) => T) =>
    Array.from({ length: count(kind) }, (_, n) => make(n));
  const create = (kind: keyof typeof COUNTS, path: string, body: (n: number) => object, method?: string) =>
    inParallel(times(kind, body), 8, (each) => call<Names>(path, each, method));
  const transact = async (operations: readonly object[]) => {
    for (let at = 0; at < operations.length; at += TXN_OPERATIONS)
      await call('txn', operations.slice(at, at + TXN_OPERATIONS));
  };

  await transact(times('nodes', (n) => ({ Node: { Verb: 'set', Node: nodeOf(n) } })));
  await transact(
    times('instances', (n) => {
      const { Node } = nodeOf(Math.floor(n / 10));
      const [ID, Service] = [`instance-${n}`, `service-${n % count('services')}`];
      const details = { Port: 8000 + (n % 10), Tags: ['prod', `v${n % 3}`], Meta: { team: `team-${n % 9}` } };
      const check = { Node, CheckID: `check-${n}`, Name: 'HTTP', ServiceID: ID, Output: 'HTTP GET: 200 OK' };
      return [
        { Service: { Verb: 'set', Node, Service: { ID, Service, ...details } } },
        { Check: { Verb: 'set', Check: { ...check, Status: n % 47 === 46 ? 'critical' : 'passing' } } },
      ];
    }).flat(),
  );
  const Value = btoa('x'.repeat(100));
  await transact(
    times('keys', (n) => ({ KV: { Verb: 'set', Key: `app/team-${n % FOLDERS}/key-${n}`, Value } })),
  );
  await create('local', 'agent/service/register', localService);
  await create('coordinates', 'coordinate/update', coordinateOf);
  const [session] = await create('sessions', 'session/create', (n) => ({ Name: `s${n}`, TTL: '24h' }));
  const [query] = await create(
    'others',
    'query',
    (n) => ({ Name: `query-${n}`, Service: { Service: 'service-0' } }),
    'POST',
  );
  await create('others', 'config', (n) => ({
    Kind: 'service-defaults',
    Name: `service-${n}`,
    Protocol: 'http',
  }));
  await create('others', 'config', (n) => ({
    Kind: 'service-intentions',
    Name: `service-${n}`,
    Sources: [{ Name: 'web', Action: 'allow' }],
  }));

  const policyOf = (n: number) => ({
    Name: `policy-${n}`,
    Rules: `key_prefix "app/team-${n}/" { policy = "read" }`,
  });
  const [policy] = await create('others', 'acl/policy', policyOf);
  const linkOf = (n: number) => ({ Policies: [{ Name: `policy-${n % count('others')}` }] });
  const [role] = await create('others', 'acl/role', (n) => ({ Name: `role-${n}`, ...linkOf(n) }));
  const [token] = await create('tokens', 'acl/token', linkOf);
  await call('acl/policy', { Name: 'application', Rules: RULES });
  const { SecretID } = await call<{ SecretID: string }>('acl/token', { Policies: [{ Name: 'application' }] });
  const names = {
    agent,
    node: 'host-0',
    service: 'service-0',
    gateway: 'service-0',
    serviceId: 'local-0',
    check: 'service:local-0',
    state: 'any',
    key: 'app/team-0/key-0',
    prefix: 'app/',
    kind: 'service-defaults',
    session: session?.ID ?? '',
    query: query?.ID ?? '',
    policy: policy?.ID ?? '',
    role: role?.ID ?? '',
    accessor: token?.AccessorID ?? '',
  };
  return { names, token: SecretID };
}
