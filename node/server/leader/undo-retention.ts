/**
 * Commits the leader's undo settings, and chooses the previous values that expire or are evicted. The log names each
 * value, so the policy is not part of the protocol.
 */

import { isSameData } from '../../../shared/collections/same-data.ts';
import { repeat, type Timer } from '../../../shared/env.ts';
import { logRetried } from '../../../shared/failure-log.ts';
import { type Steps, sorted } from '../../lib/steps.ts';
import { ALL, type MapSnapshot } from '../../state/collections/ordered-map.ts';
import { type Revision, writtenIndex } from '../../state/undo/records.ts';
import { type RevisionId, undoState } from '../../state/undo/revisions.ts';
import { undoConfigured, undoDropped } from '../endpoints/undo.ts';
import { TimeSlicer } from '../reads/time-slicer.ts';
import type { LeaderContext } from './leader-context.ts';

const CHECK_MS = 1000;
const EXPIRY_INTERVAL_MS = 60_000;
/** Shares of the budget: the latest changes that are never evicted, and the room that an eviction frees. */
const PROTECTED_SHARE = 1 / 4;
const FREED_SHARE = 1 / 4;
const MAX_BATCH_VALUES = 512;
const MAX_BATCH_BYTES = 128 * 1024;

type Revisions = MapSnapshot<readonly Revision[]>;

export class UndoRetention {
  readonly #context: LeaderContext;
  readonly #slicer: TimeSlicer;
  /** The state's index at each expiry within the last window, and at one before it. Oldest first. */
  readonly #marks: { readonly monotonicMs: number; readonly index: number }[] = [];
  #expiredMs = 0;
  #timer: Timer | undefined;
  #isStopped = false;

  constructor(context: LeaderContext) {
    this.#context = context;
    this.#slicer = new TimeSlicer(context.env.clock);
  }

  /** Resolves once the settings are committed, or that has failed. */
  async start(): Promise<void> {
    const { env, log, tables, undoWindowMs } = this.#context;
    if (undoWindowMs === 0 && undoState(tables()) === undefined) return;
    const report = (error: unknown): void => {
      if (!this.#isStopped) logRetried(log, 'failed to maintain previous values', error);
    };
    this.#mark();
    await this.#configure().catch(report);
    if (!this.#isStopped) this.#timer = repeat(env.clock, CHECK_MS, () => this.#step().catch(report));
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  async #configure(): Promise<void> {
    const { log, propose, tables, undoBytes, undoExclude, undoWindowMs } = this.#context;
    const stored = undoState(tables());
    const isEnabled = undoWindowMs > 0;
    if (!isEnabled && stored === undefined) return;
    // One server without the setting must not erase everything by winning an election.
    const settings =
      isEnabled || stored === undefined
        ? { isEnabled, windowMs: Math.ceil(undoWindowMs), maxBytes: undoBytes, excluded: undoExclude }
        : { ...stored, isEnabled };
    if (stored?.isEnabled && !isEnabled) log.warn('undo is now off, because this leader has no undo_window');
    if (!isEnabled && tables().undo.size === 0) await propose(undoConfigured({ settings: null }));
    else if (!isSameData(stored, { ...stored, ...settings })) await propose(undoConfigured({ settings }));
  }

  async #step(): Promise<void> {
    await this.#configure();
    const { env, tables } = this.#context;
    const state = undoState(tables());
    if (state === undefined) return;
    const { maxBytes, windowMs } = state;
    if (env.clock.monotonicMs() - this.#expiredMs >= Math.min(EXPIRY_INTERVAL_MS, windowMs / 4))
      await this.#expire(windowMs);
    const { undo } = tables();
    if (undo.bytes > maxBytes) await this.#drop(valuesToEvict(undo.snapshot(), undo.bytes, maxBytes));
  }

  #mark(): void {
    const index = this.#context.newestIndex();
    this.#expiredMs = this.#context.env.clock.monotonicMs();
    if (this.#marks.at(-1)?.index !== index) this.#marks.push({ monotonicMs: this.#expiredMs, index });
  }

  /** A wrong clock may have dated a value, so its index must also show that the window has passed, where it can. */
  async #expire(windowMs: number): Promise<void> {
    const { clockGuard, env, tables } = this.#context;
    this.#mark();
    const passed = this.#marks.findLastIndex(({ monotonicMs }) => this.#expiredMs - monotonicMs >= windowMs);
    this.#marks.splice(0, Math.max(0, passed));
    const hasLedForWindow = passed >= 0;
    const nowMs = clockGuard.trustedNowMs(env.clock.nowMs() - windowMs);
    if (nowMs === undefined) return;
    const lastIndex = this.#marks[0]?.index ?? 0;
    const isExpired = ({ index, timeMs }: Revision): boolean =>
      index <= lastIndex && (timeMs < nowMs - windowMs || (hasLedForWindow && timeMs > nowMs));
    await this.#drop(valuesWhere(tables().undo.snapshot(), isExpired));
  }

  async #drop(search: Steps<RevisionId[]>): Promise<void> {
    const found = this.#slicer.tryOnce(search)?.made ?? (await this.#slicer.run(search));
    while (found.length > 0 && !this.#isStopped) {
      let bytes = 0;
      const next = found.slice(-MAX_BATCH_VALUES);
      const tooMany = next.findLastIndex(([objectKey]) => {
        bytes += objectKey.length;
        return bytes > MAX_BATCH_BYTES;
      });
      await this.#context.propose(undoDropped({ ids: found.splice(Math.max(0, tooMany) - next.length) }));
    }
  }
}

function* valuesWhere(table: Revisions, matches: (revision: Revision) => boolean): Steps<RevisionId[]> {
  const ids: RevisionId[] = [];
  yield* table.scanInSteps(ALL, (revisions, objectKey) => {
    for (const revision of revisions)
      if (revision.value !== null && matches(revision)) ids.push([objectKey, revision.index]);
  });
  return ids;
}

/**
 * Spares the latest changes, and otherwise evicts the most recently written values. Only a stream of new values can keep
 * filling the budget, so it evicts itself, and never a value that was deleted before it.
 */
function* valuesToEvict(table: Revisions, usedBytes: number, maxBytes: number): Steps<RevisionId[]> {
  const values: { objectKey: string; index: number; written: number; bytes: number }[] = [];
  yield* table.scanInSteps(ALL, (revisions, objectKey) => {
    for (const { bytes, index, value } of revisions)
      if (value !== null) values.push({ objectKey, index, written: writtenIndex(value), bytes });
  });
  // Gaps and table entries go with their values.
  const scale = usedBytes / values.reduce((sum, { bytes }) => sum + bytes, 0);
  const countWithin = (list: typeof values, limitBytes: number): number => {
    let total = 0;
    const count = list.findIndex(({ bytes }) => {
      total += scale * bytes;
      return total > limitBytes;
    });
    return count === -1 ? list.length : count;
  };
  const latestFirst = yield* sorted(values, (a, b) => b.index - a.index);
  const others = latestFirst.slice(countWithin(latestFirst, PROTECTED_SHARE * maxBytes));
  const order = yield* sorted(others, (a, b) => b.written - a.written);
  return order
    .slice(0, countWithin(order, usedBytes - (1 - FREED_SHARE) * maxBytes) + 1)
    .map(({ objectKey, index }) => [objectKey, index]);
}
