/** All tables of the replicated state with their secondary indexes. */

import type { ClusterIdentity } from '../../shared/cluster-identity.ts';
import type { AclPolicy, AclRole, AclToken, AuthMethod, BindingRule } from '../../shared/model/acl.ts';
import type { AutopilotConfig } from '../../shared/model/autopilot.ts';
import type { HealthCheck } from '../../shared/model/catalog.ts';
import type { ConfigEntry } from '../../shared/model/config-entry.ts';
import type { CertificateAuthority } from '../../shared/model/connect.ts';
import type { PlacementTotals } from '../../shared/model/floating.ts';
import type { KvVersioning } from '../../shared/model/kv-versions.ts';
import type { Migration } from '../../shared/model/migration.ts';
import { OrderedMap } from './collections/ordered-map.ts';
import {
  catalogSize,
  indexEntrySize,
  instanceSize,
  kvSize,
  kvVersionsSize,
  recordSize,
} from './record-size.ts';
import type {
  AbsentItem,
  CoordinateRecord,
  FloatingRecord,
  HistoryRecord,
  InstanceChangesRecord,
  InstanceRecord,
  KvRecord,
  KvVersionRecord,
  LockDelay,
  NodeRecord,
  PreparedQueryRecord,
  RestorePiece,
  RosterEntry,
  SessionRecord,
  StoredWriteResult,
  TagRecord,
  WriteSession,
} from './records.ts';
import { type Revision, revisionsSize, type UndoState } from './undo/records.ts';

/**
 * The comments give each key as (part, part). Parts are `nameKey`s unless noted, joined by `compoundKey`.
 *
 * Invariant: a secondary index holds exactly the records described in its comment, shared with the primary
 * table.
 */
export class Tables {
  /** One record, see `cluster-level`. Empty at the base level. */
  readonly protocol = new OrderedMap<number>();
  /** At most one record, see `cluster-identity`. */
  readonly identity = new OrderedMap<ClusterIdentity>();
  /** byteText(gateway name), see `gateway-roster`. */
  readonly gatewayRoster = new OrderedMap<RosterEntry>();

  /** (node) */
  readonly nodes = new OrderedMap<NodeRecord>(({ node }, key) => catalogSize(node, key));
  /** (node ID), nodes that have one. */
  readonly nodesById = new OrderedMap<NodeRecord>();

  /** (node, service ID) */
  readonly instances = new OrderedMap<InstanceRecord>(instanceSize);
  /** (service name, node, service ID) */
  readonly instancesByName = new OrderedMap<InstanceRecord>();
  /** (destination service name, node, service ID), for proxies and Connect-native instances. */
  readonly instancesByConnect = new OrderedMap<InstanceRecord>();
  /** (service ID, node) → node */
  readonly nodesByServiceId = new OrderedMap<string>(indexEntrySize);
  /** (service name), see `instance-changes`. */
  readonly instanceChanges = new OrderedMap<InstanceChangesRecord>();
  /** (exact service name) counts its instances; (exact service name, exact tag) those with the tag. */
  readonly serviceTags = new OrderedMap<TagRecord>(recordSize);
  /** (service kind, `connect-native` or `billable`) → number of instances. */
  readonly instanceCounts = new OrderedMap<number>();

  /** (node, check ID) */
  readonly checks = new OrderedMap<HealthCheck>(catalogSize);
  /** (service name, node, check ID), checks of services. */
  readonly checksByService = new OrderedMap<HealthCheck>();
  /** (check ID, node) → node */
  readonly nodesByCheckId = new OrderedMap<string>(indexEntrySize);
  /** (status, node, check ID), checks that don't pass. */
  readonly checksNotPassing = new OrderedMap<HealthCheck>();

  /** byteText(key) */
  readonly kv = new OrderedMap<KvRecord>(kvSize);
  /** (session ID, byteText(key)), keys that are locked. */
  readonly kvBySession = new OrderedMap<KvRecord>();
  /** byteText(key or prefix) that was deleted → index of the deletion. */
  readonly tombstones = new OrderedMap<number>(recordSize);
  /** byteText(key) */
  readonly lockDelays = new OrderedMap<LockDelay>();
  /** byteText(prefix) */
  readonly kvVersioning = new OrderedMap<KvVersioning>(recordSize);
  /** byteText(key) → its previous values, newest first. */
  readonly kvVersions = new OrderedMap<readonly KvVersionRecord[]>(kvVersionsSize);
  /** (exact versioned prefix, index of the key's oldest version, byteText(key)) → byteText(key) */
  readonly kvVersionsByAge = new OrderedMap<string>();

  /** (session ID) */
  readonly sessions = new OrderedMap<SessionRecord>(recordSize);
  /** (node, session ID) */
  readonly sessionsByNode = new OrderedMap<SessionRecord>();
  /** (node, check ID, session ID), one entry for each check that a session depends on. */
  readonly sessionsByCheck = new OrderedMap<SessionRecord>();

  /** (query ID) */
  readonly preparedQueries = new OrderedMap<PreparedQueryRecord>(recordSize);
  /** (query name), those that have one, templates included. */
  readonly preparedQueriesByName = new OrderedMap<PreparedQueryRecord>();
  /** (query name), templates; the name may be ''. */
  readonly preparedQueryTemplates = new OrderedMap<PreparedQueryRecord>();
  /** (session ID, query ID) */
  readonly preparedQueriesBySession = new OrderedMap<PreparedQueryRecord>();

  /** (exact kind, entry name) */
  readonly configEntries = new OrderedMap<ConfigEntry>(recordSize);
  /** (exact kind, entry name), those that are copies of the primary datacenter's. */
  readonly configReplicas = new OrderedMap<true>();

  /** (accessor) */
  readonly aclTokens = new OrderedMap<AclToken>(recordSize);
  /** (exact secret) */
  readonly aclTokensBySecret = new OrderedMap<AclToken>();
  /** (auth method, accessor), for login tokens. */
  readonly aclTokensByMethod = new OrderedMap<AclToken>();
  /** (expiration time in milliseconds, accessor), for tokens that expire. */
  readonly aclTokensByExpiration = new OrderedMap<AclToken>();
  /** (policy ID) */
  readonly aclPolicies = new OrderedMap<AclPolicy>(recordSize);
  /** (policy name) */
  readonly aclPoliciesByName = new OrderedMap<AclPolicy>();
  /** (role ID) */
  readonly aclRoles = new OrderedMap<AclRole>(recordSize);
  /** (role name) */
  readonly aclRolesByName = new OrderedMap<AclRole>();
  /** (method name) */
  readonly authMethods = new OrderedMap<AuthMethod>(recordSize);
  /** (rule ID) */
  readonly bindingRules = new OrderedMap<BindingRule>(recordSize);

  /** (service ID) of the main service. */
  readonly floating = new OrderedMap<FloatingRecord>(recordSize);
  /** (service ID) of each of its services, sidecars included. */
  readonly floatingByService = new OrderedMap<FloatingRecord>();
  /** (check ID) of each of its checks. */
  readonly floatingByCheck = new OrderedMap<FloatingRecord>();
  /** (owner node, generation, service ID of the main service) */
  readonly floatingByNode = new OrderedMap<FloatingRecord>();
  /** (owner node), nodes that have placements. */
  readonly floatingTotals = new OrderedMap<PlacementTotals>();

  /** (digest of the item, node ID), see `absent-items`. */
  readonly absentItems = new OrderedMap<AbsentItem>();
  /** (node if it has left, or else node ID, digest, node ID) */
  readonly absentItemsByAgent = new OrderedMap<AbsentItem>();
  /** (fate, index, digest, node ID) */
  readonly absentItemsByAge = new OrderedMap<AbsentItem>();
  /** (fate) */
  readonly absentItemCounts = new OrderedMap<number>();

  /** (node) */
  readonly coordinates = new OrderedMap<CoordinateRecord>();

  /** The built-in CA, as a single record. */
  readonly authority = new OrderedMap<CertificateAuthority>();

  /** One record under `config`. */
  readonly autopilot = new OrderedMap<AutopilotConfig>();

  /** One record, see `key-homes`. Empty unless a migration is in progress. */
  readonly migration = new OrderedMap<Migration>();
  /** byteText(name) → what `import` has recorded about an object that it copied. */
  readonly migrationLedger = new OrderedMap<string>(recordSize);

  /** (kind of change) */
  readonly history = new OrderedMap<HistoryRecord>();
  /** One record under `bytes`: the history's size limit. */
  readonly historyLimit = new OrderedMap<number>();

  /** At most one record, see `undo/revisions`. */
  readonly undoSettings = new OrderedMap<UndoState>();
  /** The object's type and its key in its own table → its revisions. */
  readonly undo = new OrderedMap<readonly Revision[]>(revisionsSize);

  /** (sequence number), the chunks received so far for a `restore`. */
  readonly restorePieces = new OrderedMap<RestorePiece>();

  /** (write session ID) */
  readonly writeSessions = new OrderedMap<WriteSession>();
  /** (write session ID, sequence number), the results of writes that may be retried. */
  readonly rememberedWrites = new OrderedMap<StoredWriteResult>();

  /** Highest change index per table and per service name; names are made by `table-indexes`. */
  readonly indexes = new OrderedMap<number>();
}

/** Returns an independent copy-on-write copy of all tables, in constant time. */
export function snapshotOf(tables: Tables): Tables {
  const views = Object.entries(tables).map(([name, map]: [string, OrderedMap<unknown>]) => [
    name,
    map.snapshot(),
  ]);
  return Object.fromEntries(views) as Tables;
}

/** Estimated memory of the tables that users can grow. History, undo and idempotency keys have bounds of their own. */
export function stateBytes(tables: Tables): number {
  let bytes = 0;
  for (const table of Object.values(tables)) bytes += table.bytes;
  return bytes - tables.undo.bytes;
}
