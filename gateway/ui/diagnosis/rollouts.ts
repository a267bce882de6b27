/** Recognizes rollouts in the history, and describes them with the previous values that undo keeps. */

import type { Query } from '../../../shared/client/transport.ts';
import { CATALOG_DEFINITIONS_PATH } from '../../../shared/http/definition-paths.ts';
import type { HistoryEntry } from '../../../shared/model/history.ts';
import { byName, pluralize } from '../format.ts';
import { type Fields, record, records, text } from '../model.ts';
import { isVersion, type Label, labelsOf, splitLabel } from './labels.ts';

/** Consecutive changes to the instances of one service, oldest first. */
export type Run = readonly [HistoryEntry, ...HistoryEntry[]];

/** The longest pause within a rollout. */
export const MAX_ROLLOUT_GAP_MS = 10 * 60_000;

/** A registration, a deregistration, or a change of Meta or tags. */
export function isDeployEntry({ Action, Detail = '', Kind }: HistoryEntry): boolean {
  return Kind === 'service' && (Action !== 'changed' || /\b(?:Meta|Tags)\b/.test(Detail));
}

/** The runs that edit or replace instances, newest first. A second change to an instance, as in a rollback, starts another. */
export function findRuns(history: readonly HistoryEntry[]): Run[] {
  const runs: [HistoryEntry, ...HistoryEntry[]][] = [];
  const entries = history.filter(isDeployEntry).sort((a, b) => a.Index - b.Index);
  for (const own of Map.groupBy(
    entries,
    ({ Action, Service }) => `${Action === 'changed'} ${Service}`,
  ).values()) {
    const updated = new Set<string>();
    let lastMs = Number.NEGATIVE_INFINITY;
    for (const entry of own) {
      const [instance, timeMs] = [`${entry.Node}\n${entry.ServiceID}`, Date.parse(entry.Time)];
      if (updated.has(instance) || timeMs - lastMs > MAX_ROLLOUT_GAP_MS) {
        runs.push([entry]);
        updated.clear();
      } else runs.at(-1)?.push(entry);
      if (entry.Action !== 'deleted') updated.add(instance);
      lastMs = timeMs;
    }
  }
  return runs
    .filter((run) => isEdit(run) || run.some(({ Action }) => Action !== run[0].Action))
    .sort(([a], [b]) => b.Index - a.Index);
}

/** Describes an edit whose values are unknown. A replacement without values may be mere restarts. */
export function describeFields(run: Run): string | undefined {
  if (!isEdit(run)) return undefined;
  const fields = new Set(run.flatMap(({ Detail = '' }) => Detail.split(', ')));
  return `${[...fields].join(', ')} changed on ${pluralize(run.length, 'instance')}`;
}

/**
 * `version 2.13.0 → 2.14.0 on 6 instances`, or undefined if the values are not kept or show no common change.
 *
 * @param read requests a path and parses the response
 */
export async function describeValues(
  run: Run,
  read: (path: string, query: Query) => Promise<unknown>,
): Promise<string | undefined> {
  const [{ Index, Service: service, Time: since }] = run;
  const lastIndex = run.at(-1)?.Index ?? Index;
  const previous = async (range: Query) =>
    records(await read('/v1/undo', { kind: 'service', service, since, ...range }));
  const items = await previous({ 'min-index': Index, 'max-index': lastIndex });
  if (isEdit(run)) {
    // Undo also shows floating instances whose nodes, and so whose history, the token may not read.
    const edited = new Set(run.map(({ ServiceID }) => ServiceID));
    const known = items.filter(({ After, Before, Name }) => After && Before && edited.has(text(Name)));
    if (known.length < run.length) return undefined;
    return describeChanges(
      known.flatMap(({ After, Before }) => difference(labelsIn(Before), labelsIn(After))),
    );
  }
  const removed = new Set(run.flatMap(({ Action, ServiceID }) => (Action === 'deleted' ? ServiceID : [])));
  const before = [
    ...new Set(items.flatMap(({ Before, Name }) => (removed.has(text(Name)) ? labelsIn(Before) : []))),
  ];
  if (before.length === 0) return undefined;
  const current = records(await read(CATALOG_DEFINITIONS_PATH, { 'service-name': service }));
  // An instance that has changed since had the value before that change.
  const later = await previous({ 'min-index': lastIndex + 1 });
  const values = new Map([
    ...current.map((Instance) => [currentKey(Instance), { Instance } as unknown] as const),
    ...later.map(({ Before, Name, Node }) => [`${text(Node)}\n${text(Name)}`, Before] as const),
  ]);
  const versions = before.filter(isVersion);
  return describeChanges(
    run.flatMap(({ Action, Node, ServiceID }) => {
      const value =
        Action === 'created' && (values.get(`${Node}\n${ServiceID}`) ?? values.get(`\n${ServiceID}`));
      // A replacement's other labels differ without a rollout too.
      return difference(versions, labelsIn(value).filter(isVersion)).filter(({ to }) => to !== NONE);
    }),
  );
}

function isEdit([{ Action }]: Run): boolean {
  return Action === 'changed';
}

function currentKey({ Definition, Node, Source }: Fields): string {
  const { ID, Name } = record(Definition);
  return `${Source === 'floating' ? '' : text(Node)}\n${text(ID) || text(Name)}`;
}

function labelsIn(undoValue: unknown): Label[] {
  const { Entry, Instance } = record(undoValue);
  return labelsOf(record(record(Instance).Definition ?? record(Entry).Service));
}

interface LabelChange {
  readonly key: string;
  readonly from: string;
  readonly to: string;
}

const NONE = '(none)';

function difference(before: readonly Label[], after: readonly Label[]): LabelChange[] {
  const only = (own: readonly Label[], other: readonly Label[]) =>
    Map.groupBy(own.filter((label) => !other.includes(label)).map(splitLabel), ([key]) => key);
  const [removed, added] = [only(before, after), only(after, before)];
  const valuesOf = (pairs: readonly [string, string][] = []) =>
    listOf(pairs.map(([, value]) => value)) || NONE;
  return [...new Set([...removed.keys(), ...added.keys()])].map((key) => ({
    key,
    from: valuesOf(removed.get(key)),
    to: valuesOf(added.get(key)),
  }));
}

/** Gives the values of the version, or else of the most common key, and only the names of the other keys. */
function describeChanges(changes: readonly LabelChange[]): string | undefined {
  const rank = (key: string, own: readonly LabelChange[]) =>
    Number(/version/i.test(key)) + Number(isVersion(`${key}=${own[0]?.to}`));
  const [main, ...others] = [...Map.groupBy(changes, ({ key }) => key)].sort(
    (a, b) => rank(...b) - rank(...a) || b[1].length - a[1].length || byName(a[0], b[0]),
  );
  if (main === undefined) return undefined;
  const [key, own] = main;
  const values = `${listOf(own.map(({ from }) => from))} → ${listOf(own.map(({ to }) => to))}`;
  const also = others.length === 0 ? '' : `, also ${listOf(others.map(([other]) => other))}`;
  return `${key} ${values} on ${pluralize(own.length, 'instance')}${also}`;
}

const MAX_LISTED = 3;

function listOf(values: readonly string[]): string {
  const distinct = [...new Set(values)].sort(byName);
  return distinct.slice(0, MAX_LISTED).join(', ') + (distinct.length > MAX_LISTED ? ', …' : '');
}
