/** Creates, invalidates and reads sessions, and releases their locks. */

import type { HealthCheck } from '../../../shared/model/catalog.ts';
import { MAX_LOCK_DELAY_MS, type Session } from '../../../shared/model/session.ts';
import type { Steps } from '../../lib/steps.ts';
import type { Change } from '../change.ts';
import { BULK_THRESHOLD, MISSING_NODE, Refusal } from '../change.ts';
import { compoundKey, keysUnder, nameKey } from '../collections/byte-text.ts';
import { intern } from '../collections/interning.ts';
import { firstLineOf, type HistoryFields, record } from '../history/history.ts';
import { delayLock, deleteKey, lockedKeys, releaseKey } from '../kv/kv.ts';
import { deleteQueriesOfSession } from '../prepared-queries/prepared-queries.ts';
import { type QueryResult, resultFrom } from '../query-result.ts';
import type { SessionOwner, SessionRecord } from '../records.ts';
import { raiseTable } from '../table-indexes.ts';
import type { Tables } from '../tables.ts';
import { topic } from '../topics.ts';

/** A session before it has indexes; its ID was chosen by the proposer. */
export type NewSession = Omit<Session, 'CreateIndex' | 'ModifyIndex'>;

/**
 * The node name of a cluster-scoped session, which depends only on its TTL and on checks of floating
 * services.
 */
export const CLUSTER = '';

/** @throws Refusal when its node or a check is missing or critical */
export function createSession(change: Change, created: NewSession, owner?: SessionOwner): void {
  const { tables, index } = change;
  const isClusterScoped = created.Node === CLUSTER;
  const nodeKey = nameKey(created.Node);
  if (!isClusterScoped && tables.nodes.get(nodeKey) === undefined) throw new Refusal(MISSING_NODE);
  for (const checkId of checkIdsOf(created)) {
    const check = isClusterScoped
      ? floatingCheck(tables, nameKey(checkId))
      : tables.checks.get(compoundKey(nodeKey, nameKey(checkId)));
    if (check === undefined) throw new Refusal(`Missing check '${checkId}' registration`);
    if (check.Status === 'critical' && followedSession(check) === undefined)
      throw new Refusal(`Check '${checkId}' is in critical state`);
  }
  const session = sessionRecord(created, index);
  storeSession(tables, owner === undefined ? session : { ...session, owner });
  raiseTable(tables, 'sessions', index);
  touchSession(change, created);
  record(change, 'session', 'created', entryOf(session));
}

/** The session name that a session check follows. Only protocol level 4 stores one. */
export function followedSession({ Definition, Type }: HealthCheck): string | undefined {
  return (Type === 'session' && Definition.SessionName) || undefined;
}

/** Invalidates a session, if it exists: releases or deletes its keys and deletes its prepared queries. */
export function* invalidateSession(change: Change, id: string): Steps<void> {
  const { tables, index } = change;
  const key = id.toLowerCase();
  const session = tables.sessions.delete(key);
  if (session === undefined) return;
  const nodeKey = nameKey(session.Node);
  tables.sessionsByNode.delete(compoundKey(nodeKey, key));
  for (const checkId of checkIdsOf(session)) {
    tables.sessionsByCheck.delete(compoundKey(nodeKey, nameKey(checkId), key));
  }
  raiseTable(tables, 'sessions', index);
  touchSession(change, session);
  record(change, 'session', 'deleted', entryOf(session));
  yield;
  yield* freeLocks(change, session);
  deleteQueriesOfSession(change, session.ID);
}

/** Whether invalidating these sessions needs incremental apply. */
export function isBulkInvalidation(tables: Tables, sessions: readonly Pick<SessionRecord, 'ID'>[]): boolean {
  const hasMany = (id: string) => tables.kvBySession.hasMoreThan(BULK_THRESHOLD, keysUnder(id.toLowerCase()));
  return sessions.length > BULK_THRESHOLD || sessions.some(({ ID }) => hasMany(ID));
}

/**
 * The sessions that depend on a check.
 *
 * @param nodeKey `CLUSTER` for cluster-scoped sessions
 */
export function sessionsOfCheck(tables: Tables, nodeKey: string, checkId: string): SessionRecord[] {
  if (tables.sessionsByCheck.size === 0) return [];
  return tables.sessionsByCheck.values(keysUnder(nodeKey, nameKey(checkId)));
}

/**
 * Invalidates the sessions that depend on a critical or removed check.
 *
 * @param nodeKey `CLUSTER` for cluster-scoped sessions
 */
export function* invalidateSessionsOfCheck(change: Change, nodeKey: string, checkId: string): Steps<void> {
  for (const { ID } of sessionsOfCheck(change.tables, nodeKey, checkId)) yield* invalidateSession(change, ID);
}

/** Puts a session into its table and indexes. */
export function storeSession(tables: Tables, session: SessionRecord): void {
  const key = session.ID.toLowerCase();
  const nodeKey = nameKey(session.Node);
  tables.sessions.set(key, session);
  tables.sessionsByNode.set(compoundKey(nodeKey, key), session);
  for (const checkId of checkIdsOf(session)) {
    tables.sessionsByCheck.set(compoundKey(nodeKey, nameKey(checkId), key), session);
  }
}

export function sessionById(tables: Tables, id: string): QueryResult<Session[]> {
  const session = tables.sessions.get(id.toLowerCase());
  return resultFrom(['sessions'], [topic.session(id)], session === undefined ? [] : [withoutOwner(session)]);
}

/** All sessions, ordered by ID. */
export function allSessions(tables: Tables): QueryResult<Session[]> {
  return resultFrom(['sessions'], [topic.sessions], tables.sessions.values().map(withoutOwner));
}

/** Sessions of a node, ordered by ID. */
export function sessionsOfNode(tables: Tables, node: string): QueryResult<Session[]> {
  const found = tables.sessionsByNode.values(keysUnder(nameKey(node)));
  return resultFrom(['sessions'], [topic.nodeSessions(node)], found.map(withoutOwner));
}

function withoutOwner(record: SessionRecord): Session {
  if (record.owner === undefined) return record;
  const { owner: _, ...session } = record;
  return session;
}

function entryOf({ ID, Name, Node }: SessionRecord): HistoryFields {
  return { Node, Session: ID, Detail: firstLineOf(Name) };
}

function* freeLocks(change: Change, session: SessionRecord): Steps<void> {
  const delayMs = Math.min(session.LockDelay / 1e6, MAX_LOCK_DELAY_MS);
  for (const record of lockedKeys(change.tables, session.ID)) {
    if (session.Behavior === 'delete') deleteKey({ ...change, isLockOperation: true }, record.key);
    else releaseKey(change, record);
    if (delayMs > 0) delayLock(change, record.key, delayMs);
    yield;
  }
}

function touchSession({ watches }: Change, session: NewSession): void {
  watches.touch(topic.sessions);
  watches.touch(topic.session(session.ID));
  watches.touch(topic.nodeSessions(session.Node));
}

function sessionRecord(created: NewSession, index: number): SessionRecord {
  return {
    ID: intern(created.ID),
    Name: intern(created.Name),
    Node: intern(created.Node),
    LockDelay: created.LockDelay,
    Behavior: intern(created.Behavior),
    TTL: intern(created.TTL),
    NodeChecks: created.NodeChecks?.map(intern) ?? null,
    ServiceChecks:
      created.ServiceChecks?.map((check) => ({ ID: intern(check.ID), Namespace: intern(check.Namespace) })) ??
      null,
    ...(created.Checks === undefined ? {} : { Checks: created.Checks.map(intern) }),
    CreateIndex: index,
    ModifyIndex: index,
  };
}

/** A floating check from the catalog, or its last known state while the service awaits reassignment. */
function floatingCheck(tables: Tables, checkKey: string): HealthCheck | undefined {
  const placed = tables.floatingByCheck.get(checkKey);
  if (placed === undefined) return undefined;
  const stored = placed.parts.flatMap((part) => part.checks.map(({ check }) => check));
  return (
    tables.checks.get(compoundKey(nameKey(placed.node), checkKey)) ??
    stored.find(({ CheckID }) => nameKey(CheckID) === checkKey)
  );
}

/** A session's check IDs, in Consul's validation order. */
export function checkIdsOf(session: Pick<NewSession, 'Checks' | 'NodeChecks' | 'ServiceChecks'>): string[] {
  return [
    ...(session.Checks ?? []),
    ...(session.NodeChecks ?? []),
    ...(session.ServiceChecks ?? []).map((check) => check.ID),
  ];
}
