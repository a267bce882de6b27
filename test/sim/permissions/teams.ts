/** The objects of two teams, `web` and `db`, and the tokens that must leave those of `db` alone. */

import { NODES, type SecuredCluster } from '../secured/cluster.ts';

export type Team = 'web' | 'db';
export type Resource = 'key' | 'node' | 'query' | 'service' | 'session';

export interface Actor {
  /** Undefined for requests without a token. */
  readonly rules: string | undefined;
  /** The meaning of the rules, stated without the product's authorizer. */
  readonly mayWrite: (resource: Resource, name: string) => boolean;
}

const rulesFor = (prefix: string, policy: string): string =>
  [
    ...['key', 'node', 'query', 'session'].map(
      (kind) => `${kind}_prefix "${prefix}" { policy = "${policy}" }`,
    ),
    `service_prefix "${prefix}" { policy = "${policy}" intentions = "${policy}" }\n`,
  ].join('\n');
const EXCEPTIONS = ['db', 'client', 'server', 'consul'];

export const ACTORS = {
  'a team': {
    rules: rulesFor('', 'read') + rulesFor('web', 'write'),
    mayWrite: (_, name) => name.startsWith('web'),
  },
  'one service': {
    rules: 'service "web" { policy = "write" }',
    mayWrite: (resource, name) => resource === 'service' && name === 'web',
  },
  'everything with exceptions': {
    rules: rulesFor('', 'write') + EXCEPTIONS.map((prefix) => rulesFor(prefix, 'deny')).join(''),
    mayWrite: (_, name) => !EXCEPTIONS.some((prefix) => name.startsWith(prefix)),
  },
  nothing: { rules: undefined, mayWrite: () => false },
} satisfies Record<string, Actor>;

/** The agents at which both teams register. */
export const HOSTS = ['client1', 'server1'];
export const TTL_CHECK = { TTL: '24h', Status: 'passing' };

const uuid = (team: Team, number: number): string =>
  `${team === 'db' ? 'dbdbdbdb' : 'ebebebeb'}-0000-4000-8000-00000000000${number}`;
export const nodeId = (team: Team): string => uuid(team, 1);
export const queryId = (team: Team): string => uuid(team, 2);
const uuidName = (team: Team): string => uuid(team, 3);

export type Names = Readonly<
  Record<'check' | 'key' | 'node' | 'query' | 'service' | 'uuid', readonly string[]>
>;

export async function createToken(cluster: SecuredCluster, Name: string, Rules: string): Promise<string> {
  await cluster.ok('PUT', 'acl/policy', { body: { Name, Rules } });
  const body = { Policies: [{ Name }] };
  return (await cluster.ok<{ SecretID: string }>('PUT', 'acl/token', { body })).SecretID;
}

/** Creates one of each kind of object. @returns their names and IDs */
export async function createObjects(cluster: SecuredCluster, team: Team): Promise<Names> {
  const put = (path: string, body?: unknown, via = 'gateway') =>
    cluster.ok<{ ID: string }>('PUT', path, { body, via });
  const Node = `${team}-node`;
  const service = {
    Name: team,
    Port: 1,
    Check: TTL_CHECK,
    Connect: { SidecarService: { Check: TTL_CHECK } },
  };
  for (const host of HOSTS) await put('agent/service/register', service, host);
  await put('agent/service/register', { ...service, ID: `${team}-floating`, Address: '10.1.0.2' });
  await put('catalog/register', {
    Node,
    ID: nodeId(team),
    Address: '10.1.0.1',
    Service: { Service: team, ID: `${team}-external` },
    Checks: [
      { CheckID: `${team}-check`, ServiceID: `${team}-external`, Status: 'passing' },
      { CheckID: `${team}-disk`, Status: 'passing' },
    ],
  });
  const session = await put('session/create', team === 'db' ? {} : { Node, Checks: [] }, 'client1');
  await put(`kv-versioning/${team}/`);
  for (const value of [1, 2]) await put(`kv/${team}/key?acquire=${session.ID}`, value);
  await put('config', { Kind: 'service-defaults', Name: team, Protocol: 'http' });
  const intention = await cluster.ok<{ ID: string }>('POST', 'connect/intentions', {
    body: { SourceName: 'web', DestinationName: team, Action: 'deny' },
  });
  for (const query of [{ ID: queryId(team), Name: team }, { Name: uuidName(team) }])
    await cluster.ok('POST', 'query?keep-id', { body: { ...query, Service: { Service: team } } });
  return {
    node: [Node],
    service: [team, team, `${team}-floating`, `${team}-external`, `${team}-sidecar-proxy`],
    check: [`service:${team}`, `service:${team}-floating`, `${team}-check`, `${team}-disk`],
    key: [`${team}/key`, `${team}/`],
    query: [queryId(team), uuidName(team), team],
    uuid: [nodeId(team), nodeId(team), session.ID, intention.ID],
  };
}

/** The names that the cluster itself uses. */
export function reservedNames(cluster: SecuredCluster): Names {
  return {
    node: NODES,
    service: ['consul', '*', ''],
    check: ['serfHealth', '_node_maintenance', '_service_maintenance:db', '_service_maintenance:db-floating'],
    key: ['', 'd'],
    query: [''],
    uuid: [...HOSTS.map((host) => cluster.agent(host).nodeId), '00000000-0000-0000-0000-000000000002'],
  };
}

/** The discovery results for `db`, by lookup. */
export async function discover(cluster: SecuredCluster): Promise<Map<string, string>> {
  const queries = ['db', queryId('db'), uuidName('db')].map((name) => `query/${name}/execute`);
  const lookups = ['health/service/db', 'health/connect/db', ...queries].map(async (path) => {
    const { status, text } = await cluster.call('GET', `${path}?stale`, { via: 'server2' });
    const body = status === 200 ? JSON.parse(text) : [status];
    const entries: unknown[] = body.Nodes ?? body;
    return [path, String(entries.map((entry) => JSON.stringify(entry)).sort())] as const;
  });
  return new Map([...(await Promise.all(lookups)), ['DNS', String(await cluster.resolve('db'))]]);
}
