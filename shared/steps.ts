/** A long computation as a generator that yields wherever other work may run. */

import type { Sliceable } from './lazy-list.ts';

export type Steps<T> = Generator<undefined, T, undefined>;

export function isSteps<T>(made: T | Steps<T>): made is Steps<T> {
  return typeof made === 'object' && made !== null && 'next' in made;
}

/** Runs steps to completion without yielding. A plain value is returned unchanged. */
export function atOnce<T>(made: T | Steps<T>): T {
  if (!isSteps(made)) return made;
  let step = made.next();
  while (step.done !== true) step = made.next();
  return step.value;
}

const ITEMS_A_STEP = 64;

/** Converts a value or steps to steps. */
export function* inSteps<T>(made: T | Steps<T>): Steps<T> {
  return isSteps(made) ? yield* made : made;
}

/**
 * Maps a list in chunks, yielding after each.
 *
 * @param make must process each item independently of the others
 */
export function* inPieces<T, U>(
  items: Sliceable<T>,
  make: (piece: readonly T[]) => readonly U[],
): Steps<U[]> {
  const made: U[] = [];
  for (let at = 0; at < items.length; at += ITEMS_A_STEP) {
    for (const each of make(items.slice(at, at + ITEMS_A_STEP))) made.push(each);
    yield;
  }
  return made;
}

const SORTED_A_STEP = 512;

/** A stable merge sort that returns a copy. */
export function* sorted<T>(items: readonly T[], compare: (a: T, b: T) => number): Steps<T[]> {
  let from = items.slice();
  for (let at = 0; at < items.length; at += SORTED_A_STEP) {
    const run = from.slice(at, at + SORTED_A_STEP).sort(compare);
    for (let i = 0; i < run.length; i++) from[at + i] = run[i] as T;
    yield;
  }
  for (let width = SORTED_A_STEP; width < items.length; width *= 2) {
    const merged: T[] = [];
    for (let start = 0; start < items.length; start += 2 * width) {
      const middle = Math.min(start + width, items.length);
      const end = Math.min(middle + width, items.length);
      let [left, right] = [start, middle];
      while (left < middle || right < end) {
        const takesLeft = right === end || (left < middle && compare(from[left] as T, from[right] as T) <= 0);
        merged.push(from[takesLeft ? left++ : right++] as T);
        if (merged.length % SORTED_A_STEP === 0) yield;
      }
    }
    from = merged;
  }
  return from;
}
