/** A long computation as a generator that yields wherever other work may run. */

import type { Sliceable } from './lazy-list.ts';

export type Steps<T> = Generator<undefined, T, undefined>;

export function isSteps<T>(result: T | Steps<T>): result is Steps<T> {
  return typeof result === 'object' && result !== null && 'next' in result;
}

/** Runs steps to completion without yielding. A plain value is returned unchanged. */
export function runToCompletion<T>(result: T | Steps<T>): T {
  if (!isSteps(result)) return result;
  let step = result.next();
  while (step.done !== true) step = result.next();
  return step.value;
}

/** Runs each step in a turn of its own. */
export async function runInTurns<T>(steps: Steps<T>): Promise<T> {
  for (let step = steps.next(); ; step = steps.next()) {
    if (step.done === true) return step.value;
    await new Promise(setImmediate);
  }
}

const ITEMS_PER_STEP = 64;

/** Converts a value or steps to steps. */
export function* inSteps<T>(result: T | Steps<T>): Steps<T> {
  return isSteps(result) ? yield* result : result;
}

/**
 * Maps a list in chunks, yielding after each.
 *
 * @param make must process each item independently of the others
 */
export function* mapInChunks<T, U>(
  items: Sliceable<T>,
  make: (chunk: readonly T[]) => readonly U[],
): Steps<U[]> {
  const result: U[] = [];
  for (let at = 0; at < items.length; at += ITEMS_PER_STEP) {
    for (const each of make(items.slice(at, at + ITEMS_PER_STEP))) result.push(each);
    yield;
  }
  return result;
}

const SORTED_PER_STEP = 512;

/** A stable merge sort that returns a copy. */
export function* sorted<T>(items: readonly T[], compare: (a: T, b: T) => number): Steps<T[]> {
  let from = items.slice();
  for (let at = 0; at < items.length; at += SORTED_PER_STEP) {
    const run = from.slice(at, at + SORTED_PER_STEP).sort(compare);
    for (let i = 0; i < run.length; i++) from[at + i] = run[i] as T;
    yield;
  }
  for (let width = SORTED_PER_STEP; width < items.length; width *= 2) {
    const merged: T[] = [];
    for (let start = 0; start < items.length; start += 2 * width) {
      const middle = Math.min(start + width, items.length);
      const end = Math.min(middle + width, items.length);
      let [left, right] = [start, middle];
      while (left < middle || right < end) {
        const takesLeft = right === end || (left < middle && compare(from[left] as T, from[right] as T) <= 0);
        merged.push(from[takesLeft ? left++ : right++] as T);
        if (merged.length % SORTED_PER_STEP === 0) yield;
      }
    }
    from = merged;
  }
  return from;
}
