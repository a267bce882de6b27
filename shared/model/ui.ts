/** Wire schemas for `/v1/internal/ui`. */

import { HealthCheck, Node, Service } from './catalog.ts';
import { bool, int, listOf, optional, orNull, type Static, struct, text } from './shape.ts';

const { ID, Node: name, Address, TaggedAddresses, Meta } = Node.fields;

export const NodeInfo = struct(
  'A node with everything on it.',
  { ID, Node: name, Address, TaggedAddresses, Meta, Services: listOf(Service), Checks: listOf(HealthCheck) },
  { name: 'UiNode' },
);
export type NodeInfo = Static<typeof NodeInfo>;

export const ServiceSummary = struct(
  'All instances of a service in numbers.',
  {
    Kind: optional(text()),
    Name: text(),
    Datacenter: text(),
    Tags: orNull(listOf(text(), 'Sorted.')),
    Nodes: listOf(text(), 'Sorted; a node is repeated for each of its instances.'),
    ExternalSources: orNull(listOf(text())),
    InstanceCount: int(),
    ChecksPassing: int('Checks of instances, and those of their nodes once for each instance.'),
    ChecksWarning: int(),
    ChecksCritical: int(),
    GatewayConfig: struct('', { Addresses: optional(listOf(text())) }),
    TransparentProxy: bool('Some instance is such a proxy.'),
    ConnectNative: bool('Some instance takes part in the mesh by itself.'),
    ConnectedWithProxy: bool('Some proxy stands for the service.'),
    ConnectedWithGateway: bool('Always false: gateways are data.'),
    InstancesWarning: int('Whose worst check, or that of their node, is so.'),
    InstancesCritical: int(),
    ProxyFor: optional(text('Of sidecars: the service whose traffic they take.')),
    FailingCheck: optional(text('Name of one of the worst checks.')),
    FailingOutput: optional(text('First line of what it says, at most 200 characters.')),
  },
  { name: 'UiServiceSummary' },
);
export type ServiceSummary = Static<typeof ServiceSummary>;

export const Lock = struct(
  'A key that a session holds.',
  { Key: text(), Session: text('', { format: 'uuid' }) },
  { name: 'UiLock' },
);
export type Lock = Static<typeof Lock>;

const Tally = struct('', {
  Name: optional(text()),
  Total: int(),
  Passing: int(),
  Warning: int(),
  Critical: int(),
});
export type Tally = Static<typeof Tally>;

export const CatalogOverview = struct(
  'How many there are of everything, by state.',
  { Nodes: listOf(Tally), Services: listOf(Tally), Checks: listOf(Tally) },
  { name: 'UiCatalogOverview' },
);
export type CatalogOverview = Static<typeof CatalogOverview>;
