/** Watch topics. Every `Topic` is created in this file. */

import { byteText, nameKey } from './collections/byte-text.ts';

/** Names a watchable part of the state, such as `service:web`, `kv:prefix/` or `nodes`. */
export type Topic = string;

/** Topic prefixes that `WatchRegistry` indexes separately. */
export const KV_KEY_PREFIX = 'kv:';
export const KV_TREE_PREFIX = 'kv-tree:';

export type AclTable = 'acl-tokens' | 'acl-policies' | 'acl-roles' | 'acl-auth-methods' | 'acl-binding-rules';

export const topic = {
  /** Any node record. */
  nodes: 'nodes',
  /** Any service instance. */
  services: 'services',
  /** Any session created or invalidated. */
  sessions: 'sessions',
  /** Any coordinate. */
  coordinates: 'coordinates',
  /** Any prepared query. */
  queries: 'queries',
  /** Any configuration entry. */
  configEntries: 'config-entries',
  /** The servers' certificate authority. */
  authority: 'authority',
  /** The autopilot configuration. */
  autopilot: 'autopilot',
  /** The state or the ledger of a migration. */
  migration: 'migration',
  /** Any placement of a floating service. */
  floating: 'floating',
  /** KV versions changed without a write to their key: by eviction, purge or configuration. */
  kvVersions: 'kv-versions',
  /** Previous values changed without a write to their object: by expiry, eviction, purge or configuration. */
  undo: 'undo',
  /** The cluster's identity. */
  identity: 'identity',
  /** A TTL check was created with an ID that another node has, or an agent has yet to drop one. */
  heartbeatRoutes: 'heartbeat-routes',
  /** The leader changed. */
  leader: 'leader',
  /** History changes that no other topic covers: evictions and recursive deletes. */
  history: 'history',

  /** The node's record and services, including its creation and removal. */
  node: byName('node'),
  /** Instances of a service and the records of their nodes. */
  service: byName('service'),
  /** As `service`, and the checks of its instances and of their nodes. */
  serviceHealth: byName('service-health'),
  /** Proxies and native instances for a service, with their nodes and checks. */
  connect: byName('connect'),
  /** Checks attached to instances of a service. */
  serviceChecks: byName('service-checks'),
  /** All checks on a node. */
  nodeChecks: byName('node-checks'),
  /** Checks in a state; `any`: all checks. */
  checksInState: byName('state-checks'),

  kvKey: (key: string): Topic => KV_KEY_PREFIX + byteText(key),
  /** All keys that start with the prefix. */
  kvTree: (prefix: string): Topic => KV_TREE_PREFIX + byteText(prefix),

  /** Floating services placed on a node. */
  floatingOn: byName('floating-on'),

  /** Anything in the table. */
  acl: (table: AclTable): Topic => table,
  /** One token by its accessor, one policy, role or rule by its ID, one method by its name. */
  aclObject: (table: AclTable, id: string): Topic => `${table}:${nameKey(id)}`,

  session: (id: string): Topic => `session:${id.toLowerCase()}`,
  query: (id: string): Topic => `query:${id.toLowerCase()}`,
  nodeSessions: byName('node-sessions'),
} as const;

function byName(kind: string): (name: string) => Topic {
  return (name) => `${kind}:${nameKey(name)}`;
}
