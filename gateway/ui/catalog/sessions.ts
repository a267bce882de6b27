/** View models for sessions and their locks. */

import { MAX_LOCK_DELAY_MS } from '../../../shared/model/session.ts';
import { byName } from '../format.ts';
import { number, records, stringList, text } from '../model.ts';

export interface SessionRow {
  readonly id: string;
  /** Empty if the session is unnamed. */
  readonly name: string;
  /** Empty if the session is not bound to a node. */
  readonly node: string;
  /** The session is invalidated when any of these checks fails. */
  readonly checks: readonly string[];
  /** A Go duration, or '' for no TTL. */
  readonly ttl: string;
  /** Whether invalidation deletes the locked keys instead of releasing them. */
  readonly deletes: boolean;
  /** How long the keys cannot be locked again after invalidation. */
  readonly lockDelayMs: number;
}

/** Parses a `/v1/session/list` response. */
export function readSessions(json: unknown): SessionRow[] {
  return records(json)
    .map((row) => ({
      id: text(row.ID),
      name: text(row.Name),
      node: text(row.Node),
      checks: [
        ...stringList(row.Checks),
        ...stringList(row.NodeChecks),
        ...records(row.ServiceChecks).map((check) => text(check.ID)),
      ],
      ttl: text(row.TTL),
      deletes: row.Behavior === 'delete',
      lockDelayMs: Math.min(number(row.LockDelay) / 1e6, MAX_LOCK_DELAY_MS),
    }))
    .sort((a, b) => byName(a.name, b.name) || byName(a.id, b.id));
}

/** Parses a `/v1/internal/ui/locks` response into a map from session ID to keys. */
export function readLocks(json: unknown): Map<string, string[]> {
  const locks = Map.groupBy(records(json), (row) => text(row.Session));
  return new Map([...locks].map(([session, rows]) => [session, rows.map((row) => text(row.Key))]));
}
