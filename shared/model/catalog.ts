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
const bodyToken = text('The ACL token to use if the request has none.');
const texts = listOf(text());
const textMap = mapOf(text());

export const Locality = struct(
  'The region and zone of a node or service.',
  { Region: optional(text('For example, `eu-west-1`.')), Zone: optional(text('For example, `eu-west-1a`.')) },
  { name: 'Locality' },
);
export type Locality = Static<typeof Locality>;

export const Node = struct(
  'A node of the catalog.',
  {
    ID: text('UUID; empty for external nodes.'),
    Node: text('The node name.'),
    Address: text("The node's IP address or host name."),
    Datacenter: text("The node's datacenter."),
    TaggedAddresses: orNull(mapOf(text(), 'Further addresses of the node, by tags such as `lan` and `wan`.')),
    Meta: orNull(mapOf(text(), 'Key-value metadata of the node.')),
    Locality: optional(Locality),
    ...INDEXES,
  },
  { name: 'Node', alwaysEmpty: ['Partition', 'PeerName'] },
);
export type Node = Static<typeof Node>;

export const ServiceAddress = struct(
  'An address under a tag such as `wan`.',
  {
    Address: required(text('An IP address or host name.')),
    Port: required(int('The port at that address.')),
  },
  { name: 'ServiceAddress' },
);
export type ServiceAddress = Static<typeof ServiceAddress>;

export const Weights = struct(
  'Weights in DNS SRV answers.',
  {
    Passing: required(int('The weight while all checks pass. At least 1.', { fileDefault: 1 })),
    Warning: required(int('The weight while a check is in the warning state.', { fileDefault: 1 })),
  },
  { name: 'Weights' },
);
export type Weights = Static<typeof Weights>;

/** `portsProblem` validates a list of ports. */
export const ServicePort = struct(
  'One of several ports of a service.',
  {
    Name: required(text('The name by which lookups select the port.')),
    Port: required(int('The port number.')),
    Default: bool('Whether this port is used when no port name is requested.'),
  },
  { name: 'ServicePort' },
);
export type ServicePort = Static<typeof ServicePort>;

/** In Consul, these types have their own decoder, which also accepts snake-case names. */
const MESH = { isApart: true, isSnakeToo: true } as const;
const MeshGateway = struct('How a proxy reaches other datacenters.', {
  Mode: optional(text('Empty, `none`, `local` or `remote`.')),
});

export const TransparentProxy = struct(
  'Settings for the proxy mode `transparent`.',
  {
    OutboundListenerPort: optional(int('The port to which outbound traffic is redirected.')),
    DialedDirectly: optional(bool("Whether other proxies may dial the instance's own address.")),
  },
  { ...MESH, ...SINCE_1_16 },
);
export const AccessLogs = struct(
  "A proxy's access logs.",
  {
    Enabled: optional(bool('Whether the proxy writes access logs.')),
    DisableListenerLogs: optional(bool('Omits connections that match no listener filter.')),
    Type: optional(text('`stdout`, `stderr` or `file`.')),
    Path: optional(text('The log file, for the type `file`.')),
    JSONFormat: optional(text('A JSON template for entries.')),
    TextFormat: optional(text('A text template for entries.')),
  },
  { ...MESH, ...SINCE_1_16 },
);

export const ServiceProxy = struct(
  'The settings of a mesh proxy. They are stored and returned, but Proconsul configures no proxies.',
  {
    EnvoyExtensions: optional(
      listOf(
        struct('', {
          Name: text('The extension name.'),
          Required: bool('Whether the proxy must fail if the extension does.'),
          Arguments: orNull(mapOf(anything(), 'Settings specific to the extension.')),
          ConsulVersion: text('A constraint on the Consul version.'),
          EnvoyVersion: text('A constraint on the Envoy version.'),
        }),
        'Extensions of an Envoy proxy.',
      ),
    ),
    DestinationServiceName: optional(text('The service that the proxy represents.')),
    DestinationServiceID: optional(text('The instance that the proxy represents.')),
    LocalServiceAddress: optional(text('The address at which the proxy reaches that instance.')),
    LocalServicePort: optional(int('The port at which the proxy reaches that instance.')),
    LocalServiceSocketPath: optional(text('A unix socket instead of the local address and port.')),
    Mode: text('Empty, `direct` or `transparent`.', SINCE_1_16),
    Config: optional(mapOf(anything(), 'Settings specific to the proxy implementation.')),
    Upstreams: optional(
      listOf(
        struct(
          '',
          {
            DestinationType: text('`service` or `prepared_query`. Agents default to `service`.'),
            DestinationNamespace: optional(text('The namespace of the upstream.')),
            DestinationPartition: optional(text('The admin partition of the upstream.')),
            DestinationPeer: optional(text('The peer that exports the upstream.')),
            DestinationName: text('The name of the service or prepared query.'),
            Datacenter: text('The datacenter of the upstream.'),
            LocalBindAddress: optional(text('The address on which the proxy listens for this upstream.')),
            LocalBindPort: optional(int('The port on which the proxy listens for this upstream.')),
            LocalBindSocketPath: optional(text('A unix socket instead of that address and port.')),
            LocalBindSocketMode: optional(text('The file mode of that socket.')),
            Config: optional(mapOf(anything(), 'Proxy settings for this upstream.')),
            MeshGateway,
          },
          { ...MESH, drops: ['CentrallyConfigured'] },
        ),
        'The services to which the proxy forwards outbound connections.',
      ),
    ),
    MeshGateway,
    Expose: struct('HTTP paths that the proxy serves without mutual TLS.', {
      Checks: optional(bool('Exposes the paths of the HTTP and gRPC checks.')),
      Paths: optional(
        listOf(
          struct(
            '',
            {
              ListenerPort: optional(int('The port on which the proxy serves the path.')),
              Path: optional(text('The HTTP path.')),
              LocalPathPort: optional(int('The port on which the instance serves the path.')),
              Protocol: optional(text('`http` or `http2`.')),
              ParsedFromCheck: optional(bool('Whether the path was derived from a check.')),
            },
            MESH,
          ),
          'The exposed paths.',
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
  'Connect settings.',
  { Native: optional(bool('Whether the service terminates Connect TLS itself.')) },
  { name: 'ServiceConnect', ...MESH, drops: 'all' },
);
export type ServiceConnect = Static<typeof ServiceConnect>;

const service = {
  Kind: optional(text('Empty for an ordinary service; otherwise a mesh role such as `connect-proxy`.')),
  ID: text('Identifies the instance on its node. Defaults to the service name.'),
  Service: required(text('The service name.')),
  Tags: orNull(listOf(text(), 'Labels by which lookups can select instances.')),
  Address: text("If empty, the node's address applies."),
  TaggedAddresses: optional(
    mapOf(ServiceAddress, 'Further addresses of the instance, by tags such as `lan` and `wan`.'),
  ),
  Meta: orNull(mapOf(text(), 'Key-value metadata of the instance.')),
  Port: optional(int('The port. With `Ports`, the default port.')),
  Ports: optional(
    listOf(ServicePort, 'Multiple named ports, as an alternative to `Port`.', { since: '1.22' }),
  ),
  SocketPath: optional(text('A unix socket instead of address and port.')),
  Weights,
  EnableTagOverride: bool(
    'Keeps tags that are changed through the catalog, which the agent would otherwise revert.',
  ),
  Locality: optional(Locality),
  Proxy: ServiceProxy,
  Connect: ServiceConnect,
  PeerName: text('Always empty, because peering is not supported.', SINCE_1_16),
};

export const Service = struct(
  'One service instance.',
  { ...service, ...INDEXES },
  { name: 'Service', alwaysEmpty: ['PeerName'] },
);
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
  { name: 'ServiceNode', alwaysEmpty: ['PeerName'] },
);
export type ServiceNode = Static<typeof ServiceNode>;

export const HealthCheckDefinition = struct(
  'A check definition registered in the catalog, for an external monitor. Agents do not run it.',
  {
    Interval: optional(durationText('The time between probes.')),
    OutputMaxSize: optional(int('Maximum output size in bytes.')),
    Timeout: optional(durationText('The time limit of one probe.')),
    DeregisterCriticalServiceAfter: optional(
      durationText('How long the check may be critical before its service is removed.'),
    ),
    HTTP: optional(text('The URL to request. 2xx is passing, 429 warning, and anything else critical.')),
    TLSServerName: optional(text("The name to expect in the server's certificate.")),
    TLSSkipVerify: optional(bool('Accepts any server certificate.')),
    Header: optional(mapOf(texts, 'The headers of the HTTP request.')),
    Method: optional(text('The HTTP method. Default: GET.')),
    Body: optional(text('The body of the HTTP request.')),
    DisableRedirects: optional(bool('Does not follow HTTP redirects.')),
    PassingStatusCodes: optional(listOf(int(), 'The HTTP status codes that pass, instead of 2xx.')),
    TCP: optional(text('The `host:port` to connect to.')),
    TCPUseTLS: optional(bool('Completes a TLS handshake after connecting.')),
    UDP: optional(text('The `host:port` to send a datagram to.')),
    H2PING: optional(text('The `host:port` to send an HTTP/2 ping to.')),
    OSService: optional(text('Name of a systemd unit.')),
    H2PingUseTLS: optional(bool('Sends the HTTP/2 ping over TLS.')),
    ScriptArgs: optional(listOf(text(), 'The command and its arguments.')),
    DockerContainerID: optional(text('The container in which to run the command.')),
    Shell: optional(text('Has no effect: the command runs without a shell.')),
    GRPC: optional(text('The `host:port` or `host:port/service` of a gRPC health service.')),
    GRPCUseTLS: optional(bool('Calls the gRPC health service over TLS.')),
    AliasNode: optional(text('The node whose health the check mirrors, or on which `AliasService` runs.')),
    AliasService: optional(text('The ID of the instance whose health the check mirrors.')),
    TTL: optional(duration('Nanoseconds.')),
    SessionName: optional(text('For the type `session`: the name of the session that the check follows.')),
  },
  { name: 'HealthCheckDefinition', isApart: true, drops: 'all' },
);
export type HealthCheckDefinition = Static<typeof HealthCheckDefinition>;

const check = {
  Node: text('The node that the check belongs to.'),
  CheckID: text('Identifies the check on its node. Defaults to the name.'),
  Name: text('A name for display.'),
  Status: text('`passing`, `warning` or `critical`. The catalog does not validate it.'),
  Notes: text('Free text for operators.'),
  Output: text('The output of the last result.'),
  ServiceID: text('Empty for a check of the node itself.'),
  ServiceName: text('The name of the service. Set by the servers.'),
  ServiceTags: orNull(listOf(text(), 'The tags of the instance. Set by the servers.')),
  Type: text('The kind of check, such as `http` or `ttl`.'),
  Interval: text('The check interval as a Go duration, or empty.', SINCE_1_16),
  Timeout: text('The time limit of one probe as a Go duration, or empty.', SINCE_1_16),
  ExposedPort: int('The port on which a proxy exposes the check, or 0.', SINCE_1_16),
  Definition: HealthCheckDefinition,
  MaintenanceEnd: optional(
    text("Only in maintenance with an end: that time, in RFC 3339. Proconsul's extension."),
  ),
};

export const HealthCheck = struct(
  'A check and its last result.',
  { ...check, ...INDEXES },
  { name: 'HealthCheck', alwaysEmpty: ['PeerName'] },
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
  {
    Node,
    Service,
    Checks: listOf(HealthCheck),
    HasNoAddress: optional(
      bool(
        "Only for a floating service with neither address nor port, which is not at its node's address. Proconsul's extension.",
      ),
    ),
  },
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
    Name: required(text(check.Name.doc)),
    PeerName: optional(text('Rejected, because peering is not supported.')),
  },
  { name: 'CatalogCheck', drops },
);
export type CatalogCheck = Static<typeof CatalogCheck>;

const registration = {
  Datacenter: text("Default: the agent's datacenter."),
  ID: text("The node's UUID. Optional."),
  Node: required(text(Node.fields.Node.doc)),
  Address: text('Required unless `SkipNodeUpdate` is set.'),
  TaggedAddresses: orNull(mapOf(text(), Node.fields.TaggedAddresses.doc)),
  NodeMeta: orNull(mapOf(text(), Node.fields.Meta.doc)),
  Service: orNull(CatalogService),
  Check: orNull(CatalogCheck),
  Checks: orNull(listOf(CatalogCheck, 'Checks to register, in addition to `Check`.')),
  Locality: optional(Locality),
  SkipNodeUpdate: bool('Leaves the node unchanged if it exists.'),
  PeerName: optional(text('Rejected, because peering is not supported.')),
};

/** `PUT /v1/catalog/register`. */
export const CatalogRegistration = struct(
  'A node, with a service and checks if given.',
  { ...registration, Token: bodyToken },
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
  IsMetaAccepted: optional(bool("The service's agent has accepted its extended Meta keys.")),
  Repeats: optional(
    listOf(
      text(),
      'Set by anti-entropy: the items that were registered before. A final removal of one rejects the request.',
    ),
  ),
});
export type RegisterRequest = Static<typeof RegisterRequest>;

const deregistration = {
  Datacenter: text(registration.Datacenter.doc),
  Node: required(text(Node.fields.Node.doc)),
  ServiceID: text('The instance to remove, with its checks.'),
  CheckID: text('The check to remove.'),
};

/** `PUT /v1/catalog/deregister`. */
export const CatalogDeregistration = struct(
  'Deregisters the service if given, otherwise the check if given, otherwise the node.',
  { ...deregistration, Token: bodyToken },
  { name: 'CatalogDeregistration', drops: ['Address'], alwaysEmpty: ['PeerName'] },
);

export const DeregisterRequest = struct('', {
  ...deregistration,
  KeepFloating: optional(
    bool('Set by anti-entropy and by the leader. Preserves the floating services placed on the node.'),
  ),
  IsRequested: optional(bool('With `KeepFloating`: the removal does not result from a failure.')),
  IsFinal: optional(bool("The node's agent must drop the service or check too.")),
});
export type DeregisterRequest = Static<typeof DeregisterRequest>;

export const InstanceName = struct('', { Node: text(), ServiceID: text(), ServiceName: text() });
export type InstanceName = Static<typeof InstanceName>;

/** The response to a gateway's `?changes`: the difference between two versions of an instance list. */
export interface InstanceChanges<Entry> {
  /** The index of the earlier version; 0 if `Nodes` is the whole list. */
  Since: number;
  /** Identifies the caller's read permissions; '' for none. A difference applies only to a list read with the same ones. */
  Visibility: string;
  /** The instances to remove from the earlier version before adding `Nodes`. */
  Changed: InstanceName[];
  Nodes: Entry[];
}
