/** Wire schemas for `/v1/internal/ui`. */

import { HealthCheck, Node, Service } from './catalog.ts';
import { bool, int, listOf, mapOf, optional, orNull, type Static, struct, text } from './schema.ts';

const { ID, Node: name, Address, TaggedAddresses, Meta } = Node.fields;

export const NodeInfo = struct(
  'A node with its services and checks.',
  { ID, Node: name, Address, TaggedAddresses, Meta, Services: listOf(Service), Checks: listOf(HealthCheck) },
  { name: 'UiNode', alwaysEmpty: ['Partition', 'PeerName'] },
);
export type NodeInfo = Static<typeof NodeInfo>;

export const ServiceSummary = struct(
  'Instance and check counts of a service.',
  {
    Kind: optional(text()),
    Name: text(),
    Datacenter: text(),
    Tags: orNull(listOf(text(), 'Sorted.')),
    Nodes: listOf(text(), 'Sorted; a node is repeated for each of its instances.'),
    ExternalSources: orNull(listOf(text())),
    InstanceCount: int(),
    ChecksPassing: int('The number of passing checks. Node checks count once per node.'),
    ChecksWarning: int(),
    ChecksCritical: int(),
    GatewayConfig: struct('', { Addresses: optional(listOf(text())) }),
    TransparentProxy: bool('Whether any instance is a transparent proxy.'),
    ConnectNative: bool('Whether any instance is mesh-native.'),
    ConnectedWithProxy: bool('Whether a proxy exists for the service.'),
    ConnectedWithGateway: bool('Always false, because gateway configuration entries have no effect.'),
    InstancesWarning: int('The number of instances whose worst service or node check is warning.'),
    InstancesCritical: int(),
    InstanceStates: optional(mapOf(int(), 'The number of instances in each state that occurs.')),
    InstancesInMaintenance: optional(int('Includes those whose state is critical. Omitted if 0.')),
    ProxyFor: optional(text('For a sidecar, its destination service.')),
    FailingCheck: optional(text('Name of one of the worst checks that ran and failed.')),
    FailingOutput: optional(text("The first line of that check's output, at most 200 characters.")),
  },
  { name: 'UiServiceSummary' },
);
export type ServiceSummary = Static<typeof ServiceSummary>;

export const Retirement = struct(
  'A service that was down when its last instance was deregistered on request.',
  {
    Service: text(),
    IsInUse: optional(bool('Whether clients still look it up. Absent if that is unknown.')),
  },
  { name: 'UiRetirement' },
);
export type Retirement = Static<typeof Retirement>;

export const Outage = struct(
  'A service without a healthy instance. It is down from `FromMs` on, and before `Removal.UntilMs`. Times are Unix milliseconds.',
  {
    Service: text(),
    Node: text('The node of one of the instances.'),
    FromMs: optional(int('When its pending instances count as failing. 0 if an instance is critical.')),
    Removal: optional(
      struct('The removal of its last failing instance.', {
        TimeMs: int(),
        UntilMs: int('An hour later.'),
        Output: text('The last failure, as the history has it.'),
      }),
    ),
  },
  { name: 'UiOutage' },
);
export type Outage = Static<typeof Outage>;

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
  'Node, service and check counts by status.',
  { Nodes: listOf(Tally), Services: listOf(Tally), Checks: listOf(Tally) },
  { name: 'UiCatalogOverview' },
);
export type CatalogOverview = Static<typeof CatalogOverview>;
