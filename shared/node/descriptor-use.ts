/** Measures the process's file descriptors on Linux, and sizes `descriptorReserve` by them. */

import { readFileSync, statSync } from 'node:fs';
import { readdir } from 'node:fs/promises';
import { realEnv } from '../env.ts';
import { isOutOfDescriptors } from '../errors.ts';
import type { Logger } from '../log.ts';
import { descriptorReserve, type ReserveEvent } from './descriptor-reserve.ts';

const DESCRIPTORS = '/proc/self/fd';
const INTERVAL_MS = 1000;
/** Above half of the limit, where a burst of RPC connections or checks could soon use up the reserve. */
const CLOSE_INTERVAL_MS = 100;
/** Keeps listing the directory, which takes a microsecond per entry, at 1 % of a core. */
const PAUSE_PER_LISTED_MS = 0.1;
const WARNING_INTERVAL_MS = 60_000;
const WARNINGS: Readonly<Record<ReserveEvent, string>> = {
  closed: 'closing idle connections, because file descriptors are nearly used up',
  refused: 'refusing connections, because file descriptors are nearly used up and no connection is idle',
};

export interface DescriptorUse {
  readonly open: number;
  readonly limit: number;
}

const { clock } = realEnv;
let isWatching = false;
/** The latest measurement. `others` excludes the connections that the reserve counts. */
let measured: { readonly others: number; readonly limit: number } | undefined;

/** Needs no descriptor. @returns undefined without `watchDescriptors`, without /proc, or without a limit */
export function descriptorUse(): DescriptorUse | undefined {
  return measured && { open: measured.others + descriptorReserve.connections, limit: measured.limit };
}

/** Measures until the process ends. @param count called for each closed or refused connection */
export function watchDescriptors(log: Logger, count: (event: ReserveEvent) => void): void {
  const warnedMs = { closed: Number.NEGATIVE_INFINITY, refused: Number.NEGATIVE_INFINITY };
  descriptorReserve.onEvent = (event) => {
    count(event);
    if (clock.monotonicMs() - warnedMs[event] < WARNING_INTERVAL_MS) return;
    warnedMs[event] = clock.monotonicMs();
    log.warn(`${WARNINGS[event]}; see docs/operate/request-under-load.md#file-descriptors`, {
      limit: measured?.limit,
    });
  };
  if (!isWatching && process.platform === 'linux') void watch();
  isWatching = true;
}

async function watch(): Promise<void> {
  // Without a measurement, the last one stays in use.
  clock.setTimer(await measure().catch(() => INTERVAL_MS), () => void watch());
}

/** @returns the pause before the next measurement */
async function measure(): Promise<number> {
  const limit = readLimit();
  if (Number.isNaN(limit)) return INTERVAL_MS;
  const before = descriptorReserve.connections;
  // Since Linux 6.2, the directory's size is the count.
  const { size } = statSync(DESCRIPTORS);
  const open = size || (await countByListing(limit));
  measured = { others: Math.max(0, open - Math.max(before, descriptorReserve.connections)), limit };
  descriptorReserve.resize(limit, measured.others);
  descriptorReserve.trimSoon();
  return Math.max(open > limit / 2 ? CLOSE_INTERVAL_MS : INTERVAL_MS, size ? 0 : open * PAUSE_PER_LISTED_MS);
}

/** `prlimit` can change it at any time. @returns NaN if there is none */
function readLimit(): number {
  try {
    return Number(/^Max open files +(\d+)/m.exec(readFileSync('/proc/self/limits', 'latin1'))?.[1]);
  } catch (error) {
    if (measured === undefined) throw error;
    return measured.limit;
  }
}

async function countByListing(limit: number): Promise<number> {
  try {
    return (await readdir(DESCRIPTORS)).length;
  } catch (error) {
    if (isOutOfDescriptors(error)) return limit;
    throw error;
  }
}
