/** A run's recorded history, which can be saved to a file and verified again. */

import { readFileSync, writeFileSync } from 'node:fs';
import type { KvInput, KvOperation, KvOutput } from '../checkers/kv-model.ts';
import type { Hold } from '../checkers/locks.ts';
import type { IndexedRead } from '../checkers/read-order.ts';
import type { WatchEvent, WatchView } from '../checkers/watch.ts';

/**
 * An operation with its consistency mode. A default read relies on the leader lease; a consistent read checks
 * with a quorum.
 */
export interface ChaosInput extends KvInput {
  readonly isConsistent?: boolean;
}

export interface ChaosOperation extends KvOperation {
  readonly input: ChaosInput;
}

export interface Watch {
  /** The path that was watched. */
  readonly target: string;
  readonly watchers: Readonly<Record<string, readonly WatchEvent[]>>;
  readonly final: WatchView;
}

/** The allowed and actual final state of a service registered through the agent API. */
export interface AgentService {
  readonly id: string;
  /** The ports that the last requests allow. Null means deregistered. */
  readonly allowed: readonly (number | null)[];
  /** The ports of all its instances in the catalog. */
  readonly found: readonly number[];
}

/** A claim that a write was not applied. */
export interface Denial {
  readonly text: string;
  readonly wasApplied: boolean;
}

export interface RunHistory {
  readonly seed: number;
  readonly servers: number;
  readonly through: 'gateway' | 'servers';
  /**
   * Operations on KV keys (`kv/…`, `lock/…`) and catalog services (`service/…`). Times are milliseconds since
   * the start.
   */
  readonly operations: readonly ChaosOperation[];
  readonly holds: readonly Hold[];
  /** These three are missing from histories that earlier releases saved. */
  readonly reads?: readonly IndexedRead[];
  readonly denials?: readonly Denial[];
  readonly expiredSessions?: number;
  readonly watches: readonly Watch[];
  readonly agentServices: readonly AgentService[];
  readonly faults: readonly { readonly at: number; readonly text: string }[];
  /** Requests that certainly had no effect. */
  readonly failed: number;
}

export function writeHistory(file: string, history: RunHistory): void {
  // JSON has no infinity: the end of an operation of unknown outcome is left out.
  const operations = history.operations.map(({ end, ...op }) => (Number.isFinite(end) ? { ...op, end } : op));
  writeFileSync(file, JSON.stringify({ ...history, operations }));
}

/** @throws Error when the file is not one that `writeHistory` has written */
export function readHistory(file: string): RunHistory {
  const parsed: unknown = JSON.parse(readFileSync(file, 'utf8'));
  if (!isWritten(parsed)) throw new Error(`${file} holds no history of a run`);
  const operations = parsed.operations.map((op) => ({
    ...op,
    output: op.output,
    end: op.end ?? Number.POSITIVE_INFINITY,
  }));
  return { ...parsed, operations };
}

type WrittenOperation = Omit<ChaosOperation, 'end' | 'output'> & {
  readonly end?: number;
  readonly output: KvOutput | undefined;
};
type Written = Omit<RunHistory, 'operations'> & { readonly operations: readonly WrittenOperation[] };

/** Checks only that the lists exist. Their content is trusted, because this program wrote it. */
function isWritten(parsed: unknown): parsed is Written {
  if (typeof parsed !== 'object' || parsed === null) return false;
  const lists: readonly (keyof RunHistory)[] = ['operations', 'holds', 'watches', 'agentServices', 'faults'];
  return lists.every((name) => Array.isArray((parsed as Record<string, unknown>)[name]));
}
