/** The result of a state store query: a value, its blocking-query index and the topics that invalidate it. */

import { type TableName, tableIndex } from './table-indexes.ts';
import type { Tables } from './tables.ts';
import type { Topic } from './topics.ts';

export interface QueryResult<T> {
  /** Must not be mutated. */
  readonly value: T;
  /** Computes the current index, which can increase without the value changing. */
  indexOf(tables: Tables): number;
  /** Topics that wake blocking queries on this result. Never empty for a blocking read. */
  readonly topics: readonly Topic[];
  /** Topics that invalidate the value (for example its order) without raising the index or waking queries. */
  readonly unwatched?: readonly Topic[];
  /** The index from whose changes the next result can be derived. It asks for this one to be kept for that. */
  readonly basis?: number | undefined;
  /** Whether ACL filtering removed any items. */
  readonly isFiltered?: boolean;
  /** Approximate retained size of the value, used to bound caches. */
  readonly weightBytes?: number;
}

/** Builds a result whose index is the highest index of the named tables. */
export function resultFrom<T>(
  names: readonly TableName[],
  topics: readonly Topic[],
  value: T,
  weightBytes?: number,
): QueryResult<T> {
  const weight = weightBytes === undefined ? undefined : { weightBytes };
  return {
    value,
    indexOf: (now) => tableIndex(now, ...names),
    topics,
    ...weight,
  };
}
