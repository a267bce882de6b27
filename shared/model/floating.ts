/** Floating services: registrations that the cluster owns and assigns to one agent at a time. */

import { HealthCheck, RegisterRequest, Service } from './catalog.ts';
import type { CheckDefinition } from './definitions.ts';
import {
  anything,
  bool,
  int,
  listOf,
  mapOf,
  orNull,
  type Shape,
  type Static,
  struct,
  text,
} from './shape.ts';

/** The agent's check definition, which is opaque to servers. */
const definition = mapOf(anything()) as Shape as Shape<CheckDefinition>;

export const FloatingCheck = struct('How a check stands in the catalog, and how an agent runs it.', {
  check: {
    ...HealthCheck,
    doc: "`Node` and the indexes are those of the catalog entry; in a registration they don't count.",
  },
  definition: orNull(definition),
});
/** `definition` is null when nothing runs (maintenance mode). */
export type FloatingCheck = Static<typeof FloatingCheck>;

export const FloatingPart = struct('A service, or the sidecar that was registered with it, and its checks.', {
  service: Service,
  token: text("For changes in the catalog; '' is the agent's own."),
  isSidecar: bool(),
  checks: listOf(FloatingCheck),
});
export type FloatingPart = Static<typeof FloatingPart>;

export const FloatingPlace = struct('Where a floating service is, and nothing else of it.', {
  id: text('Service ID.'),
  node: text('Name of the node whose agent carries it.'),
  generation: int(
    'Index of the last change of the placement or of its definition: fences what the carrier tells the catalog.',
  ),
});
export type FloatingPlace = Static<typeof FloatingPlace>;

export const Holders = struct('Who has the service or check of an ID.', {
  Nodes: listOf(text(), 'Names of the nodes on which the catalog has it.'),
  Services: listOf(
    text(),
    "Names of what has the ID there, in the order of the nodes; '' for a check of the node.",
  ),
  Carrier: orNull(text('Name of the node whose agent carries it, if it is floating.')),
});
export type Holders = Static<typeof Holders>;

export const PlacedService = struct(
  'A floating service as its carrier needs it: every check with the status that the catalog has.',
  {
    ...FloatingPlace.fields,
    since: int('Index since when it is on this node without a break.'),
    parts: listOf(FloatingPart, 'The service itself, then its sidecar if it has one.'),
  },
);
export type PlacedService = Static<typeof PlacedService>;

export const FloatingRegistration = struct('', {
  node: { ...RegisterRequest, doc: "The carrier's own entry, without services and checks." },
  parts: listOf(FloatingPart),
  replaceChecks: bool("Checks that the service has and the registration doesn't name go."),
});
export type FloatingRegistration = Static<typeof FloatingRegistration>;

export const FloatingCheckChange = struct('Changes checks of a service while it is on this node.', {
  id: text(),
  node: text(),
  set: listOf(FloatingCheck),
  remove: listOf(text('IDs of checks to be removed.')),
});
export type FloatingCheckChange = Static<typeof FloatingCheckChange>;

export const FloatingMove = struct('', {
  id: text(),
  generation: int('The placement that is to be moved: nothing happens when it has changed.'),
  node: text('Where to.'),
});
export type FloatingMove = Static<typeof FloatingMove>;

export const FloatingDeregistration = struct('', {
  id: text('ID of the service, or of a sidecar, which then goes alone.'),
  generation: int("Only while this is the placement's generation; 0: always."),
  release: bool('The catalog entry stays: the service belongs to the agent that carries it from now on.'),
});
export type FloatingDeregistration = Static<typeof FloatingDeregistration>;

/** The error prefix returned to an agent whose placement was deleted, moved or superseded. */
export const NOT_PLACED = 'floating service is not placed so';

/** The error returned to an agent that the leader still considers failed. */
export const CARRIER_FAILED = 'the agent is not known to be alive, so it cannot carry floating services';
