/** The tables in a snapshot: the order, rows and loader of each. Secondary indexes are rebuilt on load. */

import type { AclPolicy, AclRole, AclToken, AuthMethod, BindingRule } from '../../../shared/model/acl.ts';
import type { AutopilotConfig } from '../../../shared/model/autopilot.ts';
import type { HealthCheck, Node, Service } from '../../../shared/model/catalog.ts';
import type { ConfigEntry } from '../../../shared/model/config-entry.ts';
import type { CertificateAuthority } from '../../../shared/model/connect.ts';
import type { KvVersioning } from '../../../shared/model/kv-versions.ts';
import type { Migration } from '../../../shared/model/migration.ts';
import type { PreparedQuery } from '../../../shared/model/prepared-query.ts';
import type { Uint64 } from '../../../shared/model/schema.ts';
import { AUTO_INT64, createPackr } from '../../lib/packr.ts';
import { POLICIES, ROLES, storeNamed, storeToken } from '../acl.ts';
import { storeAbsentItem } from '../catalog/absent-items.ts';
import { nodeOf } from '../catalog/catalog-queries.ts';
import {
  restoredCheck,
  restoredNode,
  restoredService,
  withoutEmptyFields,
} from '../catalog/catalog-records.ts';
import { storeNode } from '../catalog/catalog-writes.ts';
import { indexCheck } from '../catalog/checks.ts';
import { indexFloating } from '../catalog/floating-records.ts';
import { countTags, replaceInstance } from '../catalog/instances.ts';
import { storeCa } from '../cluster/authority.ts';
import { storeIdentity } from '../cluster/cluster-identity.ts';
import { storeRosterEntry } from '../cluster/gateway-roster.ts';
import { raiseClusterLevel } from '../cluster-level.ts';
import { byteText, compoundKey, nameKey } from '../collections/byte-text.ts';
import { intern, internDeep } from '../collections/interning.ts';
import { packBytes, unpackBytes } from '../collections/packed-bytes.ts';
import { storeConfigEntry, withHash } from '../config-entries.ts';
import { historyRows, loadHistory } from '../history/history.ts';
import { storeKey } from '../kv/kv.ts';
import { decodeKvRow, encodeKvRow } from '../kv/kv-rows.ts';
import { storeVersions } from '../kv/kv-versions.ts';
import { recordOf, storeQuery } from '../prepared-queries/prepared-queries.ts';
import { compileRestored } from '../prepared-queries/stored-pattern.ts';
import type {
  AbsentItem,
  CoordinateRecord,
  FloatingRecord,
  KvRecord,
  KvVersionRecord,
  RestorePiece,
  SessionRecord,
  StoredWriteResult,
  WriteSession,
} from '../records.ts';
import { storeSession } from '../sessions/sessions.ts';
import type { Tables } from '../tables.ts';
import { storeUndoState } from '../undo/revisions.ts';
import { loadRevision, type RevisionRow, revisionRows } from '../undo/rows.ts';

export const packr = createPackr(AUTO_INT64);

type GeneralKvRow = readonly [
  key: string,
  value: Uint8Array,
  flags: Uint64,
  lockIndex: number,
  session: string,
  createIndex: number,
  modifyIndex: number,
];

type KvVersionRow = readonly [
  key: string,
  index: number,
  timeMs: number,
  isDeleted: boolean,
  flags: Uint64,
  value: Uint8Array,
  by?: string,
];

/** Serializes one table in key order and loads its rows. Rows must not depend on later tables. */
export interface Section {
  readonly name: string;
  /** The protocol level that introduced the table. Below that level it must stay empty. */
  readonly level: number;
  /** Snapshots the table immediately and generates the rows lazily. */
  rows(tables: Tables): Generator<unknown>;
  /** An optional specialized encoder. The next call may overwrite the returned bytes. */
  encode?(row: never): Uint8Array;
  load(tables: Tables, row: never): void;
  /** Loads a row directly from bytes. Returns false if it needs the general decoder. */
  loadBytes?(tables: Tables, bytes: Buffer, start: number, end: number): boolean;
}

export const SECTIONS: readonly Section[] = [
  // First, so that `levelOfSnapshot` needs only the start of the stream.
  {
    name: 'protocol',
    level: 3,
    rows: (tables) => valuesOf(tables.protocol.snapshot(), (level) => ({ level })),
    load: (tables, { level }: { level: number }) => raiseClusterLevel(tables, level),
  },
  {
    name: 'indexes',
    level: 2,
    rows: (tables) => entriesOf(tables.indexes.snapshot()),
    load: (tables, [name, index]: readonly [string, number]) =>
      void tables.indexes.set(byteCopy(name), index),
  },
  {
    name: 'nodes',
    level: 2,
    rows: (tables) => valuesOf(tables.nodes.snapshot(), ({ node }) => node),
    load: (tables, row: Node) => {
      const node = restoredNode(row);
      storeNode(tables, { key: nameKey(node.Node), node, checks: [] });
    },
  },
  {
    name: 'services',
    level: 2,
    rows: (tables) =>
      valuesOf(tables.instances.snapshot(), ({ nodeKey, service }) => [nodeKey, withoutEmptyFields(service)]),
    load: (tables, [nodeKey, row]: readonly [string, Service]) => {
      const service = restoredService(row);
      replaceInstance(tables, { nodeKey: nodeOf(tables, nodeKey).key, service, checks: [] });
      countTags(tables, service, 1);
    },
  },
  {
    name: 'checks',
    level: 2,
    rows: (tables) => valuesOf(tables.checks.snapshot(), withoutEmptyFields),
    load: (tables, row: HealthCheck) => {
      const { key, node } = nodeOf(tables, nameKey(row.Node));
      const instance = tables.instances.get(compoundKey(key, nameKey(row.ServiceID ?? '')));
      indexCheck(tables, key, restoredCheck(row, { node, service: instance?.service }));
    },
  },
  {
    name: 'floating',
    level: 2,
    rows: (tables) => valuesOf(tables.floating.snapshot(), (record) => record),
    load: (tables, row: FloatingRecord) => indexFloating(tables, internDeep(row)),
  },
  {
    name: 'absent-items',
    level: 11,
    rows: (tables) => valuesOf(tables.absentItems.snapshot(), (item) => item),
    load: (tables, row: AbsentItem) => storeAbsentItem(tables, internDeep(row)),
  },
  {
    name: 'sessions',
    level: 2,
    rows: (tables) => valuesOf(tables.sessions.snapshot(), (session) => session),
    load: (tables, row: SessionRecord) => storeSession(tables, internDeep(row)),
  },
  {
    name: 'prepared-queries',
    level: 2,
    rows: (tables) => valuesOf(tables.preparedQueries.snapshot(), ({ query }) => query),
    load: (tables, row: PreparedQuery) => storeQuery(tables, recordOf(row, compileRestored)),
  },
  {
    name: 'config-entries',
    level: 2,
    rows: (tables) => valuesOf(tables.configEntries.snapshot(), (entry) => entry),
    load: (tables, row: ConfigEntry) => storeConfigEntry(tables, withHash(internDeep(row))),
  },
  {
    name: 'config-replicas',
    level: 11,
    rows: (tables) => entriesOf(tables.configReplicas.snapshot()),
    load: (tables, [key]: readonly [string, true]) => void tables.configReplicas.set(byteCopy(key), true),
  },
  {
    name: 'authority',
    level: 2,
    rows: (tables) => valuesOf(tables.authority.snapshot(), (authority) => authority),
    load: (tables, row: CertificateAuthority) => storeCa(tables, row),
  },
  {
    name: 'acl-tokens',
    level: 2,
    rows: (tables) => valuesOf(tables.aclTokens.snapshot(), (token) => token),
    load: (tables, row: AclToken) => storeToken(tables, internDeep(row)),
  },
  {
    name: 'acl-policies',
    level: 2,
    rows: (tables) => valuesOf(tables.aclPolicies.snapshot(), (policy) => policy),
    load: (tables, row: AclPolicy) => storeNamed(tables, POLICIES, internDeep(row)),
  },
  {
    name: 'acl-roles',
    level: 2,
    rows: (tables) => valuesOf(tables.aclRoles.snapshot(), (role) => role),
    load: (tables, row: AclRole) => storeNamed(tables, ROLES, internDeep(row)),
  },
  {
    name: 'acl-auth-methods',
    level: 2,
    rows: (tables) => valuesOf(tables.authMethods.snapshot(), (method) => method),
    load: (tables, row: AuthMethod) => void tables.authMethods.set(nameKey(row.Name), internDeep(row)),
  },
  {
    name: 'acl-binding-rules',
    level: 2,
    rows: (tables) => valuesOf(tables.bindingRules.snapshot(), (rule) => rule),
    load: (tables, row: BindingRule) => void tables.bindingRules.set(row.ID.toLowerCase(), internDeep(row)),
  },
  {
    name: 'kv',
    level: 2,
    rows: (tables) => entriesOf(tables.kv.snapshot()),
    encode: ([key, record]: readonly [string, KvRecord]) =>
      encodeKvRow(key, record) ?? packr.pack(generalKvRow(record)),
    load: (tables, [text, value, flags, lockIndex, session, createIndex, modifyIndex]: GeneralKvRow) => {
      const key = byteText(text);
      storeKey(tables, key, {
        key: key === text ? key : internDeep(text),
        value: packBytes(value),
        flags,
        lockIndex,
        session: session === '' ? '' : (tables.sessions.get(session)?.ID ?? internDeep(session)),
        createIndex,
        modifyIndex,
      });
    },
    loadBytes: (tables, bytes, start, end) => {
      const row = decodeKvRow(bytes, start, end);
      if (row === undefined) return false;
      storeKey(tables, row.key, row.record);
      return true;
    },
  },
  {
    name: 'kv-versioning',
    level: 3,
    rows: (tables) =>
      valuesOf(tables.kvVersioning.snapshot(), ({ Prefix, MaxBytes }) => ({ Prefix, MaxBytes })),
    load: (tables, row: Omit<KvVersioning, 'Bytes'>) =>
      void tables.kvVersioning.set(byteText(row.Prefix), { ...internDeep(row), Bytes: 0 }),
  },
  {
    name: 'kv-versions',
    level: 3,
    rows: (tables) => kvVersionRows(tables.kvVersions.snapshot().entries()),
    load: (tables, [key, index, timeMs, isDeleted, flags, value, by]: KvVersionRow) => {
      const version = {
        index,
        timeMs,
        isDeleted,
        flags,
        value: packBytes(value),
        ...(by && { by: intern(by) }),
      };
      storeVersions(tables, byteCopy(key), [...(tables.kvVersions.get(key) ?? []), version]);
    },
  },
  {
    name: 'tombstones',
    level: 2,
    rows: (tables) => entriesOf(tables.tombstones.snapshot()),
    load: (tables, [key, index]: readonly [string, number]) =>
      void tables.tombstones.set(byteCopy(key), index),
  },
  {
    name: 'lock-delays',
    level: 2,
    rows: (tables) => entriesOf(tables.lockDelays.snapshot()),
    load: (tables, [key, delay]: readonly [string, { untilMs: number }]) =>
      void tables.lockDelays.set(byteCopy(key), { untilMs: delay.untilMs }),
  },
  {
    name: 'coordinates',
    level: 2,
    rows: (tables) => valuesOf(tables.coordinates.snapshot(), (record) => record),
    load: (tables, row: CoordinateRecord) => void tables.coordinates.set(nameKey(row.Node), internDeep(row)),
  },
  {
    name: 'autopilot',
    level: 2,
    rows: (tables) => entriesOf(tables.autopilot.snapshot()),
    load: (tables, [key, config]: readonly [string, AutopilotConfig]) =>
      void tables.autopilot.set(byteCopy(key), internDeep(config)),
  },
  {
    name: 'identity',
    level: 6,
    rows: (tables) => valuesOf(tables.identity.snapshot(), (identity) => identity),
    load: storeIdentity,
  },
  {
    name: 'gateways',
    level: 6,
    rows: (tables) => valuesOf(tables.gatewayRoster.snapshot(), (entry) => entry),
    load: storeRosterEntry,
  },
  {
    name: 'migration',
    level: 4,
    rows: (tables) => entriesOf(tables.migration.snapshot()),
    load: (tables, [key, state]: readonly [string, Migration]) =>
      void tables.migration.set(byteCopy(key), internDeep(state)),
  },
  {
    name: 'migration-ledger',
    level: 4,
    rows: (tables) => entriesOf(tables.migrationLedger.snapshot()),
    load: (tables, [name, value]: readonly [string, string]) =>
      void tables.migrationLedger.set(byteCopy(name), byteCopy(value)),
  },
  {
    name: 'write-sessions',
    level: 2,
    rows: (tables) => valuesOf(tables.writeSessions.snapshot(), (session) => session),
    load: (tables, row: WriteSession) => void tables.writeSessions.set(byteCopy(row.id), internDeep(row)),
  },
  {
    name: 'remembered-writes',
    level: 2,
    rows: (tables) => entriesOf(tables.rememberedWrites.snapshot()),
    load: (tables, [key, write]: readonly [string, StoredWriteResult]) => {
      const { result } = write;
      const retained = result instanceof Uint8Array ? Uint8Array.from(result) : result;
      tables.rememberedWrites.set(byteCopy(key), { ...write, result: retained });
    },
  },
  {
    name: 'history-limit',
    level: 2,
    rows: (tables) => entriesOf(tables.historyLimit.snapshot()),
    load: (tables, [key, limitBytes]: readonly [string, number]) =>
      void tables.historyLimit.set(byteCopy(key), limitBytes),
  },
  {
    name: 'history',
    level: 2,
    rows: (tables) => historyRows(tables.history.snapshot()),
    load: loadHistory,
  },
  {
    name: 'undo-settings',
    level: 6,
    rows: (tables) => valuesOf(tables.undoSettings.snapshot(), (state) => state),
    load: storeUndoState,
  },
  {
    name: 'undo',
    level: 6,
    rows: (tables) => revisionRows(tables.undo.snapshot().entries()),
    load: (tables, row: RevisionRow) => loadRevision(tables, byteCopy(row[0]), row),
  },
  {
    name: 'restore-pieces',
    level: 2,
    rows: (tables) => entriesOf(tables.restorePieces.snapshot()),
    load: (tables, [key, piece]: readonly [string, RestorePiece]) =>
      void tables.restorePieces.set(byteCopy(key), { id: piece.id, bytes: Uint8Array.from(piece.bytes) }),
  },
];

/** @throws Error when the table is unknown */
export function checkedSection(name: string): Section {
  const section = SECTIONS.find((known) => known.name === name);
  if (section === undefined) {
    throw new Error(
      `state snapshot: has a table "${name}" that this server doesn't know: it needs a newer release`,
    );
  }
  return section;
}

/** @throws Error */
export function checkRow(name: string, row: unknown): void {
  if (typeof row !== 'object' || row === null) throw new Error(`state snapshot: bad row in "${name}"`);
}

function* kvVersionRows(
  entries: Iterable<readonly [string, readonly KvVersionRecord[]]>,
): Generator<KvVersionRow> {
  for (const [key, versions] of entries)
    for (const { index, timeMs, isDeleted, flags, value, by } of versions) {
      const row = [key, index, timeMs, isDeleted, flags, unpackBytes(value)] as const;
      yield by === undefined ? row : [...row, by];
    }
}

function generalKvRow(record: KvRecord): GeneralKvRow {
  const { key, value, flags, lockIndex, session, createIndex, modifyIndex } = record;
  return [key, unpackBytes(value), flags, lockIndex, session, createIndex, modifyIndex];
}

function* valuesOf<V>(
  map: { entries(): Generator<readonly [string, V]> },
  rowOf: (value: V) => unknown,
): Generator<unknown> {
  for (const [, value] of map.entries()) yield rowOf(value);
}

function entriesOf<V>(map: { entries(): Generator<readonly [string, V]> }): Generator<unknown> {
  return map.entries();
}

/** Copies a key that is already a binary string, so that it does not retain the decoder's buffer. */
function byteCopy(key: string): string {
  return Buffer.from(key, 'latin1').toString('latin1');
}
