/** The per-file report of an offline data directory inspection. */

/**
 * - `repairable`: the next startup repairs the file without losing acknowledged data.
 * - `damaged`: durable data is missing or corrupt.
 */
export type Integrity = 'sound' | 'repairable' | 'damaged';

export interface Defect {
  readonly severity: Exclude<Integrity, 'sound'>;
  /** Byte offset of the defect, or undefined if it concerns the whole file. */
  readonly offset: number | undefined;
  readonly what: string;
}

export interface FileReport {
  /** Relative to the data directory. */
  readonly path: string;
  /** `raft log segment`, `node id` and so on. */
  readonly kind: string;
  readonly bytes: number;
  /** A short summary of the contents. Empty if the file is unreadable. */
  readonly detail: string;
  readonly defects: readonly Defect[];
}

/** Returns the highest severity among the defects. */
export function integrityOf(defects: readonly Defect[]): Integrity {
  if (defects.some(({ severity }) => severity === 'damaged')) return 'damaged';
  return defects.length > 0 ? 'repairable' : 'sound';
}
