/**
 * Checks watch histories for lost, duplicated and out-of-order events.
 *
 * A blocking query returns current state, so a watcher may skip intermediate states. Indexes and versions
 * must increase, each response must reflect all changes up to its index, and the final state must be
 * delivered.
 */

export interface WatchedRecord {
  /** Increases with every change, including across deletion and re-creation. */
  readonly modifyIndex: number;
  /** The record's content in any canonical text form. */
  readonly value: string;
}

/** All watched records that exist, by name. */
export type WatchView = Readonly<Record<string, WatchedRecord>>;

/** One response to a watcher. Timeouts, which return the same index after the full wait, must be left out. */
export interface WatchEvent {
  /** The response index. The view must reflect every change up to it. */
  readonly index: number;
  readonly view: WatchView;
}

export interface WatchViolation {
  /** `forked`: one version of a record with two contents. */
  readonly kind: 'lost' | 'duplicated' | 'backward' | 'forked';
  readonly watcher: string;
  readonly text: string;
}

/**
 * @param watchers each watcher's events in the order received; all watch the same records
 * @param final the final state, read after all changes and before the watchers were stopped
 * @returns the first violation of each kind per watcher
 */
export function checkWatch(
  watchers: Readonly<Record<string, readonly WatchEvent[]>>,
  final: WatchView,
): WatchViolation[] {
  const versions = collectVersions(watchers, final);
  return Object.entries(watchers).flatMap(([watcher, events]) => {
    const found = [
      ...checkOrder(events),
      ...events.flatMap((event) => checkComplete(event, versions)),
      ...checkContent(events, versions),
      ...checkLast(events, final),
    ];
    const kinds = [...new Set(found.map(({ kind }) => kind))];
    return kinds
      .flatMap((kind) => found.filter((each) => each.kind === kind).slice(0, 1))
      .map((each) => ({ watcher, ...each }));
  });
}

type Found = Omit<WatchViolation, 'watcher'>;

/** For each record, the first content that any watcher saw at each version. */
type Versions = ReadonlyMap<string, ReadonlyMap<number, string>>;

function collectVersions(
  watchers: Readonly<Record<string, readonly WatchEvent[]>>,
  final: WatchView,
): Versions {
  const versions = new Map<string, Map<number, string>>();
  for (const view of [
    final,
    ...Object.values(watchers).flatMap((events) => events.map(({ view }) => view)),
  ]) {
    for (const [name, { modifyIndex, value }] of Object.entries(view)) {
      const ofRecord = versions.get(name) ?? new Map<number, string>();
      if (!ofRecord.has(modifyIndex)) ofRecord.set(modifyIndex, value);
      versions.set(name, ofRecord);
    }
  }
  return versions;
}

/** Indexes and record versions must increase from event to event, even across a deletion. */
function checkOrder(events: readonly WatchEvent[]): Found[] {
  const found: Found[] = [];
  const newest = new Map<string, { readonly modifyIndex: number; readonly at: number }>();
  events.forEach(({ index, view }, at) => {
    const before = events[at - 1];
    if (before !== undefined && index < before.index) {
      found.push({ kind: 'backward', text: `index ${index} after ${before.index}` });
    }
    if (before !== undefined && index === before.index) {
      found.push(
        isSameView(view, before.view)
          ? { kind: 'duplicated', text: `index ${index} was delivered twice, with the same content` }
          : { kind: 'lost', text: `a change came without a new index: still ${index}` },
      );
    }
    for (const [name, { modifyIndex }] of Object.entries(view)) {
      const last = newest.get(name);
      if (last !== undefined && modifyIndex < last.modifyIndex) {
        found.push({
          kind: 'backward',
          text: `${name}: version ${modifyIndex} after ${last.modifyIndex}, at index ${index}`,
        });
      } else if (last !== undefined && modifyIndex === last.modifyIndex && last.at < at - 1) {
        found.push({
          kind: 'backward',
          text: `${name}: version ${modifyIndex} was gone and came back, at index ${index}`,
        });
      }
      if (last === undefined || modifyIndex >= last.modifyIndex) newest.set(name, { modifyIndex, at });
    }
  });
  return found;
}

/** An event must not contain a version that had been superseded at the event's index. */
function checkComplete({ index, view }: WatchEvent, versions: Versions): Found[] {
  return Object.entries(view).flatMap(([name, { modifyIndex }]) => {
    const newer = [...(versions.get(name)?.keys() ?? [])].find((at) => at > modifyIndex && at <= index);
    if (newer === undefined) return [];
    return [
      {
        kind: 'lost' as const,
        text: `${name}: the response with index ${index} shows version ${modifyIndex}, but there is version ${newer}`,
      },
    ];
  });
}

function checkContent(events: readonly WatchEvent[], versions: Versions): Found[] {
  return events.flatMap(({ index, view }) =>
    Object.entries(view).flatMap(([name, { modifyIndex, value }]) => {
      const known = versions.get(name)?.get(modifyIndex);
      if (known === value) return [];
      const text = `${name}: version ${modifyIndex} is ${value} at index ${index}, and ${known} elsewhere`;
      return [{ kind: 'forked' as const, text }];
    }),
  );
}

function checkLast(events: readonly WatchEvent[], final: WatchView): Found[] {
  const last = events.at(-1);
  if (last === undefined) return [{ kind: 'lost', text: 'no event was delivered' }];
  if (isSameView(last.view, final)) return [];
  const names = new Set([...Object.keys(last.view), ...Object.keys(final)]);
  const different = [...names].filter((name) => !isSameRecord(last.view[name], final[name]));
  const shown = different
    .slice(0, 5)
    .map((name) => `${name}: received ${showRecord(last.view[name])}, expected ${showRecord(final[name])}`);
  return [
    {
      kind: 'lost',
      text: `the final state was not delivered (last index ${last.index}): ${shown.join('; ')}`,
    },
  ];
}

function isSameView(a: WatchView, b: WatchView): boolean {
  const names = Object.keys(a);
  return names.length === Object.keys(b).length && names.every((name) => isSameRecord(a[name], b[name]));
}

function isSameRecord(a: WatchedRecord | undefined, b: WatchedRecord | undefined): boolean {
  return a?.modifyIndex === b?.modifyIndex && a?.value === b?.value;
}

function showRecord(record: WatchedRecord | undefined): string {
  return record === undefined ? 'absent' : `version ${record.modifyIndex} (${record.value})`;
}
