/** Estimates round-trip times between nodes from their network coordinates. */

import { distanceSeconds } from '../../../shared/catalog/distance.ts';
import { parseJson } from '../api.ts';
import { readCoordinates } from '../model.ts';
import { useLive, useScope } from '../scope.ts';

/** @returns a function that formats the RTT as `1.2 ms`, or '' if it is unknown or both nodes are the same */
export function useRoundTrips(): (from: string, to: string) => string {
  const { dc } = useScope();
  const coordinates = useLive({ path: '/v1/coordinate/nodes', query: { dc } }, (response) =>
    readCoordinates(parseJson(response)),
  ).value;
  return (from, to) => {
    const [a, b] = [coordinates?.get(from), coordinates?.get(to)];
    if (a === undefined || b === undefined || from === to) return '';
    return `${(distanceSeconds(a, b) * 1000).toFixed(1)} ms`;
  };
}
