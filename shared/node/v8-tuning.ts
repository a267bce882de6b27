/**
 * Tunes V8 for a long-running server, so that its memory stays close to its live data.
 *
 * V8 doubles the young generation whenever much of it survives, up to tens of megabytes, and rarely shrinks
 * it. Most garbage is request-scoped, so a few megabytes suffice. A program cannot set the size flag
 * for itself, and the young generation must be allowed to grow at first, or startup would promote everything.
 */

import { PerformanceObserver } from 'node:perf_hooks';
import { getHeapSpaceStatistics, setFlagsFromString } from 'node:v8';
import type { Logger } from '../log.ts';
import { heapLimit } from './memory-limit.ts';

const SWITCH = 'PROCONSUL_V8_TUNING';
const CONSEQUENCE = 'expect more memory use and longer pauses; see docs/internals/runtime.md#v8-tuning';

/** Target size of the young generation: both semi-spaces plus V8's overhead. */
const YOUNG_GENERATION_BYTES = 12 * 1024 * 1024;

/** The major versions of V8 in Node 22, 24 and 26. */
const [NODE_22, NODE_24, NODE_26] = [12, 13, 14];
const GROWTH_FLAG = '--semi-space-growth-factor';
const OLD_GROWTH_FLAG = '--heap-growing-percent=50';
/** A lower heap limit means a small container, where garbage must fit into what the memory limit leaves. */
const SMALL_HEAP_BYTES = 400 * 1024 * 1024;
const EXTERNAL_FLAG = '--external-memory-accounted-in-global-limit';
/**
 * With that flag, V8 collects without pause once buffers reach twice the heap limit. A TLS connection reports about
 * 110 KiB, so in a 512 MiB container 4,000 would suffice. The flag therefore needs a heap limit of this size.
 */
const EXTERNAL_MIN_HEAP_BYTES = { agent: SMALL_HEAP_BYTES, gateway: 3072 * 1024 * 1024 };

/** Each flag with the versions of V8 that get it. Another version may reject it, or get slower. */
const FLAGS: Readonly<Record<string, readonly number[]>> = {
  // Set after each collection, to keep the young generation at its target size.
  [GROWTH_FLAG]: [NODE_22, NODE_24, NODE_26],
  // Let the old generation grow by half between collections. By default it may grow to four times its live size.
  [OLD_GROWTH_FLAG]: [NODE_22, NODE_24, NODE_26],
  // Otherwise 64 MiB of buffers start a full collection, during which every new buffer costs a marking step of several
  // milliseconds. With a large heap, that stalls a leader past the election timeout.
  [EXTERNAL_FLAG]: [NODE_24, NODE_26],
  // With the default threshold, optimizing rarely used functions competes with the first thousands of requests.
  '--invocation-count-for-turbofan=20000': [NODE_26],
};

/**
 * Call once per process, after its modules are loaded: a changed flag makes V8 reject all cached bytecode, even that of
 * Node's built-in modules.
 */
export function tuneV8(program: 'agent' | 'gateway'): void {
  // V8's own figure adds a young generation that it sizes by the machine, which hides a small configured heap.
  const heapBytes = heapLimit();
  for (const flag of wantedFlags())
    if (flag === GROWTH_FLAG) limitYoungGeneration();
    else if (flag === OLD_GROWTH_FLAG && heapBytes < SMALL_HEAP_BYTES)
      setFlagsFromString('--heap-growing-percent=15');
    else if (flag !== EXTERNAL_FLAG || heapBytes >= EXTERNAL_MIN_HEAP_BYTES[program])
      setFlagsFromString(flag);
}

let keepsFlags = false;

/** For a process that stores its bytecode when it ends. V8 would reject it at the next start if a flag had changed. */
export function keepDefaultFlags(): void {
  keepsFlags = true;
}

/** For a command whose large data is live only briefly. */
export function limitHeapGrowth(): void {
  if (wantedFlags().includes(OLD_GROWTH_FLAG)) setFlagsFromString(OLD_GROWTH_FLAG);
}

/** Call once per program. Skipping single flags is routine, and is not logged. */
export function logSkippedTuning(log: Logger, v8 = process.versions.v8): void {
  const isOn = readSwitch();
  if (isOn === undefined) log.warn(`${SWITCH} must be true or false, and is ignored`);
  if (isOn === false) log.info(`V8 tuning is skipped because ${SWITCH} is false: ${CONSEQUENCE}`);
  else if (flagsFor(v8, []).length === 0)
    log.warn(`V8 tuning is skipped on this version of Node.js: ${CONSEQUENCE}`, { v8 });
}

/** @returns undefined if the value is invalid */
function readSwitch(): boolean | undefined {
  const value = process.env[SWITCH] || 'true';
  if (/^(false|0)$/i.test(value)) return false;
  return /^(true|1)$/i.test(value) || undefined;
}

function wantedFlags(): string[] {
  const given = [...process.execArgv, ...(process.env.NODE_OPTIONS ?? '').split(/[\s"]+/)];
  return keepsFlags || readSwitch() === false ? [] : flagsFor(process.versions.v8, given);
}

/** @param given the user's own flags. Each disables only the flag that it replaces */
export function flagsFor(v8Version: string, given: readonly string[]): string[] {
  const replaced = new Set(given.map(subjectOf));
  return Object.entries(FLAGS).flatMap(([flag, versions]) =>
    versions.includes(Number.parseInt(v8Version, 10)) && !replaced.has(subjectOf(flag)) ? flag : [],
  );
}

/** A flag's name without its value or negation. All semi-space flags size the young generation. */
function subjectOf(flag: string): string {
  const name = flag.replaceAll('_', '-').replace(/^--(no-?)?|=.*/gs, '');
  return name.includes('semi-space') ? 'semi-space' : name;
}

function limitYoungGeneration(): void {
  let growth = 0;
  // Keep observing: V8 shrinks the young generation when idle, and an undersized one promotes short-lived
  // objects.
  const observer = new PerformanceObserver(() => {
    const wanted = youngGenerationBytes() < YOUNG_GENERATION_BYTES ? 2 : 1;
    if (wanted !== growth) setFlagsFromString(`${GROWTH_FLAG}=${wanted}`);
    growth = wanted;
  });
  observer.observe({ entryTypes: ['gc'] });
}

function youngGenerationBytes(): number {
  return getHeapSpaceStatistics().find((space) => space.space_name === 'new_space')?.space_size ?? 0;
}
