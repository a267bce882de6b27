/** Tells a check that the cluster failed from one that the token or an older release rules out. */

import { failedWith } from '../../../../shared/client/transport.ts';
import { isEndpointUnsupported } from '../../../../shared/model/api/support.ts';
import type { ClusterFacts } from './facts.ts';
import type { FindingKind } from './finding.ts';

export const CHECK_FAILED: FindingKind = {
  name: 'check-failed',
  severity: 'problem',
  when: "One of `doctor`'s own requests timed out, was rate-limited or got a server error.",
  remedy:
    'The "Not checked" lines show the errors, which clients may get too. If they persist, check the logs of the queried agent and the leader.',
  find: ({ failedChecks = [] }: ClusterFacts): string[] =>
    failedChecks.length === 0 ? [] : [`could not check ${failedChecks.toSorted().join(', ')}`],
};

export function isClusterFailure(error: unknown): boolean {
  return !failedWith(error, 'refused', 'unknown') && !isEndpointUnsupported(error);
}
