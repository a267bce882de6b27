/** Stores the network coordinates of nodes and sorts results by distance. */

import { distanceSeconds } from '../../../shared/catalog/distance.ts';
import { isSameData } from '../../../shared/collections/same-data.ts';
import type { Coordinate } from '../../../shared/model/coordinate.ts';
import { mapInChunks, type Steps, sorted } from '../../lib/steps.ts';
import type { Change } from '../change.ts';
import { nameKey } from '../collections/byte-text.ts';
import { type QueryResult, resultFrom } from '../query-result.ts';
import type { CoordinateRecord } from '../records.ts';
import { raiseTable } from '../table-indexes.ts';
import type { Tables } from '../tables.ts';
import { topic } from '../topics.ts';

export interface CoordinateUpdate {
  readonly node: string;
  readonly coordinate: Coordinate;
}

/** Replaces coordinates; those of unknown nodes are dropped. */
export function updateCoordinates(change: Change, updates: readonly CoordinateUpdate[]): void {
  const { tables, watches, index } = change;
  let hasChanged = false;
  for (const { node, coordinate } of updates) {
    const key = nameKey(node);
    const record = tables.nodes.get(key);
    if (record === undefined) continue;
    const { Vec, Adjustment, Height } = coordinate;
    const updated = {
      Node: record.node.Node,
      Segment: '',
      Coord: { Vec: [...Vec], Error: coordinate.Error, Adjustment, Height },
    };
    if (isSameData(tables.coordinates.get(key), updated)) continue;
    tables.coordinates.set(key, updated);
    hasChanged = true;
  }
  if (!hasChanged) return;
  raiseTable(tables, 'coordinates', index);
  watches.touch(topic.coordinates);
}

/** The coordinates of all nodes, ordered by node. */
export function allCoordinates(tables: Tables): QueryResult<CoordinateRecord[]> {
  const value = tables.coordinates.values();
  return resultFrom(['coordinates'], [topic.coordinates], value, 8 * value.length);
}

/**
 * Returns a copy stably sorted by distance from a node, with nodes lacking a coordinate last. Returns the
 * list itself if `near` is empty or has no coordinate.
 */
export function* sortedByDistance<T>(
  tables: Tables,
  near: string,
  list: T[],
  nodeOf: (item: T) => string,
): Steps<T[]> {
  if (near === '') return list;
  const seconds = yield* distancesFrom(tables, near, list, nodeOf);
  if (seconds === undefined) return list;
  const rows = list.map((item, at) => ({ item, seconds: seconds[at] as number }));
  const nearest = yield* sorted(rows, (a, b) => (a.seconds === b.seconds ? 0 : a.seconds - b.seconds));
  return nearest.map(({ item }) => item);
}

/**
 * The distance in seconds from `near` to each item, or Infinity if the item has no coordinate. Undefined if
 * `near` has none.
 */
export function* distancesFrom<T>(
  tables: Tables,
  near: string,
  list: readonly T[],
  nodeOf: (item: T) => string,
): Steps<number[] | undefined> {
  const from = tables.coordinates.get(nameKey(near));
  if (from === undefined) return undefined;
  return yield* mapInChunks(list, (chunk) =>
    chunk.map((item) => {
      const to = tables.coordinates.get(nameKey(nodeOf(item)));
      return to === undefined ? Number.POSITIVE_INFINITY : distanceSeconds(from.Coord, to.Coord);
    }),
  );
}
