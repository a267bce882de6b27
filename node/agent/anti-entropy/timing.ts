/** Sync intervals, scaled with cluster size to limit server load. */

import type { Random } from '../../../shared/env.ts';

export const FULL_SYNC_INTERVAL_MS = 60_000;
export const RETRY_MIN_MS = 15_000;
const PROBE_MIN_MS = 500;
const SERVER_JOINED_STAGGER_MAX_MS = 3_000;
/** Stagger per agent after a server joins, so that small clusters sync promptly. */
const SERVER_JOINED_STAGGER_PER_AGENT_MS = 25;
export const COORDINATE_INTERVAL_MIN_MS = 15_000;
/** Target rate of coordinate updates for the whole cluster. */
const COORDINATE_RATE_PER_S = 64;
/** The largest cluster that uses the base interval. */
const SCALE_THRESHOLD = 128;

/** 1 up to 128 agents, then one more for each doubling. */
export function scaleFactor(clusterSize: number): number {
  if (clusterSize <= SCALE_THRESHOLD) return 1;
  return Math.ceil(Math.log2(clusterSize) - Math.log2(SCALE_THRESHOLD)) + 1;
}

/** Delay until the next full sync: the scaled interval plus up to 100% jitter. */
export function fullSyncDelayMs(intervalMs: number, clusterSize: number, random: Random): number {
  const scaled = intervalMs * scaleFactor(clusterSize);
  return scaled + random.next() * scaled;
}

export function retryDelayMs(random: Random): number {
  return RETRY_MIN_MS + random.next() * RETRY_MIN_MS;
}

/** Delay until a pending change is sent again while the servers are unreachable. */
export function probeDelayMs(clusterSize: number, random: Random): number {
  return PROBE_MIN_MS * scaleFactor(clusterSize) * (1 + random.next());
}

/** Time to the full sync after a server joined: random, at most 3 s times the scale factor. */
export function serverJoinedDelayMs(clusterSize: number, random: Random): number {
  return (
    random.next() *
    Math.min(
      SERVER_JOINED_STAGGER_MAX_MS * scaleFactor(clusterSize),
      clusterSize * SERVER_JOINED_STAGGER_PER_AGENT_MS,
    )
  );
}

/** Delay for an output-only change: 0.5 to 1.5 times `check_update_interval`. */
export function outputDelayMs(checkUpdateIntervalMs: number, random: Random): number {
  return checkUpdateIntervalMs / 2 + random.next() * checkUpdateIntervalMs;
}

/** Delay until the next coordinate update: the interval for the target rate plus up to 100% jitter. */
export function coordinateDelayMs(minMs: number, clusterSize: number, random: Random): number {
  const scaled = Math.max(minMs, (clusterSize / COORDINATE_RATE_PER_S) * 1000);
  return scaled + random.next() * scaled;
}
