/** The soak test's criterion for flat resource usage. */

/** The growth that each process is allowed between the two windows. */
export const ALLOWED_GROWTH = {
  'heap, MiB': 1,
  'buffers, MiB': 2,
  'RSS, MiB': 16,
  descriptors: 8,
  'disk, MiB': 4,
  files: 16,
} as const;

export type Resource = keyof typeof ALLOWED_GROWTH;

/** A server's log, read cache and intern table cycle independently, so its minimum varies more in both directions. */
export const ALLOWED_SERVER_GROWTH = { ...ALLOWED_GROWTH, 'heap, MiB': 2, 'buffers, MiB': 6 } as const;

export interface Sample {
  /** The elapsed share of the run, from 0 to 1. */
  readonly progress: number;
  readonly usage: Readonly<Record<Resource, number>>;
}

export interface Growth {
  readonly resource: Resource;
  readonly early: number;
  readonly late: number;
  readonly isFlat: boolean;
}

/** In a 30-minute run, the early window opens after tombstones have begun to expire at 15.5 minutes. */
const isEarly = (progress: number): boolean => progress >= 0.55 && progress < 0.7;
const isLate = (progress: number): boolean => progress >= 0.85;

export function isInWindow(progress: number): boolean {
  return isEarly(progress) || isLate(progress);
}

/**
 * Compares the minimum of each resource in two windows. Compaction makes usage a sawtooth, whose minimum rises
 * only if something is never released.
 *
 * @throws Error if a window has no samples
 */
export function growthOf(samples: readonly Sample[], allowed: Sample['usage'] = ALLOWED_GROWTH): Growth[] {
  return (Object.keys(ALLOWED_GROWTH) as Resource[]).map((resource) => {
    const early = minimum(samples, isEarly, resource);
    const late = minimum(samples, isLate, resource);
    return { resource, early, late, isFlat: late - early <= allowed[resource] };
  });
}

function minimum(samples: readonly Sample[], includes: typeof isEarly, resource: Resource): number {
  const values = samples.filter(({ progress }) => includes(progress)).map(({ usage }) => usage[resource]);
  if (values.length === 0) throw new Error('the run is too short: a window has no samples');
  return Math.min(...values);
}
