/** Tells the sender of a patch which checks no longer probe the instance. */

import {
  authorityOf,
  type Endpoint,
  isAt,
  movedTarget,
  targetOf,
} from '../../../shared/instances/check-targets.ts';
import type { CheckDefinition } from '../../../shared/model/definitions.ts';
import type { ServiceUpdate } from '../../../shared/model/service-patch.ts';

/** An instance before its patch. */
export interface CheckedInstance extends Endpoint {
  /** A patch cannot move a check from a configuration file. */
  readonly checks: readonly (CheckDefinition & { readonly isFromFile?: boolean })[];
}

/** @param before undefined if it could not be read */
export function patchWarnings(
  before: CheckedInstance | undefined,
  { movesChecks, patch }: ServiceUpdate,
): string[] {
  if (before === undefined)
    return ["Could not read the instance's checks. Verify that they probe its new address and port."];
  const { Address, Port } = { ...before, ...patch };
  const after = { Address: Address ?? '', Port: Port ?? 0 };
  const probes = before.checks.flatMap((check) => {
    const target = targetOf(check);
    return target === undefined ? [] : { ...check, target };
  });
  if (
    movesChecks &&
    !probes.some(({ target }) => isAt(target, before.Address) || isAt(target, after.Address))
  )
    return probes.map((probe) =>
      warning(probe, ", which was not the instance's address. Register the instance again to move it."),
    );
  return probes.flatMap((probe) => {
    const { isFromFile, target } = probe;
    const isMovable = movedTarget(target, before, after) !== target;
    if (!isMovable && !(after.Address === '' && isAt(target, before.Address))) return [];
    if (isFromFile) return warning(probe, ". Change it in the agent's configuration file.");
    if (!isMovable) return warning(probe, '. Register the instance again to move it.');
    return movesChecks
      ? []
      : warning(probe, '. Register the instance again to move it, and use move-checks for later moves.');
  });
}

function warning({ CheckID, target }: CheckDefinition & { readonly target: string }, advice: string): string {
  return `${CheckID ? `Check ${JSON.stringify(CheckID)}` : 'A check'} still probes ${authorityOf(target)}${advice}`;
}
