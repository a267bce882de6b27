/** Loads the changes before a failure, and the values of the rollouts among them. */

import { useMemo } from 'preact/hooks';
import type { HistoryEntry } from '../../../shared/model/history.ts';
import { ApiError, parseJson } from '../api.ts';
import {
  type ChangeRow,
  HISTORY_LIMIT,
  keyOf,
  readChanges,
  useDeliberateChanges,
} from '../history/history.ts';
import { isTemporary } from '../live/live.ts';
import { useReadAfterChange } from '../live/read-after-change.ts';
import { useLive, useScope } from '../scope.ts';
import { type Anchor, precedingRows, relevantRuns } from './preceding.ts';
import { describeFields, describeValues, type Run } from './rollouts.ts';

export interface PrecedingOptions {
  readonly anchor: Anchor;
  readonly sinceMs?: number;
  /** The number of rows. */
  readonly count: number;
  readonly isRelated?: (entry: HistoryEntry) => boolean;
}

/** `rows` is undefined while the changes load, and `error` says why there are none. */
export function usePrecedingChanges({ anchor, count, isRelated = () => true, sinceMs }: PrecedingOptions): {
  readonly rows?: ChangeRow[];
  readonly error?: ApiError | undefined;
} {
  const { dc } = useScope();
  const { untilMs } = anchor;
  const before = useDeliberateChanges(sinceMs, untilMs, ({ cut, entries }) => {
    const rows = precedingRows(entries.filter(isRelated), { anchor, count, cut, describe: describeFields });
    return rows.length === count && !rows.some(({ isFrequent, isIncomplete }) => isFrequent || isIncomplete);
  });
  // A rollout continues after its first instance has failed.
  const since = untilMs === undefined ? undefined : new Date(untilMs + 1).toISOString();
  const query = { dc, kind: 'service', since, limit: since ? HISTORY_LIMIT : 1 };
  const after = useLive({ path: '/v1/history', query }, readChanges);
  const isLoaded = before !== undefined && (after.value ?? after.error) !== undefined;
  const later = (after.value ?? []).filter(({ Time }) => untilMs !== undefined && Date.parse(Time) > untilMs);
  const history = isLoaded ? [...later, ...before.entries].filter(isRelated) : [];
  const valuesOf = useRolloutValues(relevantRuns(history, anchor).slice(0, 2 * count));
  const describe = (run: Run) => valuesOf(run) ?? describeFields(run);
  if (!isLoaded) return {};
  const hasGap = after.value === undefined || later.length === HISTORY_LIMIT;
  const rows = precedingRows(history, { anchor, count, cut: before.cut, describe }).map((row) =>
    hasGap && row.rollout ? { ...row, isIncomplete: true } : row,
  );
  return { rows, error: before.error };
}

const PAUSE_MS = 2000;

/** Reads each run's values once per length. A run that has grown keeps its last description meanwhile. */
function useRolloutValues(runs: readonly Run[]): (run: Run) => string | undefined {
  const { call, dc } = useScope();
  const known = useMemo(() => new Map<string, { length: number; text: string | undefined }>(), [call, dc]);
  const state = runs.map((run) => keyOf(run[0]) + run.length).join();
  useReadAfterChange(runs.length > 0 ? '' : undefined, state, PAUSE_MS, async (_, signal) => {
    for (const key of known.keys()) if (!runs.some(([first]) => keyOf(first) === key)) known.delete(key);
    for (const run of runs) {
      if (known.get(keyOf(run[0]))?.length === run.length) continue;
      const text = await describeValues(run, (path, query) =>
        call({ path, query: { dc, ...query }, signal, withoutLeader: 'stale' }).then(parseJson),
      ).catch((error: unknown) => {
        // The values are optional, and a token may lack the permission to read them.
        if (error instanceof ApiError && !isTemporary(error)) return undefined;
        throw error;
      });
      known.set(keyOf(run[0]), { length: run.length, text });
    }
  });
  return ([first]) => known.get(keyOf(first))?.text;
}
