/** A sample response of `/v1/consumers`. */

import type { ConsumerList, Dependency, ServiceHealth } from '../model/consumers.ts';

export const SEEN = '2026-01-02T03:04:05Z';

/** @param edges the service, then its caller or candidates */
export function consumerList(
  edges: readonly (readonly [string, ...string[]])[] = [],
  health: Readonly<Record<string, ServiceHealth>> = {},
): ConsumerList {
  const Dependencies = edges.map(([Service, ...callers]): Dependency => {
    const [Caller = '', Candidates] = callers.length > 1 ? ['', callers] : [callers[0], []];
    return { Service, Caller, Candidates, LastSeen: SEEN, IsActive: true };
  });
  const Services = [...new Set(edges.flat())].map((Name) => ({ Name, Health: health[Name] ?? 'passing' }));
  return {
    Consumers: [],
    Dependencies,
    Services,
    Since: SEEN,
    Gaps: [],
  };
}
