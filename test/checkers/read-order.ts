/** Checks that reads of one resource do not go back in time, across servers and consistency modes. */

export const READ_MODES = ['stale', 'default', 'consistent', 'min-index'] as const;
export type ReadMode = (typeof READ_MODES)[number];

/** Times are on one clock, in any unit. */
export interface IndexedRead {
  /** `min-index` is a stale read through a gateway that names the highest index of all earlier reads. */
  readonly mode: ReadMode;
  /** The agent or gateway that was asked. */
  readonly via: string;
  readonly start: number;
  readonly end: number;
  /** The response's `X-Consul-Index`. */
  readonly index: number;
}

/**
 * Any read sets a lower bound for those that start after its end. Only a plain stale read may fall below it.
 *
 * @returns a description of each read that does
 */
export function checkReadOrder(reads: readonly IndexedRead[]): string[] {
  const byEnd = reads.toSorted((a, b) => a.end - b.end).values();
  const violations: string[] = [];
  let next = byEnd.next().value;
  let newest: IndexedRead | undefined;
  for (const read of reads.toSorted((a, b) => a.start - b.start)) {
    for (; next !== undefined && next.end < read.start; next = byEnd.next().value)
      if (next.index > (newest?.index ?? 0)) newest = next;
    if (read.mode !== 'stale' && newest !== undefined && read.index < newest.index)
      violations.push(`${describe(read)}, after ${describe(newest)}`);
  }
  return violations;
}

/** @param highest the highest index of the reads that have ended */
export function readRequest(
  target: string,
  mode: ReadMode,
  highest: number,
): { readonly target: string; readonly headers: readonly string[] } {
  const query = { stale: '&stale', default: '', consistent: '&consistent', 'min-index': '&stale' }[mode];
  return {
    target: target + query,
    headers: mode === 'min-index' ? ['X-Proconsul-Min-Index', `${highest}`] : [],
  };
}

function describe({ end, index, mode, start, via }: IndexedRead): string {
  return `a ${mode} read via ${via} [${start} … ${end}] returned index ${index}`;
}
