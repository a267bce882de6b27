/** The reads under test: the operations that declare a datacenter, and every kind of DNS name. */

import { GATEWAY_OPERATIONS } from '../../../gateway/http/operations.ts';
import type { QueryTarget } from '../../../shared/dns/question-name.ts';
import type { Random } from '../../../shared/env.ts';
import type { Operation } from '../../../shared/model/api/operation.ts';
import { OPERATIONS } from '../../../shared/model/api/operations.ts';
import { QUERY_PARAMETERS, type QueryParameter } from '../../../shared/model/api/parameters.ts';
import { pick } from '../reachability/faults.ts';
import {
  FLOATING_SERVICE,
  KEYS,
  NODES,
  nodeAddresses,
  QUERIES,
  SERVICES,
  serviceAddresses,
  TAGS,
} from './changes.ts';
import type { Get } from './deployment.ts';

export type Read =
  | {
      readonly kind: 'api' | 'gateway';
      readonly id: string;
      readonly operation: Operation;
      readonly target: string;
    }
  | { readonly kind: 'dns'; readonly target: string; readonly type: string };

/** Returns a read with random arguments. */
export type Template = (random: Random) => Read;

/** Operations whose response differs with every evaluation, so that no two can be compared. */
const VOLATILE: Readonly<Partial<Record<keyof typeof OPERATIONS, string>>> = {
  snapshotSave: 'an archive with its time of creation',
  internalClocks: 'the current times',
  meshAgentLeaf: 'each agent has a key and certificate of its own',
  operatorAutopilotHealth: 'the times since the last heartbeats',
  operatorAutopilotState: 'the times since the last heartbeats',
};

/** `$name` stands for the ID that the cluster has assigned. */
const PATH_VALUES: Readonly<Record<string, readonly string[]>> = {
  accessor: ['$accessor'],
  check: [`service:${FLOATING_SERVICE}`, 'web'],
  gateway: ['edge'],
  id: ['$find-web', '$policy', '$role', '$rule', '$intention'],
  key: KEYS,
  kind: ['service-defaults', 'ingress-gateway'],
  name: ['reader', 'web', 'edge'],
  node: [...NODES, 'server1'],
  prefix: ['app/'],
  query: QUERIES,
  service: SERVICES,
  serviceId: [FLOATING_SERVICE, 'web'],
  session: ['$session'],
  state: ['any', 'passing', 'critical'],
};

type Arguments = Readonly<Partial<Record<QueryParameter, readonly string[]>>>;

const REQUIRED: Arguments = {
  'batch-path': ['/v1/kv/app/a', '/v1/health/service/web'],
  'watch-health': SERVICES,
  'watch-kv': ['app/'],
  'watch-service': SERVICES,
  'watch-services': [''],
  by: ['destination'],
  destination: ['db'],
  name: ['db'],
  source: ['web'],
};

const OPTIONAL: Arguments = {
  'health-summary': [''],
  'history-key': ['app/'],
  'history-service': SERVICES,
  'node-meta': ['rack:1'],
  'sd-service': SERVICES,
  'service-name': SERVICES,
  dc: ['dc1'],
  expanded: [''],
  keys: [''],
  passing: [''],
  raw: [''],
  recurse: [''],
  tag: TAGS,
};
const OPTIONAL_SHARE = 0.2;

/** A read of the replicated state can be sent to another datacenter. The others describe one process. */
function readsOf(operations: Readonly<Record<string, Operation>>): [string, Operation][] {
  return Object.entries(operations).filter(
    ([id, { method, query }]) => method === 'GET' && query.includes('dc') && !(id in VOLATILE),
  );
}

/**
 * Finds the paths at which each operation succeeds on the populated cluster.
 *
 * @throws Error if there is none, as for a new operation that needs an unknown argument or object
 */
export async function apiTemplates(get: Get, ids: ReadonlyMap<string, string>): Promise<Template[]> {
  const withIds = (path: string) => path.replace(/\$([\w-]+)/, (_, name: string) => ids.get(name) ?? '');
  return Promise.all(
    readsOf(OPERATIONS).map(async ([id, operation]): Promise<Template> => {
      const paths: string[] = [];
      for (const path of pathsOf(operation.path)) {
        const { status } = await get(withIds(path) + queryOf(operation, REQUIRED, (values) => values[0]));
        if (status === 200) paths.push(path);
      }
      if (paths.length === 0)
        throw new Error(`${id}: the test has no arguments with which ${operation.path} succeeds`);
      return (random) => ({
        kind: 'api',
        id,
        operation,
        target: withIds(pick(random, paths)) + randomQuery(operation, random),
      });
    }),
  );
}

export const GATEWAY_TEMPLATES: readonly Template[] = readsOf(GATEWAY_OPERATIONS).map(
  ([id, operation]) =>
    (random) => ({ kind: 'gateway', id, operation, target: operation.path + randomQuery(operation, random) }),
);

/** A response that is always large enough for the caches that skip small ones. */
export const LARGE_READ: Read = {
  kind: 'api',
  id: 'kvGet',
  operation: OPERATIONS.kvGet,
  target: '/v1/kv/app/?recurse',
};

function pathsOf(template: string): string[] {
  const [parameter, name = ''] = /\{(\w+)\}/.exec(template) ?? [];
  if (parameter === undefined) return [template];
  return (PATH_VALUES[name] ?? []).flatMap((value) => pathsOf(template.replace(parameter, () => value)));
}

function randomQuery(operation: Operation, random: Random): string {
  return queryOf(operation, { ...REQUIRED, ...OPTIONAL }, (values, name) =>
    name in REQUIRED || random.next() < OPTIONAL_SHARE ? pick(random, values) : undefined,
  );
}

function queryOf(
  { query }: Operation,
  known: Arguments,
  choose: (values: readonly string[], name: QueryParameter) => string | undefined,
): string {
  const pairs = query.flatMap((name) => {
    const value = known[name] && choose(known[name], name);
    const key = QUERY_PARAMETERS[name].notes.json ?? name;
    return value === undefined ? [] : [value === '' ? key : `${key}=${encodeURIComponent(value)}`];
  });
  return pairs.length === 0 ? '' : `?${pairs.join('&')}`;
}

interface Labels {
  readonly service: string;
  readonly tag: string;
  readonly node: string;
  readonly query: string;
  /** The zone, with or without a datacenter. */
  readonly zone: string;
}

type Question = readonly [name: (labels: Labels, random: Random) => string, types: readonly string[]];

const reverse = (address: string): string => `${address.split('.').reverse().join('.')}.in-addr.arpa`;
const INSTANCES = ['A', 'SRV', 'ANY'];

/** By the resolver's kinds of name, so that a new kind does not compile without a question. */
const QUESTIONS: Readonly<Record<QueryTarget['kind'], readonly Question[]>> = {
  service: [
    [({ service, zone }) => `${service}.service.${zone}`, INSTANCES],
    [({ service, tag, zone }) => `${tag}.${service}.service.${zone}`, INSTANCES],
    [({ service, zone }) => `_${service}._tcp.service.${zone}`, ['SRV']],
    [({ service, tag, zone }) => `_${service}._${tag}.${zone}`, ['SRV']],
    [({ service, zone }) => `http.port.${service}.service.${zone}`, ['SRV']],
    [({ service, zone }) => `${service}.connect.${zone}`, INSTANCES],
    [({ service, zone }) => `${service}.ingress.${zone}`, INSTANCES],
  ],
  node: [[({ node, zone }) => `${node}.node.${zone}`, ['A', 'TXT', 'ANY']]],
  query: [
    [({ query, zone }) => `${query}.query.${zone}`, INSTANCES],
    [({ query, zone }) => `_${query}._tcp.query.${zone}`, ['SRV']],
  ],
  address: [[() => 'c0000201.addr.dc1.consul', ['A']]],
  virtual: [[({ service, zone }) => `${service}.virtual.${zone}`, ['A']]],
  peered: [[({ service }) => `${service}.service.west.peer.consul`, ['A']]],
  enterprise: [[({ service }) => `${service}.service.team.ns.consul`, ['A']]],
  reverse: [
    [({ node }, random) => reverse(pick(random, nodeAddresses(node))), ['PTR']],
    [({ node, service }, random) => reverse(pick(random, serviceAddresses(node, service))), ['PTR']],
  ],
  invalid: [[() => 'unknown.consul', ['A']]],
  foreign: [[() => 'example.test', ['A']]],
};

export const DNS_TEMPLATES: readonly Template[] = Object.values(QUESTIONS)
  .flat()
  .map(([name, types]) => (random) => {
    const labels = {
      service: pick(random, SERVICES),
      tag: pick(random, TAGS),
      node: pick(random, NODES),
      query: pick(random, QUERIES),
      zone: pick(random, ['consul', 'dc1.consul']),
    };
    return { kind: 'dns', target: `${name(labels, random)}.`, type: pick(random, types) };
  });
