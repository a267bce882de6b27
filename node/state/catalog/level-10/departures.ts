/** The departures of `absent-items.ts` as protocol level 10 stores them, for its logs and snapshots. */

import type { Change } from '../../change.ts';
import { nameKey } from '../../collections/byte-text.ts';
import type { Departure } from '../../records.ts';
import type { Tables } from '../../tables.ts';

/** In `indexes`, followed by the JSON of the item's key and its `Departure`. */
const PREFIX = 'departed.';
const MAX_DEPARTURES = 10_000;
const MAX_ENTRY_LENGTH = 2048;
/** Every write of the ID reads them all, and a whole fleet may use one ID. */
const MAX_PER_ITEM = 16;

export type Departures = readonly (readonly [item: string, departure: Departure])[];

/** The departed agents' items with this ID. */
export function departuresOf(tables: Tables, item: string): Departure[] {
  return entriesOf(tables, item).map(({ departure }) => departure);
}

export function departureAt(tables: Tables, node: string, item: string): Departure | undefined {
  return departuresOf(tables, item).find(({ Node }) => nameKey(Node) === nameKey(node));
}

export function recordDepartures({ index, tables }: Change, departures: Departures): void {
  for (const [item, departure] of departures) {
    forgetDeparture(tables, departure.Node, item);
    const others = entriesOf(tables, item).sort((a, b) => b.index - a.index);
    for (const { key } of others.slice(MAX_PER_ITEM - 1)) tables.indexes.delete(key);
    const key = keyOf(item, { ...departure, IsShared: others.length > 0 });
    if (key.length <= MAX_ENTRY_LENGTH) tables.indexes.set(key, index);
  }
  const all: { key: string; index: number }[] = [];
  if (departures.length > 0) tables.indexes.scanPrefix(PREFIX, (index, key) => void all.push({ key, index }));
  if (all.length <= MAX_DEPARTURES) return;
  for (const { key } of all.sort((a, b) => b.index - a.index).slice(MAX_DEPARTURES))
    tables.indexes.delete(key);
}

/** Call it when an agent's node enters the catalog. */
export function recordReturn({ nowMs, tables: { indexes } }: Change, node: string): void {
  const field = `"Node":${JSON.stringify(node)}`;
  const found: { key: string; index: number }[] = [];
  // Searching the text spares parsing every entry.
  indexes.scanPrefix(PREFIX, (index, key) => {
    if (key.includes(field) && !key.includes('"ReturnedMs":')) found.push({ key, index });
  });
  for (const { index, key } of found) {
    indexes.delete(key);
    indexes.set([key.slice(0, -1), `,"ReturnedMs":${Math.floor(nowMs)}}`].join(''), index);
  }
}

export function forgetDeparture(tables: Pick<Tables, 'indexes'>, node: string, item: string): void {
  for (const { departure, key } of entriesOf(tables, item))
    if (nameKey(departure.Node) === nameKey(node)) tables.indexes.delete(key);
}

/** Notes that another item with this ID was removed. Its owner may repeat the deregistration, which must not hit a departed one. */
export function shareDepartures(tables: Tables, item: string): void {
  for (const { departure, index, key } of entriesOf(tables, item)) {
    if (departure.IsShared) continue;
    tables.indexes.delete(key);
    tables.indexes.set(keyOf(item, { ...departure, IsShared: true }), index);
  }
}

/** Removes and returns them all. */
export function takeDepartures({ indexes }: Tables): { item: string; departure: Departure; index: number }[] {
  const found: ReturnType<typeof takeDepartures> = [];
  indexes.scanPrefix(PREFIX, (index, key) => {
    const [item = ''] = /^"(?:[^"\\]|\\.)*"/.exec(key.slice(PREFIX.length)) ?? [];
    found.push({
      item: JSON.parse(item),
      departure: JSON.parse(key.slice(PREFIX.length + item.length)),
      index,
    });
  });
  for (const { departure, item } of found) forgetDeparture({ indexes }, departure.Node, item);
  return found;
}

function entriesOf(
  { indexes }: Pick<Tables, 'indexes'>,
  item: string,
): { key: string; index: number; departure: Departure }[] {
  const prefix = prefixOf(item);
  const found: ReturnType<typeof entriesOf> = [];
  indexes.scanPrefix(prefix, (index, key) => {
    found.push({ key, index, departure: JSON.parse(key.slice(prefix.length)) });
  });
  return found;
}

function keyOf(item: string, departure: Departure): string {
  return [prefixOf(item), JSON.stringify(departure)].join('');
}

function prefixOf(item: string): string {
  return PREFIX + JSON.stringify(item);
}
