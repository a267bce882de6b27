/** A service instance in the form in which it can be registered again. */

import { ServiceDefinition } from './definitions.ts';
import { INSTANCE_STATES } from './instance-state.ts';
import { bool, choice, int, listOf, optional, type Static, struct, text } from './schema.ts';

export const Mistake = struct('A probable mistake in a registration.', {
  Rule: text('`replaced`, `address`, `port` or `duration`.'),
  Text: text(),
  UntilMs: optional(int('The Unix time in milliseconds after which it no longer applies.')),
  IsNote: optional(bool('An ordinary change looks the same, so this is no warning.')),
});
export type Mistake = Static<typeof Mistake>;

export const InstanceDefinition = struct(
  'A service instance with its definition and origin.',
  {
    Node: text('Empty if the token cannot read the node of a floating service.'),
    Source: choice(
      "`api` and `file` are an agent's own services. Servers report both as `agent`, without checks. `catalog` is a service of a node without an agent.",
      'floating',
      'api',
      'file',
      'agent',
      'catalog',
    ),
    Version: int('The `cas` value for replacing or deregistering the instance. 0 if the token cannot do so.'),
    Status: text('The worst check status, or empty without checks.'),
    Maintenance: text('The reason for maintenance mode, or empty.'),
    MaintenanceEnd: optional(text('The time at which maintenance ends by itself, in RFC 3339.')),
    State: optional(choice('Reported by the servers only, like the next three fields.', ...INSTANCE_STATES)),
    FailingOutput: optional(
      text("The first output line of the worst failing check, or else that check's name."),
    ),
    NodeMaintenance: optional(text("The reason for the node's maintenance mode.")),
    NodeMaintenanceEnd: optional(text("The time at which the node's maintenance ends by itself.")),
    Mistakes: optional(listOf(Mistake)),
    ImpliedAddress: optional(
      text(
        'The address that a floating service has kept from its first agent, because it was registered without one.',
      ),
    ),
    IsRedacted: bool('Check secrets were removed, because the token lacks `service:write`.'),
    Definition: ServiceDefinition,
  },
  { name: 'InstanceDefinition' },
);
export type InstanceDefinition = Static<typeof InstanceDefinition>;
