/** Validates a service's DNS weights. */

import type { Weights } from '../model/catalog.ts';

export const MAX_WEIGHT = 65_535;

/** @returns Consul's error message, or undefined if the weights are valid */
export function weightsProblem(weights: Weights | undefined): string | undefined {
  if (weights === undefined) return undefined;
  if (weights.Passing < 1) return 'Passing must be greater than 0';
  if (weights.Warning < 0) return 'Warning must be greater or equal than 0';
  if (weights.Passing > MAX_WEIGHT || weights.Warning > MAX_WEIGHT)
    return 'DNS Weight must be between 0 and 65535';
  return undefined;
}
