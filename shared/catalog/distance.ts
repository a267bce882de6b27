/** Round-trip time estimates from Vivaldi network coordinates. */

import type { Coordinate } from '../model/coordinate.ts';

/**
 * The estimated round-trip time between two nodes. Adjustments are ignored if they would make it negative.
 */
export function distanceSeconds(a: Coordinate, b: Coordinate): number {
  const distance = unadjustedSeconds(a, b);
  const adjusted = distance + a.Adjustment + b.Adjustment;
  return adjusted > 0 ? adjusted : distance;
}

export function unadjustedSeconds(a: Coordinate, b: Coordinate): number {
  let squares = 0;
  for (let i = 0; i < a.Vec.length; i++) squares += ((a.Vec[i] ?? 0) - (b.Vec[i] ?? 0)) ** 2;
  return Math.sqrt(squares) + a.Height + b.Height;
}
