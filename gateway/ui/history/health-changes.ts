/** Finds the last health change of services, nodes and checks in the servers' change history. */

import { useEffect, useMemo, useRef, useState } from 'preact/hooks';
import { isMaintenanceEntry, isMoveEntry } from '../../../shared/health/history-description.ts';
import type { HistoryEntry } from '../../../shared/model/history.ts';
import type { Check, Onset, ServiceRow } from '../model.ts';
import { useLive, useScope } from '../scope.ts';
import { authorOf, followMoves, HISTORY_LIMIT, keyOf, readChanges } from './history.ts';

export type CheckName = Pick<Check, 'node' | 'id' | 'service' | 'serviceId'>;

export interface HealthChanges {
  /** Newest first, after `followMoves`. */
  readonly entries: readonly HistoryEntry[];
  /** The last change in Unix milliseconds, or undefined if it predates the retained history. */
  ofService(service: ServiceRow): number | undefined;
  /** Since when the check has its status and reason, or with `status`, only the former. */
  ofCheck(check: CheckName, of?: 'check' | 'status'): Onset;
}

/** Bounds the additional requests of one page. */
const MAX_LOOKUPS = 12;

/**
 * Returns undefined while loading and if the servers have no history.
 *
 * @param state the displayed health state; the history is fetched again when it changes
 * @param wanted checks to look up by their service or node if newer changes, such as an import, hide theirs
 */
export function useHealthChanges(
  state: unknown,
  wanted: readonly CheckName[] = [],
): HealthChanges | undefined {
  const { call, dc } = useScope();
  const query = { dc, kind: ['health', 'service'], limit: HISTORY_LIMIT };
  const live = useLive({ path: '/v1/history', query }, readChanges);
  const shown = useRef(state);
  useEffect(() => {
    if (shown.current !== state) live.refresh();
    shown.current = state;
  }, [live, state]);
  const latest = useMemo(() => healthChanges(live.value ?? [], []), [live.value]);
  const hidden =
    live.value?.length === HISTORY_LIMIT ? wanted.filter((check) => latest?.ofCheck(check).isBefore) : [];
  const [older, setOlder] = useState<readonly HistoryEntry[]>([]);
  useEffect(() => {
    const controller = new AbortController();
    const subjects = Map.groupBy(hidden, ({ node, service }) => (service === '' ? `\n${node}` : service));
    const lookups = [...subjects.keys()].slice(0, MAX_LOOKUPS).map((subject) => {
      const [service, node] = subject.split('\n');
      const narrowed = { ...query, ...(service === '' && { kind: 'health' }), service, node };
      return call({ path: '/v1/history', query: narrowed, signal: controller.signal }).then(readChanges);
    });
    Promise.all(lookups).then(
      (found) => setOlder(found.flat().sort((a, b) => b.Index - a.Index)),
      // Without the older entries, the page says "since before", which remains true.
      () => controller.signal.aborted || setOlder([]),
    );
    return () => controller.abort();
  }, [call, dc, hidden.map(({ id, node }) => `${node}\n${id}`).join()]);
  const changes = useMemo(
    () => (older.length === 0 ? latest : healthChanges(live.value ?? [], older)),
    [latest, older],
  );
  return useOnsetsDuringMoves(changes, wanted);
}

/** Keeps a check's onset while the checks and the history, which arrive separately, disagree about its node. */
function useOnsetsDuringMoves(
  changes: HealthChanges | undefined,
  wanted: readonly CheckName[],
): HealthChanges | undefined {
  const shown = useRef(new Map<string, { readonly node: string; readonly onset: Onset }>());
  if (changes === undefined) return undefined;
  const before = shown.current;
  const present = new Set(wanted.map(({ id, node }) => `${node}\n${id}`));
  const ofCheck = (check: CheckName, of?: 'check' | 'status') => {
    const { id, node, serviceId } = check;
    const onset = changes.ofCheck(check, of);
    const last = onset.isBefore && serviceId !== '' ? before.get(`${serviceId}\n${id}`) : undefined;
    const isSameCheck = last !== undefined && (last.node === node || !present.has(`${last.node}\n${id}`));
    return isSameCheck && !last.onset.isBefore ? last.onset : onset;
  };
  shown.current = new Map(
    wanted.map((check) => [`${check.serviceId}\n${check.id}`, { node: check.node, onset: ofCheck(check) }]),
  );
  return { ...changes, ofCheck };
}

/** The checks' onsets, earliest first. An onset that predates the history counts as earliest. */
export function sortedOnsets(checks: readonly CheckName[], changes: HealthChanges): Onset[] {
  return checks
    .map((check) => changes.ofCheck(check))
    .sort((a, b) => Number(b.isBefore) - Number(a.isBefore) || a.timeMs - b.timeMs);
}

/**
 * @param changes the latest changes, newest first
 * @param older changes of selected services and nodes, newest first
 */
export function healthChanges(
  changes: readonly HistoryEntry[],
  older: readonly HistoryEntry[],
): HealthChanges | undefined {
  const oldest = changes.at(-1);
  if (oldest === undefined) return undefined;
  const latest = new Map<string, HistoryEntry>();
  const known = new Set(changes.map(keyOf));
  const entries = followMoves([...changes, ...older.filter((each) => !known.has(keyOf(each)))]);
  for (const entry of entries) {
    if (isMoveEntry(entry) && entry.Detail === undefined) continue;
    const { Action, CheckID, Kind, Node, Service, ServiceID } = entry;
    const note = (key: string) => latest.has(key) || latest.set(key, entry);
    if (CheckID) note(`check ${Node}\n${CheckID}`);
    if (Kind === 'health' && entry.From !== undefined && entry.From === entry.To) continue;
    if (CheckID) note(`status ${Node}\n${CheckID}`);
    if (Service && isMaintenanceEntry(entry) && authorOf(entry)) note(`maintenance ${CheckID}`);
    if (Kind === 'service' && Action === 'created') note(`instance ${Node}\n${ServiceID}`);
    // A node change affects all services on the node, but those that moved to a new node have not changed.
    if (Service || Action !== 'created' || entry.To !== 'passing')
      note(Service ? `service ${Service}` : `node ${Node}`);
  }
  return {
    entries,
    ofCheck: ({ node, id, serviceId }, of = 'check') => {
      // A check that never changed has had its status since the instance was registered.
      const entry = latest.get(`${of} ${node}\n${id}`) ?? latest.get(`instance ${node}\n${serviceId}`);
      if (entry === undefined) return { timeMs: Date.parse(oldest.Time), isBefore: true };
      if (!isMaintenanceEntry(entry)) return { timeMs: Date.parse(entry.Time), isBefore: false };
      // Earlier releases create the check again, without an author, when they move a floating service.
      const start = authorOf(entry) ? entry : (latest.get(`maintenance ${id}`) ?? entry);
      return { timeMs: Date.parse(start.Time), isBefore: false, by: start.To && authorOf(start) };
    },
    ofService: ({ name, sidecars, nodes }) => {
      const keys = [
        ...[name, ...sidecars].map((each) => `service ${each}`),
        ...nodes.map((node) => `node ${node}`),
      ];
      return Math.max(...keys.map((key) => Date.parse(latest.get(key)?.Time ?? '') || 0)) || undefined;
    },
  };
}
