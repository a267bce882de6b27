/** A chart of the number of failing instances over time, with marks for deliberate changes. */

import { useRef } from 'preact/hooks';
import type { HistoryEntry } from '../../../shared/model/history.ts';
import type { CallApi } from '../api.ts';
import { errorIfNoValue, Unread } from '../components/unread.tsx';
import { NO_ANCHOR, splitRollouts } from '../diagnosis/preceding.ts';
import { describeFields } from '../diagnosis/rollouts.ts';
import { numbers, pluralize, timeOf } from '../format.ts';
import { describeRow } from '../history/changes.tsx';
import {
  authorOf,
  DELIBERATE_KINDS,
  groupBulkWrites,
  HISTORY_LIMIT,
  keyOf,
  readChanges,
  withoutRoutineWrites,
} from '../history/history.ts';
import { useReadAfterChange } from '../live/read-after-change.ts';
import { useAbsence, useLive, useScope } from '../scope.ts';
import { type CurrentFailures, failureSeries, type Step } from './failure-series.ts';

/** Minutes by the value of the URL parameter `range`. */
const RANGES = new Map([
  ['15m', 15],
  ['1h', 60],
  ['6h', 360],
  ['24h', 1440],
]);
const DEFAULT_RANGE = '1h';

export function FailureChart({ current }: { current: CurrentFailures }) {
  const absence = useAbsence('history');
  return absence === undefined ? (
    <Chart current={current} />
  ) : (
    <section class="chart">
      <Unread of={{ 'the chart of past failures': absence }} />
    </section>
  );
}

function Chart({ current }: { current: CurrentFailures }) {
  const { clock, dc, href, narrow, query } = useScope();
  const range = [...RANGES.keys()].find((each) => each === query.get('range')) ?? DEFAULT_RANGE;
  const rangeMs = (RANGES.get(range) ?? 0) * 60_000;
  const series = useSeries(current, rangeMs);
  const request = {
    path: '/v1/history',
    query: { dc, kind: DELIBERATE_KINDS, since: range, limit: HISTORY_LIMIT },
  };
  // The chart ends at the last current response, so that it does not continue through an outage.
  const currentAtMs = useRef(clock.nowMs());
  const history = useLive(request, (response) => {
    if (response.isLeaderKnown && !response.isStale) currentAtMs.current = clock.nowMs();
    return readChanges(response);
  });
  const changes = history.value ?? [];
  const all = series?.steps ?? [];
  const endMs = Math.max(currentAtMs.current, all.at(-1)?.fromMs ?? 0);
  const steps = all.filter((_, i) => (all[i + 1]?.fromMs ?? endMs) > endMs - rangeMs);
  const peak = steps.reduce((most, { count }) => Math.max(most, count), 0);
  const top = scaleTop(peak);
  const knownMs = steps[0]?.fromMs ?? endMs;
  const widthMs = steps.length === 0 ? rangeMs : Math.min(rangeMs, Math.max(1, endMs - knownMs));
  const startMs = endMs - widthMs;
  const x = (ms: number) => Number(Math.min(100, Math.max(0, (100 * (ms - startMs)) / widthMs)).toFixed(2));
  const timeStyle = widthMs < SECONDS_BELOW_MS ? 'medium' : 'short';
  const line = steps.map(({ count, fromMs }, i) => {
    const y = (100 - (100 * count) / top).toFixed(1);
    return `${i === 0 ? `M${x(fromMs)} ` : `H${x(fromMs)}V`}${y}`;
  });
  const marked = withoutRoutineWrites(changes).filter(({ Time }) => Date.parse(Time) >= startMs);
  const [rollouts, rest] = splitRollouts(marked, { anchor: NO_ANCHOR, describe: describeFields });
  const marks = Map.groupBy([...rollouts, ...groupBulkWrites(rest)], ({ Time }) =>
    Math.round(x(Date.parse(Time))),
  );
  const notes = [
    series?.problem ?? (widthMs < rangeMs && `no data before ${timeOf(knownMs, endMs)}`),
    !series?.problem && errorIfNoValue(history) && 'the changes could not be read',
    changes.length === HISTORY_LIMIT && `no marks before ${timeOf(changes.at(-1)?.Time ?? '', endMs)}`,
  ];
  return (
    <section class="chart" aria-labelledby="chart">
      <div class="label-row">
        <h2 id="chart">
          Critical instances <span class="quiet">{steps.length > 0 && `peak ${numbers.format(peak)}`}</span>
        </h2>
        <a class="legend" href={`${href('timeline')}?since=${range}`}>
          changes
        </a>
        <fieldset class="chips" aria-label="Time range">
          {[...RANGES.keys()].map((each) => (
            <button
              key={each}
              type="button"
              aria-pressed={each === range}
              onClick={() => narrow({ range: each })}
            >
              {each}
            </button>
          ))}
        </fieldset>
      </div>
      <div class="plot">
        {steps.length === 0 ? (
          <span class="unknown" />
        ) : (
          <span class="scale quiet" aria-hidden="true">
            {[top, top / 2, 0].map((count) => (
              <span key={count}>{numbers.format(count)}</span>
            ))}
          </span>
        )}
        {steps.length > 0 && (
          <svg viewBox="0 0 100 100" preserveAspectRatio="none" role="img">
            <title>{`From ${steps[0]?.count} to ${pluralize(steps.at(-1)?.count ?? 0, 'critical instance')}`}</title>
            <path class="area" d={`${line.join('')}H100V100H${x(knownMs)}Z`} />
            <path d={`${line.join('')}H100`} />
          </svg>
        )}
        {[...marks].map(([at, rows]) => (
          <i
            key={at}
            style={{ left: `${x(Date.parse(rows[0]?.Time ?? ''))}%` }}
            title={rows
              .slice(0, MAX_MARK_LINES)
              .map((row) => {
                const { change, subject } = describeRow(row);
                return [
                  timeOf(row.Time, endMs),
                  subject,
                  change,
                  authorOf(row) && `by ${authorOf(row)}`,
                ].join(' ');
              })
              .join('\n')}
          />
        ))}
      </div>
      <p class="axis quiet">
        <span>{timeOf(startMs, endMs, timeStyle)}</span>
        <span>{notes.filter(Boolean).join(' · ') || timeOf(endMs - rangeMs / 2, endMs)}</span>
        <span>{timeOf(endMs, clock.nowMs(), timeStyle)}</span>
      </p>
    </section>
  );
}

const MAX_MARK_LINES = 5;
const SECONDS_BELOW_MS = 10 * 60_000;

/** A round number at or above the peak, whose half is an integer. */
function scaleTop(peak: number): number {
  const half = Math.max(1, peak / 2);
  const unit = 10 ** Math.floor(Math.log10(half));
  return 2 * unit * Math.ceil(half / unit);
}

interface Series {
  readonly steps: readonly Step[];
  /** Why there are no steps. */
  readonly problem?: string;
}

/** The pause after reading the history, which bounds the load while checks keep changing. */
const PAUSE_MS = 2000;
/** Read in addition, because the chart's range may have been set one polling interval earlier. */
const MARGIN_MS = 60_000;

/** Reads the history after each change of the state, because undoing an older history would misplace failures. */
function useSeries(current: CurrentFailures, rangeMs: number): Series | undefined {
  const { call, clock, dc } = useScope();
  const { failure, value } = useReadAfterChange(
    `${rangeMs}`,
    current,
    PAUSE_MS,
    async (state, signal): Promise<Series> => {
      const { changes, sinceMs } = await readHistory(call, dc, clock.nowMs() - rangeMs - MARGIN_MS, signal);
      return sinceMs === undefined
        ? { steps: [], problem: 'no history' }
        : { steps: failureSeries(state, changes, sinceMs) };
    },
  );
  return failure === undefined ? value : { steps: [], problem: 'the history could not be read' };
}

const MAX_PAGES = 5;

/**
 * Reads the changes that `failureSeries` needs.
 *
 * @returns `sinceMs` is the time from which they are complete, or undefined if there is no such time
 */
export async function readHistory(
  call: CallApi,
  dc: string,
  startMs: number,
  signal: AbortSignal,
): Promise<{ changes: HistoryEntry[]; sinceMs: number | undefined }> {
  const read = (query: object) => call({ path: '/v1/history', query: { dc, ...query }, signal });
  const isEarly = ({ Time }: HistoryEntry) => Date.parse(Time) < startMs;
  const found = new Map<string, HistoryEntry>();
  let isCut = true;
  let until: string | undefined;
  for (let pages = 0; isCut && pages < MAX_PAGES; pages++) {
    const response = await read({ kind: ['health', 'service', 'config'], until, limit: HISTORY_LIMIT });
    const page = readChanges(response);
    for (const entry of page) found.set(keyOf(entry), entry);
    // The servers scan a limited number of entries for those that the token may read.
    isCut = (page.length === HISTORY_LIMIT || response.isPartial) && !page.some(isEarly);
    if (page.length === 0 || page.at(-1)?.Time === until) break;
    until = page.at(-1)?.Time;
  }
  const changes = [...found.values()];
  // Each kind is evicted separately, so only an earlier entry of the same kind shows that none is missing.
  const times = await Promise.all(
    ['health', 'service'].map(async (kind) => {
      const oldest = changes.findLast(({ Kind }) => Kind === kind);
      if (oldest !== undefined && isEarly(oldest)) return startMs;
      const earlier = readChanges(await read({ kind, until: new Date(startMs).toISOString(), limit: 1 }));
      if (earlier.length === 0) return Date.parse(oldest?.Time ?? '');
      return isCut ? Date.parse(changes.at(-1)?.Time ?? '') : startMs;
    }),
  );
  return { changes, sinceMs: Math.max(...times) || undefined };
}
