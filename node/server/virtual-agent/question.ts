/** A request to the virtual agent, and the facts about its ID. */

import { ConsulError } from '../../../shared/errors.ts';
import { isLocalAddress } from '../../../shared/instances/local-checks.ts';
import type { ItemKind } from '../../../shared/model/final-removals.ts';
import type { HeldInstance } from '../../../shared/model/floating.ts';
import type { ConflictReason } from '../../../shared/model/id-conflicts.ts';
import type { Mistake } from '../../../shared/model/instance-definition.ts';
import type { Origin } from '../../state/records.ts';

export interface Question {
  /** `change` is maintenance, or adding a check to a service. `heartbeat` includes rechecks. */
  readonly action: 'register' | 'patch' | 'change' | 'remove' | 'heartbeat' | 'read';
  readonly kind: ItemKind;
  readonly id: string;
  /** The caller has read the instance, and means its stored ID. */
  readonly isExact: boolean;
  /** The caller's address, or '' if it is unknown. */
  readonly caller: string;
  readonly nowMs: number;
  readonly registration?: Registration | undefined;
  readonly claims?: readonly Claim[] | undefined;
}

export interface Registration extends HeldInstance {
  readonly Service: string;
  readonly isIdOmitted: boolean;
  /** Spring Cloud Consul marks each registration with the Meta key `secure`. */
  readonly isFromSpring?: boolean;
  /** The ways in which it would newly describe the wrong machine if it floated. */
  readonly mistakes: readonly Mistake[];
}

/** A check ID that the request gives to a service, or to a node if `serviceId` is empty. */
export interface Claim {
  readonly id: string;
  readonly serviceId: string;
  readonly holders: readonly Copy[];
}

/** One place at which the ID is. */
export interface Copy {
  /** The stored ID, which may be derived from the requested one. */
  readonly id: string;
  readonly node: string;
  /**
   * - `floating`: the cluster has it, and has assigned it to the node.
   * - `live`, `unreachable`, `outside`: a live agent has it, which the gateway reaches, has failed to reach, or does not use.
   * - `dead`, `left`: an absent agent has it, and would bring it back.
   * - `migrated`: the catalog's copy of an instance that stayed in Consul.
   */
  readonly state: 'floating' | 'live' | 'unreachable' | 'outside' | 'dead' | 'left' | 'migrated';
  /** The service, or that of the check. Empty for a check of a node. */
  readonly instance: HeldInstance & { readonly Service: string };
  /** The instance's address, or else that of its own agent. */
  readonly address: string;
  /** Why the caller may not make this request about it. */
  readonly denial?: ConsulError | undefined;
  readonly isVisible: boolean;
  readonly isNodeVisible: boolean;
  /** The caller has selected another copy. */
  readonly isExcluded?: boolean;
  /** Whether the instance has a health check. Unknown for `left`. */
  readonly hasCheck?: boolean;
  /** For a floating check: it is critical, and not just because it has had no result yet. */
  readonly hasFailed?: boolean;
  /** Set for `floating`, if it was registered through a gateway. */
  readonly origin?: Origin | undefined;
  /** Set for `left`. `isMember` means that gossip still knows the agent. */
  readonly departure?: { leftMs: number; isShared: boolean; mayReturn: boolean; isMember: boolean };
}

/** A refusal that the leader logs, because it tells of a mistake that its caller may never notice. */
export class Conflict extends ConsulError {
  readonly reason: ConflictReason;

  constructor(reason: ConflictReason, { code, message, status }: ConsulError) {
    super(code, status, message);
    this.reason = reason;
  }
}

export function inState(copies: readonly Copy[], ...states: readonly Copy['state'][]): Copy[] {
  return copies.filter(({ state }) => states.includes(state));
}

/** Every host has these addresses, so they identify none. */
export function isAnyHost(address: string): boolean {
  return address === '' || isLocalAddress(address);
}

export function isSameInstance(
  a: Pick<Copy, 'address' | 'instance'>,
  b: Pick<Copy, 'address' | 'instance'>,
): boolean {
  const isSamePlace =
    a.address.toLowerCase() === b.address.toLowerCase() && a.instance.Port === b.instance.Port;
  return a.instance.Service === b.instance.Service && isSamePlace && !isAnyHost(a.address);
}
