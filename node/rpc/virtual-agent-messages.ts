/** The requests to the virtual agent, as an agent passes them on to the leader. */

import { ERROR_CODES } from '../../shared/errors.ts';
import { Direction, GatewayView, Placed } from '../../shared/http/virtual-agent.ts';
import { HealthCheck, Service } from '../../shared/model/catalog.ts';
import { CheckDefinition, ServiceDefinition } from '../../shared/model/definitions.ts';
import { PlacedService } from '../../shared/model/floating.ts';
import {
  bool,
  choice,
  int,
  listOf,
  optional,
  type Static,
  struct,
  text,
  unionOf,
} from '../../shared/model/schema.ts';
import { ServiceUpdate } from '../../shared/model/service-patch.ts';

export const Selection = struct('Which instances a request may mean.', {
  ...GatewayView.fields,
  assignedNode: optional(text('See `ASSIGNED_NODE_HEADER`.')),
  isDirect: optional(bool('The caller has sent it to the agent itself, and means a floating service.')),
});
export type Selection = Static<typeof Selection>;

const cas = optional(int('The expected generation, or 0 if the service must not exist.'));

export const InstanceChange = unionOf(
  'What the caller wants.',
  struct('', {
    kind: choice('', 'register'),
    definition: ServiceDefinition,
    replacesChecks: bool(),
    isRestored: bool('It repeats a stored definition, whose mistakes stay accepted.'),
    cas,
  }),
  struct('', { kind: choice('', 'patch'), update: ServiceUpdate }),
  struct('', { kind: choice('', 'deregister'), id: text(), cas }),
  struct('', {
    kind: choice('', 'maintenance'),
    id: text(),
    enable: bool(),
    reason: text(),
    forMs: optional(int()),
  }),
  struct('', { kind: choice('', 'add-check'), check: CheckDefinition }),
  struct('', { kind: choice('', 'remove-check'), id: text() }),
);
export type InstanceChange = Static<typeof InstanceChange>;

export const VirtualWrite = struct('', {
  change: InstanceChange,
  selection: Selection,
  agent: text('The agent that has received the request.'),
  gateway: text('The gateway that has sent it, or empty.'),
});
export type VirtualWrite = Static<typeof VirtualWrite>;

/** A refusal is a result, because an error would gain a prefix on its way back and lose its warnings. */
export const VirtualOutcome = struct('Without `refusal` and `direction`, the request is done.', {
  refusal: optional(
    struct('', { code: choice('', ...ERROR_CODES), status: int(), text: text(), isBrief: optional(bool()) }),
  ),
  direction: optional(Direction),
  warnings: listOf(text()),
  storedId: optional(text('See `STORED_ID_HEADER`.')),
  placed: optional(Placed),
  own: optional(
    struct('For the receiving agent, if it has the floating service.', {
      id: text(),
      index: int(),
      placement: optional({ ...PlacedService, doc: 'Absent after a removal.' }),
    }),
  ),
});
export type VirtualOutcome = Static<typeof VirtualOutcome>;

export const VirtualLookup = struct('', {
  action: choice('', 'heartbeat', 'read'),
  kind: choice('', 'service', 'check'),
  id: text(),
  caller: text('Its address.'),
  selection: Selection,
});
export type VirtualLookup = Static<typeof VirtualLookup>;

export const ListedInstance = struct('', {
  service: Service,
  checks: listOf(HealthCheck, "Its own and its node's."),
});
export type ListedInstance = Static<typeof ListedInstance>;

export const RecentOutput = struct("A floating check's output that the catalog has yet to get.", {
  node: text(),
  check: text(),
  service: text("Its service's name."),
  output: text(),
});
export type RecentOutput = Static<typeof RecentOutput>;

export type OwnChange = NonNullable<VirtualOutcome['own']>;
