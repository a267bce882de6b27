/** A service instance in the form in which it can be registered again. */

import { ConsulError } from '../errors.ts';
import { ServiceDefinition } from './definitions.ts';
import { bool, choice, int, type Static, struct, text } from './schema.ts';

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
    IsRedacted: bool('Check secrets were removed, because the token lacks `service:write`.'),
    Definition: ServiceDefinition,
  },
  { name: 'InstanceDefinition' },
);
export type InstanceDefinition = Static<typeof InstanceDefinition>;

export const SERVICE_MODIFIED = 'The service was created, modified or removed concurrently';

export const serviceModified = (): ConsulError => new ConsulError('conflict', 409, SERVICE_MODIFIED);
