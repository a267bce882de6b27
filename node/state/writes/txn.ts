/** Atomic transactions over KV and the catalog. */

import { TXN_RESULTS_TOO_LARGE } from '../../../shared/catalog/transaction-batches.ts';
import {
  isTxnWrite,
  type TxnError,
  type TxnKvOp,
  type TxnOp,
  type TxnOutcome,
} from '../../../shared/model/txn.ts';
import type { Steps } from '../../lib/steps.ts';
import { quoted } from '../catalog/catalog-writes.ts';
import type { Change } from '../change.ts';
import { BULK_THRESHOLD, Refusal, RolledBack } from '../change.ts';
import { clusterLevel } from '../cluster-level.ts';
import { byteText, keysFrom, keysUnder, nameKey } from '../collections/byte-text.ts';
import { packBytes } from '../collections/packed-bytes.ts';
import {
  deleteKey,
  deleteKeyIfUnchanged,
  deleteTree,
  hasLockDelay,
  isLongTreeDelete,
  lockKey,
  setKey,
  setKeyIfUnchanged,
  unlockKey,
} from '../kv/kv.ts';
import { keyRecord } from '../kv/kv-queries.ts';
import type { QueryResult } from '../query-result.ts';
import type { KvRecord } from '../records.ts';
import type { Tables } from '../tables.ts';
import { applyCatalogOp, isBulkCatalogOp, readCatalogOp } from './txn-catalog.ts';
import { type ResultVisibility, TxnResults } from './txn-results.ts';

/** A transaction's results, and the rule for their size. */
interface Run {
  readonly results: TxnResults;
  /** Such an entry has a higher limit, and reports every later operation as failed too. */
  readonly isBelowLevel10: boolean;
}

const TOO_LARGE = `${TXN_RESULTS_TOO_LARGE}: the limit is 16 MiB. Split it, or read a large tree with GET /v1/kv/PREFIX?recurse`;

/**
 * Applies all operations.
 *
 * @throws RolledBack if any fails, with an outcome that lists the errors
 */
export function* applyTransaction(change: Change, ops: readonly TxnOp[]): Steps<TxnOutcome> {
  const run = { results: new TxnResults(), isBelowLevel10: clusterLevel(change.tables) < 10 };
  const outcome = yield* outcomeOf(ops, run, (op) => applyOp(change, op, run));
  if (outcome.Errors !== null) throw new RolledBack(outcome);
  if (!run.results.isOverLimit) return outcome;
  // The caller gets this error. The partial results stay, so that the outcome is too large to be stored for a retry, as on older servers.
  const refusal = { refused: `The transaction was applied, but ${TOO_LARGE}` };
  return { ...outcome, ...refusal };
}

/** Whether any operation reads or changes enough to need incremental apply. */
export function isBulkTransaction(tables: Tables, ops: readonly TxnOp[]): boolean {
  const touchesMany = (op: TxnOp) =>
    op.kind === 'node' && tables.instances.hasMoreThan(BULK_THRESHOLD, keysUnder(nameKey(op.node.Node)));
  if (ops.filter(touchesMany).length > 1) return true;
  return ops.some((op) => {
    if (op.kind !== 'kv') return op.verb !== 'get' && isBulkCatalogOp(tables, op);
    if (op.verb === 'delete-tree') return isLongTreeDelete(tables, op.key);
    return op.verb === 'get-tree' && tables.kv.hasMoreThan(BULK_THRESHOLD, keysFrom(byteText(op.key)));
  });
}

/** Runs a read-only transaction. It has no topics, because it never blocks and is too large to cache. */
export function* readTransaction(
  tables: Tables,
  ops: readonly TxnOp[],
  visibility?: ResultVisibility,
): Steps<QueryResult<TxnOutcome>> {
  const run = { results: new TxnResults(visibility), isBelowLevel10: false };
  const value = yield* outcomeOf(ops, run, (op) => readOp(tables, op, run));
  return { value, indexOf: () => 1, topics: [], isFiltered: value.Errors === null && run.results.isFiltered };
}

/** @param perform returns whether it knows the verb */
function* outcomeOf(
  ops: readonly TxnOp[],
  run: Run,
  perform: (op: TxnOp) => Steps<boolean>,
): Steps<TxnOutcome> {
  const errors: TxnError[] = [];
  for (const [i, op] of ops.entries()) {
    try {
      if (!(yield* perform(op))) throw new Refusal(`unknown ${VERB_KINDS[op.kind]} verb ${quoted(op.verb)}`);
      if (isFull(run)) throw new Refusal(run.isBelowLevel10 ? TXN_RESULTS_TOO_LARGE : TOO_LARGE);
    } catch (thrown) {
      if (!(thrown instanceof Refusal)) throw thrown;
      errors.push({ OpIndex: i, What: thrown.message });
    }
    if (isFull(run) && !run.isBelowLevel10) break;
    yield;
  }
  return errors.length > 0 ? { Results: null, Errors: errors } : { Results: run.results.held, Errors: null };
}

const VERB_KINDS = { kv: 'KV', node: 'Node', service: 'Service', check: 'Check' } as const;

function isFull({ isBelowLevel10, results }: Run): boolean {
  return isBelowLevel10 ? results.isOverLimitBelowLevel10 : results.isOverLimit;
}

/** @returns whether the verb is known */
function* applyOp(change: Change, op: TxnOp, run: Run): Steps<boolean> {
  if (!isTxnWrite(op)) return yield* readOp(change.tables, op, run);
  if (op.kind === 'kv') {
    const record = yield* applyKvOp(change, op);
    if (record !== undefined) run.results.addKey(withoutValue(record));
    return true;
  }
  const results = yield* applyCatalogOp(change, op);
  for (const result of results ?? []) run.results.add(result);
  return results !== undefined;
}

/** @returns whether the verb is a read */
function* readOp(tables: Tables, op: TxnOp, run: Run): Steps<boolean> {
  const { results } = run;
  if (op.kind !== 'kv') {
    if (op.verb === 'get') results.add(readCatalogOp(tables, op));
    return op.verb === 'get';
  }
  const { key } = op;
  const record = keyRecord(tables, key);
  switch (op.verb) {
    case 'get':
      if (record === undefined) throw new Refusal(`key ${quoted(key)} doesn't exist`);
      results.addKey(record);
      return true;
    case 'get-or-empty':
      results.addKey(record ?? { ...ABSENT, key });
      return true;
    case 'get-tree':
      yield* tables.kv.scanInSteps(keysFrom(byteText(key)), (each) => !isFull(run) && results.addKey(each));
      return true;
    case 'check-index':
      results.addKey(withoutValue(checkedIndex(record, op)));
      return true;
    case 'check-session':
      results.addKey(withoutValue(checkedSession(record, op)));
      return true;
    case 'check-not-exists':
      if (record !== undefined) throw new Refusal(`key ${quoted(key)} exists`);
      return true;
    default:
      return false;
  }
}

const ABSENT = { value: '', flags: 0, session: '', lockIndex: 0, createIndex: 0, modifyIndex: 0 };

function checkedIndex(record: KvRecord | undefined, { key, index }: TxnKvOp): KvRecord {
  if (record === undefined) throw new Refusal(`failed to check index, key ${quoted(key)} doesn't exist`);
  const current = String(record.modifyIndex);
  if (current === index) return record;
  throw new Refusal(`failed index check for key ${quoted(key)}, current modify index ${current} != ${index}`);
}

function checkedSession(record: KvRecord | undefined, { key, session }: TxnKvOp): KvRecord {
  if (record === undefined) throw new Refusal(`failed to check session, key ${quoted(key)} doesn't exist`);
  if (record.session === session) return record;
  throw new Refusal(
    `failed session check for key ${quoted(key)}, current session ${quoted(record.session)} != ${quoted(session)}`,
  );
}

/** @returns the key's new record, or undefined for a deletion */
function* applyKvOp(change: Change, op: TxnKvOp): Steps<KvRecord | undefined> {
  const { key } = op;
  const write = { key, value: packBytes(op.value ?? NO_BYTES), flags: op.flags };
  switch (op.verb) {
    case 'set':
      setKey(change, write);
      return written(change, key);
    case 'cas':
      if (!setKeyIfUnchanged(change, write, Number(op.index))) stale('set', key);
      return written(change, key);
    case 'lock':
      if (!lockKey(change, write, op.session))
        throw new Refusal(lockProblem(change.tables, key, change.nowMs));
      return written(change, key);
    case 'unlock':
      if (!unlockKey(change, write, op.session)) {
        throw new Refusal(
          `failed to unlock key ${quoted(key)}, lock isn't held, or is held by another session`,
        );
      }
      return written(change, key);
    case 'delete':
      deleteKey(change, key);
      return undefined;
    case 'delete-cas':
      if (!deleteKeyIfUnchanged(change, key, Number(op.index))) stale('delete', key);
      return undefined;
    case 'delete-tree':
      yield* deleteTree(change, key);
      return undefined;
    default:
      throw new Error(`state: ${quoted(op.verb)} is not a write`);
  }
}

const NO_BYTES = new Uint8Array(0);

function stale(action: 'set' | 'delete', key: string): never {
  throw new Refusal(`failed to ${action} key ${quoted(key)}, index is stale`);
}

/** Why a key could not be locked. */
function lockProblem(tables: Tables, key: string, nowMs: number): string {
  return hasLockDelay(tables, key, nowMs)
    ? lockDelayProblem(key)
    : `failed to lock key ${quoted(key)}, lock is already held`;
}

export function lockDelayProblem(key: string): string {
  return `failed to lock key ${quoted(key)} due to lock delay`;
}

function written({ tables }: Change, key: string): KvRecord {
  const record = keyRecord(tables, key);
  if (record === undefined) throw new Error('state: a key is gone that was just written');
  return record;
}

function withoutValue(record: KvRecord): KvRecord {
  return { ...record, value: '' };
}
