/** Decides what to do with a request about an ID, given where the ID is. Uses no clock or I/O. */

import { isNomadId } from '../../../../shared/catalog/nomad.ts';
import { byRendezvous } from '../../../../shared/floating/rendezvous.ts';
import { isLocalAddress } from '../../../../shared/instances/local-checks.ts';
import {
  examinesOwnMachine,
  isMachineCheck,
  isOneMachine,
  machineAt,
} from '../../../../shared/instances/machine-checks.ts';
import { floatingMistakes, floatingRefusal } from '../../../../shared/instances/mistakes.ts';
import { type CheckDefinition, checksOf } from '../../../../shared/model/definitions.ts';
import { textResponse, type UpstreamResponse } from '../../../http/message.ts';
import type { PoolNode } from '../../../upstream/node-pool.ts';
import { nameOf } from '../agents.ts';
import type { Action, IdCall } from './call.ts';
import type { Location, Unknown } from './lookup.ts';
import * as messages from './messages.ts';
import { outlineOf, partsOf } from './registration-body.ts';

export type Plan = { readonly kind: 'refuse'; readonly response: UpstreamResponse } | Send;

/** A removal goes to all targets. Any other request goes to the first that permits it, because two teams may use one ID. */
export interface Send {
  readonly kind: 'send';
  readonly targets: readonly PoolNode[];
  /** No other agent can do the work and a shutdown hook cannot wait, so a silent target is reported at once. */
  readonly reportsSilence: boolean;
  readonly warnings: readonly string[];
}

/** The gateway's own state when the lookup has ended. */
export interface View {
  /** The agents among which a new ID is placed. */
  readonly owners: readonly PoolNode[];
  readonly usable: readonly PoolNode[];
  /** Including unusable ones. */
  readonly agents: readonly PoolNode[];
  /** The cached owner, if it is usable. */
  readonly known: PoolNode | undefined;
  /** The agents that the lookup has missed, as the caller may see them. Empty if there are none to report. */
  readonly unaskedNames: string;
}

/** The actions that go ahead although the ID's location is unknown. All others get 503. */
const PROCEEDING: Readonly<Record<Unknown['reason'], readonly Action[] | 'all'>> = {
  unavailable: ['register'],
  'agent-failed': ['register'],
  // Clients register again on the 404 of a heartbeat or read, and an agent may be down for good.
  'agent-down': ['register', 'heartbeat', 'read', 'patch'],
  'token-unresolved': ['register', 'heartbeat', 'read', 'patch', 'change'],
  // An agent gives its own response.
  denied: 'all',
  filtered: 'all',
  rejected: 'all',
};

export function planFor(call: IdCall, location: Location, view: View): Plan {
  const { action } = call;
  const warnings = view.unaskedNames === '' ? [] : [messages.alsoUnasked(view.unaskedNames)];
  if (location.kind === 'held')
    return {
      kind: 'send',
      targets: location.holders,
      reportsSilence: action === 'remove' || action === 'change',
      warnings,
    };

  // An agent takes a new ID, or gives its own response for an unknown one.
  const node = chooseSubstitute(call, location, view);
  const response =
    refusalOf(call, location, view) ??
    (node ? wrongMachineRefusal(call, view, node) : messages.undetermined(call));
  if (response !== undefined) return { kind: 'refuse', response };
  const mayBeOnUnlistedAgent =
    location.kind === 'absent' || (location.kind === 'unknown' && location.reason === 'filtered');
  if (action === 'remove' && mayBeOnUnlistedAgent) warnings.push(messages.ONLY_LISTED);
  return { kind: 'send', targets: node ? [node] : [], reportsSilence: false, warnings };
}

function refusalOf(call: IdCall, location: Location, view: View): UpstreamResponse | undefined {
  if (location.kind === 'other-instance') {
    if (location.unasked.length === 0) return messages.otherInstance(call);
    return view.unaskedNames
      ? messages.undecided(call, view.unaskedNames, false)
      : messages.undetermined(call);
  }
  if (location.kind !== 'unknown') return undefined;
  const proceeding = PROCEEDING[location.reason];
  if (proceeding === 'all' || proceeding.includes(call.action)) return undefined;
  if (location.reason === 'agent-down' && call.action === 'change' && isNomadId(call.id)) return undefined;
  if ('isDenied' in location && view.unaskedNames !== '')
    return messages.undecided(call, view.unaskedNames, location.isDenied);
  return messages.undetermined(call, 'limitError' in location ? location.limitError : undefined);
}

/** For a service that goes to an agent of the gateway's choice. */
function wrongMachineRefusal(call: IdCall, view: View, chosen: PoolNode): UpstreamResponse | undefined {
  if (call.body === undefined) return undefined;
  // A Consul agent reports by itself that it runs no scripts.
  const machines = view.agents.flatMap(({ address }) =>
    address === '' ? [] : { address, runsScripts: true },
  );
  const mistakes = floatingMistakes(outlineOf(call.body), machines);
  if (mistakes.length > 0)
    return view.unaskedNames === ''
      ? textResponse(400, `${floatingRefusal(mistakes)} Only the agents in GATEWAY_NODES count.`)
      : messages.undecided(call, view.unaskedNames, false);
  const isAway = partsOf(call.body).some(
    ({ Address, ...part }) =>
      chosen.address !== machineAt(Address) &&
      checksOf(part).some((check) => examinesOwnMachine(check, Address)),
  );
  return isAway && !isOneMachine(machines) ? messages.agentUnavailable(call) : undefined;
}

function chooseSubstitute(
  call: IdCall,
  location: Location,
  { known, owners, usable }: View,
): PoolNode | undefined {
  const homes = homesOf(call, usable);
  const preferred = homes.filter((node) => owners.includes(node));
  const [usual] = byRendezvous(
    call.id,
    [preferred, homes].find(({ length }) => length > 0) ?? owners,
    nameOf,
  );
  if (call.action === 'register' || call.action === 'patch') return usual;
  if (call.action !== 'remove') return known ?? usual;
  const suspects = 'agents' in location ? location.agents : [];
  return suspects.find((each) => each === usual) ?? suspects[0] ?? usual;
}

/** The agents on the machine that the service's checks examine. */
function homesOf({ body }: IdCall, agents: readonly PoolNode[]): PoolNode[] {
  if (body === undefined) return [];
  const parts = partsOf(body);
  const Address = parts[0]?.Address ?? '';
  const checks = parts.filter((part) => part.Address === Address).flatMap(checksOf);
  const isBound = (check: CheckDefinition) =>
    isLocalAddress(Address) ? isMachineCheck(check) : examinesOwnMachine(check, Address);
  if (!checks.some(isBound)) return [];
  return agents.filter((node) => node.address === machineAt(Address) && !node.isDraining);
}
