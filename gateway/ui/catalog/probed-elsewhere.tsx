/** Names what an instance's checks probe, where that is not the address beside it. */

import { probedTarget } from '../../../shared/health/output-summary.ts';
import { type Endpoint, isAt, portOf } from '../../../shared/instances/check-targets.ts';
import { isLocalAddress } from '../../../shared/instances/local-checks.ts';

interface ProbedElsewhereProps extends Endpoint {
  readonly checks: readonly { readonly output: string; readonly state: string }[];
}

/** Localhost and a management port are usual, so they appear only while their check fails. */
export function ProbedElsewhere({ Address, Port, checks }: ProbedElsewhereProps) {
  const targets = checks.flatMap(({ output, state }) => {
    const target = probedTarget(output);
    if (target === undefined || Address === '') return [];
    const isOtherHost = !isAt(target, Address);
    if (state === 'passing') return isOtherHost && !isLocalAddress(target) ? target : [];
    return isOtherHost || (portOf(target) ?? Port) !== Port ? target : [];
  });
  return targets.length === 0 ? null : (
    <span class="quiet">probed at {[...new Set(targets)].join(', ')} </span>
  );
}
