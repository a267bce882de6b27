/** Floating services: registrations that the cluster owns and assigns to one agent at a time. */

import { HealthCheck, Node, RegisterRequest, Service } from './catalog.ts';
import type { CheckDefinition } from './definitions.ts';
import {
  anything,
  bool,
  choice,
  int,
  listOf,
  mapOf,
  optional,
  orNull,
  type Schema,
  type Static,
  struct,
  text,
} from './schema.ts';

/** The agent's check definition, which is opaque to servers. */
const definition = mapOf(anything()) as Schema as Schema<CheckDefinition>;

export const FloatingCheck = struct("A check's catalog entry and its definition.", {
  check: {
    ...HealthCheck,
    doc: '`Node` and the indexes come from the catalog entry and are ignored in a registration.',
  },
  definition: orNull(definition),
});
/** `definition` is null when nothing runs (maintenance mode). */
export type FloatingCheck = Static<typeof FloatingCheck>;

export const FloatingPart = struct('A service, or the sidecar that was registered with it, and its checks.', {
  service: Service,
  token: text("The ACL token for catalog updates. Empty means the agent's token."),
  isSidecar: bool(),
  checks: listOf(FloatingCheck),
});
export type FloatingPart = Static<typeof FloatingPart>;

export const FloatingPlace = struct('The placement of a floating service.', {
  id: text('Service ID.'),
  node: text('Name of the assigned node.'),
  generation: int(
    "Index of the last change to the placement or definition. It fences the assigned agent's catalog updates.",
  ),
});
export type FloatingPlace = Static<typeof FloatingPlace>;

export const ListedPlace = struct('A placement as its assigned agent lists it.', {
  ...FloatingPlace.fields,
  sharedChecks: optional(
    listOf(text(), 'The IDs of its checks that other services use too. They can change within a generation.'),
  ),
});
export type ListedPlace = Static<typeof ListedPlace>;

export const PlacementChanges = struct("The changes to a node's placements, without removals.", {
  changed: listOf(ListedPlace),
  count: int("The number of all the node's placements."),
  generationSum: int('The sum of their generations.'),
});
export type PlacementChanges = Static<typeof PlacementChanges>;
export type PlacementTotals = Omit<PlacementChanges, 'changed'>;

export const NodeInventory = struct(
  "A node's catalog entries, without the floating services that match their placement and pass all checks.",
  {
    node: Node,
    services: listOf(Service),
    checks: listOf(HealthCheck),
    unverified: listOf(text(), 'IDs of the other floating services, including those without an entry.'),
  },
);
export type NodeInventory = Static<typeof NodeInventory>;

export const HostBoundService = struct('A floating service that depends on the machine it is assigned to.', {
  ID: text('Service ID.'),
  HasAddress: bool("False if the service resolves to its current agent's address."),
  LocalChecks: listOf(text(), 'IDs of the checks that probe localhost.'),
});
export type HostBoundService = Static<typeof HostBoundService>;

export const HeldInstance = struct('The instance that has an ID, or whose check has it.', {
  ID: text('Empty for a node check.'),
  Address: text("Empty if the instance uses its node's."),
  Port: int(),
});
export type HeldInstance = Static<typeof HeldInstance>;

export const DepartedItem = struct('A service or check that an agent had when it left.', {
  Node: text(),
  Service: text('Empty for a node check.'),
  ...HeldInstance.fields,
  Address: text("The instance's, or else its node's, which needs `node:read`."),
  IsNodeAddress: optional(bool()),
  LeftMs: int('When the node left the catalog, in Unix milliseconds.'),
  IsShared: bool('Another instance has had the ID since.'),
  ReturnedMs: optional(int('When the agent came back, in Unix milliseconds.')),
});
export type DepartedItem = Static<typeof DepartedItem>;

/** An agent restores its registrations in its first sync, which a large cluster delays. */
const FIRST_SYNC_MS = 5 * 60_000;

/** False once the agent has come back without the item. */
export function mayReturn({ ReturnedMs }: Pick<DepartedItem, 'ReturnedMs'>, nowMs: number): boolean {
  return ReturnedMs === undefined || nowMs - ReturnedMs < FIRST_SYNC_MS;
}

export const Holders = struct('The nodes that have a service or check with a given ID.', {
  Nodes: listOf(text(), 'Names of the nodes that have the ID in the catalog.'),
  Services: listOf(text(), 'The service name on each node, in the same order. Empty for a node check.'),
  Instances: optional(
    listOf(orNull(HeldInstance), 'In the same order. Null if the token cannot read the service.'),
  ),
  Carrier: orNull(text('Name of the assigned node, if the service is floating.')),
  IsOtherCase: optional(bool('The floating service or check spells the ID in another case.')),
  LeftBehind: optional(
    listOf(
      struct("A copy of an instance that stayed in Consul, with its own address or else its node's.", {
        Node: text(),
        Address: text(),
      }),
      'Those of the nodes on which a finished migration has left the service behind.',
    ),
  ),
  Departed: optional(listOf(DepartedItem)),
  Migration: optional(
    choice('For the service `consul`: the state of a migration.', 'none', 'running', 'finished'),
  ),
});
export type Holders = Static<typeof Holders>;

export const AliasedInstance = struct(
  "An instance with the ID that a floating service's alias check names.",
  {
    checks: listOf(HealthCheck, 'Its own and those of its node.'),
  },
);
export type AliasedInstance = Static<typeof AliasedInstance>;

export const TtlWait = struct(
  'Why a check does not show the status that its heartbeats or probes would give it.',
  {
    awaitedGateway: optional(
      text('The TTL has expired while this gateway is down. Empty if the gateway is unknown.'),
    ),
    suspendedStatus: optional(
      choice('The instance has crashed, and an open port restores this status.', 'passing', 'warning'),
    ),
    awaitsMachine: optional(
      bool("Only the agent at the service's address can run the check, and there is none."),
    ),
  },
);
export type TtlWait = Static<typeof TtlWait>;

const StoredWait = struct('', {
  checkId: text(),
  output: text('The wait ends when another write replaces this output.'),
  wait: TtlWait,
});
export type StoredWait = Static<typeof StoredWait>;

const Renewal = struct(
  'The latest registration of a check, unless the assigned agent has made the write itself.',
  {
    checkId: text(),
    index: int(),
  },
);
export type Renewal = Static<typeof Renewal>;

export const PlacedService = struct(
  "A floating service as sent to its assigned agent, with each check's status from the catalog.",
  {
    ...ListedPlace.fields,
    since: int('Index since which the service has been continuously assigned to this node.'),
    parts: listOf(FloatingPart, 'The service itself, then its sidecar if it has one.'),
    waits: optional(listOf(StoredWait)),
    renewals: optional(listOf(Renewal)),
    gateway: optional(
      text('The gateway that delivered the last registration, and may deliver the first heartbeat.'),
    ),
    sharesId: optional(
      bool('Another host may have succeeded it, so it is removed once it has long been critical.'),
    ),
    predecessors: optional(
      listOf(
        struct('A host whose instance it has replaced, and whose heartbeats do not count until that time.', {
          address: text(),
          untilMs: int(),
        }),
      ),
    ),
  },
);
export type PlacedService = Static<typeof PlacedService>;

const needsUniqueChecks = optional(bool('Refused if another floating service has one of the new check IDs.'));

export const FloatingRegistration = struct('', {
  node: { ...RegisterRequest, doc: "The assigned node's registration, without services and checks." },
  parts: listOf(FloatingPart),
  replaceChecks: bool('Removes existing checks that the registration omits.'),
  cas: optional(
    struct('Makes the registration conditional and keeps maintenance mode.', {
      generation: int('The expected generation, or 0 if the service must not exist.'),
    }),
  ),
  stays: optional(bool('Leaves an existing service on its node, unless that node has failed.')),
  isClaim: optional(
    bool('Refused if another node has the ID. For a new service, the result omits the parts.'),
  ),
  reclaimedFrom: optional(text('The ID of the lost cluster, if an operator reclaims the service.')),
  needsUniqueChecks,
});
export type FloatingRegistration = Static<typeof FloatingRegistration>;

export const FloatingCheckChange = struct(
  "Changes a service's checks, provided that it is assigned to this node.",
  {
    id: text(),
    node: text(),
    set: listOf(FloatingCheck),
    remove: listOf(text('IDs of checks to be removed.')),
    maintenanceMs: optional(int('The maintenance check in `set` ends after this time.')),
    expiredOutput: optional(text('The maintenance check is removed only if it has this output.')),
    needsUniqueChecks,
  },
);
export type FloatingCheckChange = Static<typeof FloatingCheckChange>;

export const FloatingResult = struct("A check's new status and output.", {
  serviceId: text(),
  generation: int('The result is skipped unless the placement has this generation.'),
  checkId: text(),
  status: text(),
  output: text(),
  wait: optional(TtlWait),
});
export type FloatingResult = Static<typeof FloatingResult>;

export const FloatingResults = struct('Check results of the services that are assigned to one node.', {
  node: text(),
  results: listOf(FloatingResult),
});
export type FloatingResults = Static<typeof FloatingResults>;

export const FloatingMove = struct('', {
  id: text(),
  generation: int('The expected generation. The move is skipped if the placement has changed.'),
  node: text('The destination node.'),
});
export type FloatingMove = Static<typeof FloatingMove>;

export const FloatingDeregistration = struct('', {
  id: text("The service ID. A sidecar's ID deregisters only the sidecar."),
  generation: int('The expected generation, or 0 to deregister unconditionally.'),
  release: bool('Keeps the catalog entry and transfers ownership of the service to its assigned agent.'),
  isRequested: optional(bool('With `generation`: the removal does not result from a failure.')),
});
export type FloatingDeregistration = Static<typeof FloatingDeregistration>;

export const LinkFinding = struct('An agent that appears to have a broken network link.', {
  Node: text(),
  Kind: choice('', 'checks-disagree', 'gateway-unreachable', 'leader-unreachable'),
  Checks: int('The number of floating checks that show it. 1 for `leader-unreachable`.'),
  Example: text('The ID of one of them, or empty.'),
});
export type LinkFinding = Static<typeof LinkFinding>;

export const LINK_FINDING_TEXTS: Readonly<Record<LinkFinding['Kind'], string>> = {
  'checks-disagree': 'checks fail on this agent that pass on others',
  'gateway-unreachable': 'a gateway cannot reach this agent and relays its heartbeats',
  'leader-unreachable': 'this agent cannot reach the leader to report its checks',
};

/** The Meta key that makes the agent hold a check's connection (`true`), or turns crash detection off (`false`). */
export const CRASH_DETECTION_META = 'proconsul-crash-detection';

/** The error prefix returned to an agent whose placement was deleted, moved or superseded. */
export const NOT_PLACED = 'floating service is not placed so';

/** The response to a claim by a gateway of 0.11.0, if another agent may have the ID. */
export const CLAIM_REFUSED = { status: 412, text: 'another agent may have this service ID' } as const;

/** Denies a renamed agent's writes until the leader has renamed its node. Agents retry on it. */
export const NODE_ID_IN_USE = 'another node has this ID';

/** Refuses a registration before it is logged. Agents retry on the words `is reserved by node`. */
export const NODE_RESERVED = "the agent's name or ID is reserved by node entries in the catalog";

/** The error returned to an agent that the leader still considers failed. */
export const AGENT_NOT_ALIVE = 'the agent is not known to be alive, so it cannot carry floating services';

/** Replaces another caller's token in the response to a write. */
export const HIDDEN_TOKEN = '<hidden>';
