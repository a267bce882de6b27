/**
 * Wire schemas for nodes, services and checks. Field names, order and nullability match Consul. Build objects
 * with keys in the declared order, because `JSON.stringify` preserves it.
 */

import {
  anything,
  bool,
  duration,
  durationText,
  int,
  listOf,
  mapOf,
  optional,
  orNull,
  required,
  type Static,
  struct,
  text,
} from './schema.ts';

export type CheckStatus = 'passing' | 'warning' | 'critical';

/** The Raft indexes of every stored object. They are accepted and ignored in request bodies. */
export const INDEXES = {
  CreateIndex: int('Raft index at which the object was created.', { min: 0 }),
  ModifyIndex: int('Raft index of the last modification.', { min: 0 }),
};
/** The indexes of an object that has not been stored. */
export const NO_INDEXES = { CreateIndex: 0, ModifyIndex: 0 };
const drops = Object.keys(INDEXES);

export const SINCE_1_16 = { since: '1.16' };
const texts = listOf(text());
const textMap = mapOf(text());

export const Locality = struct(
  'The region and zone of a node or service.',
  { Region: optional(text()), Zone: optional(text()) },
  { name: 'Locality' },
);
export type Locality = Static<typeof Locality>;

export const Node = struct(
  'A node of the catalog.',
  {
    ID: text('UUID; empty for external nodes.'),
    Node: text(),
    Address: text(),
    Datacenter: text(),
    TaggedAddresses: orNull(textMap),
    Meta: orNull(textMap),
    Locality: optional(Locality),
    ...INDEXES,
  },
  { name: 'Node' },
);
export type Node = Static<typeof Node>;

export const ServiceAddress = struct(
  'An address under a tag such as `wan`.',
  { Address: required(text()), Port: required(int()) },
  { name: 'ServiceAddress' },
);
export type ServiceAddress = Static<typeof ServiceAddress>;

export const Weights = struct(
  'Weights in DNS SRV answers.',
  { Passing: required(int('', { fileDefault: 1 })), Warning: required(int('', { fileDefault: 1 })) },
  { name: 'Weights' },
);
export type Weights = Static<typeof Weights>;

/** `portsProblem` validates a list of ports. */
export const ServicePort = struct(
  'One of several ports of a service.',
  {
    Name: required(text()),
    Port: required(int()),
    Default: bool('Whether this port is used when no port name is requested.'),
  },
  { name: 'ServicePort' },
);
export type ServicePort = Static<typeof ServicePort>;

/** In Consul, these types have their own decoder, which also accepts snake-case names. */
const MESH = { isApart: true, isSnakeToo: true } as const;
const MeshGateway = struct('', { Mode: optional(text()) });

export const TransparentProxy = struct(
  '',
  { OutboundListenerPort: optional(int()), DialedDirectly: optional(bool()) },
  { ...MESH, ...SINCE_1_16 },
);
export const AccessLogs = struct(
  '',
  {
    Enabled: optional(bool()),
    DisableListenerLogs: optional(bool()),
    Type: optional(text()),
    Path: optional(text()),
    JSONFormat: optional(text()),
    TextFormat: optional(text()),
  },
  { ...MESH, ...SINCE_1_16 },
);

export const ServiceProxy = struct(
  'Mesh settings. `Native` marks a service that terminates Connect TLS itself.',
  {
    EnvoyExtensions: optional(
      listOf(
        struct('', {
          Name: text(),
          Required: bool(),
          Arguments: orNull(mapOf(anything())),
          ConsulVersion: text(),
          EnvoyVersion: text(),
        }),
      ),
    ),
    DestinationServiceName: optional(text()),
    DestinationServiceID: optional(text()),
    LocalServiceAddress: optional(text()),
    LocalServicePort: optional(int()),
    LocalServiceSocketPath: optional(text()),
    Mode: text('Empty, `direct` or `transparent`.', SINCE_1_16),
    Config: optional(mapOf(anything())),
    Upstreams: optional(
      listOf(
        struct(
          '',
          {
            DestinationType: text('`service` or `prepared_query`. Agents default to `service`.'),
            DestinationNamespace: optional(text()),
            DestinationPartition: optional(text()),
            DestinationPeer: optional(text()),
            DestinationName: text(),
            Datacenter: text(),
            LocalBindAddress: optional(text()),
            LocalBindPort: optional(int()),
            LocalBindSocketPath: optional(text()),
            LocalBindSocketMode: optional(text()),
            Config: optional(mapOf(anything())),
            MeshGateway,
          },
          MESH,
        ),
      ),
    ),
    MeshGateway,
    Expose: struct('', {
      Checks: optional(bool()),
      Paths: optional(
        listOf(
          struct(
            '',
            {
              ListenerPort: optional(int()),
              Path: optional(text()),
              LocalPathPort: optional(int()),
              Protocol: optional(text()),
              ParsedFromCheck: optional(bool()),
            },
            MESH,
          ),
        ),
      ),
    }),
    TransparentProxy: optional(TransparentProxy),
    AccessLogs: optional(AccessLogs),
  },
  { name: 'ServiceProxy', ...MESH },
);
export type ServiceProxy = Static<typeof ServiceProxy>;
export const EMPTY_PROXY: ServiceProxy = { Mode: '', MeshGateway: {}, Expose: {} };

export const ServiceConnect = struct(
  'Mesh settings. They are stored and returned but have no effect.',
  { Native: optional(bool()) },
  { name: 'ServiceConnect', ...MESH, drops: 'all' },
);
export type ServiceConnect = Static<typeof ServiceConnect>;

const service = {
  Kind: optional(text()),
  ID: text(),
  Service: required(text('The service name.')),
  Tags: orNull(texts),
  Address: text("If empty, the node's address applies."),
  TaggedAddresses: optional(mapOf(ServiceAddress)),
  Meta: orNull(textMap),
  Port: optional(int('The port. With `Ports`, the default port.')),
  Ports: optional(
    listOf(ServicePort, 'Multiple named ports, as an alternative to `Port`.', { since: '1.22' }),
  ),
  SocketPath: optional(text('A unix socket instead of address and port.')),
  Weights,
  EnableTagOverride: bool(),
  Locality: optional(Locality),
  Proxy: ServiceProxy,
  Connect: ServiceConnect,
  PeerName: text('Always empty, because peering is not supported.', SINCE_1_16),
};

export const Service = struct('One service instance.', { ...service, ...INDEXES }, { name: 'Service' });
export type Service = Static<typeof Service>;

/** A service with default values, used as a base for others. */
export const BLANK_SERVICE: Omit<Service, keyof typeof INDEXES> = {
  ID: '',
  Service: '',
  Tags: null,
  Address: '',
  Meta: null,
  Weights: { Passing: 1, Warning: 1 },
  EnableTagOverride: false,
  Proxy: EMPTY_PROXY,
  Connect: {},
  PeerName: '',
};

export const ServiceNode = struct(
  'One service instance flattened with its node.',
  {
    ID: text(),
    Node: text(),
    Address: text(),
    Datacenter: text(),
    TaggedAddresses: orNull(textMap),
    NodeMeta: orNull(textMap),
    ServiceKind: text(),
    ServiceID: text(),
    ServiceName: text(),
    ServiceTags: texts,
    ServiceAddress: text(),
    ServiceTaggedAddresses: optional(mapOf(ServiceAddress)),
    ServiceWeights: Weights,
    ServiceMeta: textMap,
    ServicePort: int(),
    ServicePorts: optional(listOf(ServicePort)),
    ServiceSocketPath: text(),
    ServiceEnableTagOverride: bool(),
    ServiceProxy,
    ServiceConnect,
    ServiceLocality: orNull(Locality),
    ...INDEXES,
  },
  { name: 'ServiceNode' },
);
export type ServiceNode = Static<typeof ServiceNode>;

export const HealthCheckDefinition = struct(
  'The check definition, if it was registered in the catalog.',
  {
    Interval: optional(durationText()),
    OutputMaxSize: optional(int()),
    Timeout: optional(durationText()),
    DeregisterCriticalServiceAfter: optional(durationText()),
    HTTP: optional(text()),
    TLSServerName: optional(text()),
    TLSSkipVerify: optional(bool()),
    Header: optional(mapOf(texts)),
    Method: optional(text()),
    Body: optional(text()),
    DisableRedirects: optional(bool()),
    TCP: optional(text()),
    TCPUseTLS: optional(bool()),
    UDP: optional(text()),
    H2PING: optional(text()),
    OSService: optional(text()),
    H2PingUseTLS: optional(bool()),
    ScriptArgs: optional(texts),
    DockerContainerID: optional(text()),
    Shell: optional(text()),
    GRPC: optional(text()),
    GRPCUseTLS: optional(bool()),
    AliasNode: optional(text()),
    AliasService: optional(text()),
    TTL: optional(duration('Nanoseconds.')),
    SessionName: optional(
      text('For the type `session`: the name of the session that the check follows.', { level: 4 }),
    ),
  },
  { name: 'HealthCheckDefinition', isApart: true, drops: 'all' },
);
export type HealthCheckDefinition = Static<typeof HealthCheckDefinition>;

const check = {
  Node: text(),
  CheckID: text(),
  Name: text(),
  Status: text('`passing`, `warning` or `critical`. The catalog does not validate it.'),
  Notes: text(),
  Output: text(),
  ServiceID: text('Empty for a check of the node itself.'),
  ServiceName: text(),
  ServiceTags: orNull(texts),
  Type: text(),
  Interval: text('The check interval as a Go duration, or empty.', SINCE_1_16),
  Timeout: text('', SINCE_1_16),
  ExposedPort: int('', SINCE_1_16),
  Definition: HealthCheckDefinition,
};

export const HealthCheck = struct(
  'A check and its last result.',
  { ...check, ...INDEXES },
  { name: 'HealthCheck' },
);
export type HealthCheck = Static<typeof HealthCheck>;

/** An empty check definition as the Go client serializes it. */
export const UNSET_DEFINITION = {
  Interval: '0s',
  Timeout: '0s',
  DeregisterCriticalServiceAfter: '0s',
  HTTP: '',
  Header: null,
  Method: '',
  Body: '',
  TLSServerName: '',
  TLSSkipVerify: false,
  TCP: '',
  TCPUseTLS: false,
  UDP: '',
  GRPC: '',
  OSService: '',
  GRPCUseTLS: false,
};

/** A check with default values, used as a base for others. */
export const BLANK_CHECK: Omit<HealthCheck, keyof typeof INDEXES> = {
  Node: '',
  CheckID: '',
  Name: '',
  Status: 'critical',
  Notes: '',
  Output: '',
  ServiceID: '',
  ServiceName: '',
  ServiceTags: [],
  Type: '',
  Interval: '',
  Timeout: '',
  ExposedPort: 0,
  Definition: {},
};

export const HealthEntry = struct(
  'An instance with its node and the checks of both.',
  { Node, Service, Checks: listOf(HealthCheck) },
  { name: 'HealthEntry' },
);
export type HealthEntry = Static<typeof HealthEntry>;

export const NodeWithServices = struct(
  'A node and its services by ID.',
  { Node, Services: mapOf(Service) },
  { name: 'NodeWithServices' },
);
export type NodeWithServices = Static<typeof NodeWithServices>;

export const NodeWithServiceList = struct(
  'A node and its services; both null when it is unknown.',
  { Node: orNull(Node), Services: orNull(listOf(Service)) },
  { name: 'NodeWithServiceList' },
);
export type NodeWithServiceList = Static<typeof NodeWithServiceList>;

/** A service in a write request, without indexes. */
export const CatalogService = struct('A service for the catalog.', service, {
  name: 'CatalogService',
  drops,
});
export type CatalogService = Static<typeof CatalogService>;

export const CatalogCheck = struct(
  'A check for the catalog.',
  {
    ...check,
    Name: required(text()),
    PeerName: optional(text('Rejected, because peering is not supported.')),
  },
  { name: 'CatalogCheck', drops },
);
export type CatalogCheck = Static<typeof CatalogCheck>;

const registration = {
  Datacenter: text(),
  ID: text(),
  Node: required(text()),
  Address: text('Required unless `SkipNodeUpdate` is set.'),
  TaggedAddresses: orNull(textMap),
  NodeMeta: orNull(textMap),
  Service: orNull(CatalogService),
  Check: orNull(CatalogCheck),
  Checks: orNull(listOf(CatalogCheck)),
  Locality: optional(Locality),
  SkipNodeUpdate: bool(),
  PeerName: optional(text('Rejected, because peering is not supported.')),
};

/** `PUT /v1/catalog/register`. */
export const CatalogRegistration = struct(
  'A node, with a service and checks if given.',
  { ...registration, Token: text() },
  { name: 'CatalogRegistration', drops },
);

/** A fencing token: the placement of a floating service as known to its assigned agent. */
export const FloatingFence = struct('', { ServiceID: text(), Generation: int() });
export type FloatingFence = Static<typeof FloatingFence>;

/**
 * The register RPC's arguments. An agent that runs a floating service includes its fence, and servers reject
 * the request if the placement has changed.
 */
export const RegisterRequest = struct('', {
  ...registration,
  Floating: optional(FloatingFence),
  UnlessFloating: optional(
    bool('Set by the leader. Rejects the request if floating services are placed on the node.'),
  ),
});
export type RegisterRequest = Static<typeof RegisterRequest>;

const deregistration = { Datacenter: text(), Node: required(text()), ServiceID: text(), CheckID: text() };

/** `PUT /v1/catalog/deregister`. */
export const CatalogDeregistration = struct(
  'Deregisters the service if given, otherwise the check if given, otherwise the node.',
  { ...deregistration, Token: text() },
  { name: 'CatalogDeregistration', drops: ['Address'] },
);

export const DeregisterRequest = struct('', {
  ...deregistration,
  KeepFloating: optional(
    bool('Set by anti-entropy and by the leader. Preserves the floating services placed on the node.'),
  ),
});
export type DeregisterRequest = Static<typeof DeregisterRequest>;
