/** Wire schemas for agents, gossip members and Raft peers. */

import {
  HealthCheck,
  Locality,
  ServiceAddress,
  ServiceConnect,
  ServicePort,
  ServiceProxy,
  Weights,
} from './catalog.ts';
import { Coordinate } from './coordinate.ts';
import {
  anything,
  bool,
  float,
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

/** The API level that clients parse: `Version` in `/v1/agent/self`, the `build` tag, the `Build` column. */
export const CONSUL_API_VERSION = '1.16.4';
/** A placeholder, because builds do not record their date. */
export const BUILD_DATE = '1970-01-01T00:00:01Z';

export const AgentVersion = struct(
  'Version and build information.',
  { SHA: text(), BuildDate: text('', { format: 'date-time' }), HumanVersion: text(), FIPS: text() },
  { name: 'AgentVersion' },
);

export const Member = struct(
  'A member of the gossip pool.',
  {
    Name: text(),
    Addr: text(),
    Port: int(),
    Tags: mapOf(text()),
    Status: int('0 none, 1 alive, 2 leaving, 3 left, 4 failed.'),
    ProtocolMin: int(),
    ProtocolMax: int(),
    ProtocolCur: int(),
    DelegateMin: int(),
    DelegateMax: int(),
    DelegateCur: int(),
  },
  { name: 'Member' },
);
export type Member = Static<typeof Member>;

/** `ContentHash` is present only in single-service responses, and the mesh fields only if set. */
export const AgentService = struct(
  'A service of this agent.',
  {
    Kind: optional(text()),
    ID: text(),
    Service: text(),
    Tags: listOf(text()),
    Meta: mapOf(text()),
    Port: int(),
    Ports: optional(listOf(ServicePort)),
    Address: text(),
    SocketPath: optional(text()),
    TaggedAddresses: optional(mapOf(ServiceAddress)),
    Weights,
    EnableTagOverride: bool(),
    ContentHash: optional(text()),
    Proxy: optional(ServiceProxy),
    Connect: optional(ServiceConnect),
    Datacenter: text(),
    Locality: optional(Locality),
  },
  { name: 'AgentService' },
);
export type AgentService = Static<typeof AgentService>;

const { Interval: _interval, Timeout: _timeout, ...untimed } = HealthCheck.fields;

/** `GET /v1/agent/health/service/id/:id`; both null when the agent has no such service. */
export const AgentServiceHealth = struct(
  'The health of a service of this agent.',
  {
    AggregatedStatus: text(),
    Service: orNull(AgentService),
    Checks: orNull(listOf(struct('', { ...untimed, Definition: mapOf(anything()) }))),
  },
  { name: 'AgentServiceHealth' },
);
export type AgentServiceHealth = Static<typeof AgentServiceHealth>;

export const AgentSelf = struct(
  "The agent's configuration and state.",
  {
    Config: struct('', {
      Datacenter: text(),
      PrimaryDatacenter: text(),
      NodeName: text(),
      NodeID: text('', { format: 'uuid' }),
      Revision: text(),
      Server: bool(),
      Version: text('The Consul API version.'),
      BuildDate: text(),
    }),
    DebugConfig: mapOf(anything()),
    Coord: orNull(Coordinate),
    Member,
    Stats: mapOf(mapOf(text())),
    Meta: mapOf(text()),
  },
  { name: 'AgentSelf' },
);
export type AgentSelf = Static<typeof AgentSelf>;

export const MetricSummary = struct(
  'A counter or a distribution over ten seconds.',
  {
    Name: text(),
    Count: int(),
    Rate: float(),
    Sum: float(),
    Min: float(),
    Max: float(),
    Mean: float(),
    Stddev: float(),
    Labels: mapOf(text()),
  },
  { name: 'MetricSummary' },
);
export type MetricSummary = Static<typeof MetricSummary>;

export const AgentMetrics = struct(
  'The metrics of the last completed ten-second interval.',
  {
    Timestamp: text(),
    Gauges: listOf(struct('', { Name: text(), Value: float(), Labels: mapOf(text()) })),
    Points: listOf(anything()),
    Counters: listOf(MetricSummary),
    Samples: listOf(MetricSummary),
  },
  { name: 'AgentMetrics' },
);
export type AgentMetrics = Static<typeof AgentMetrics>;

export const RaftServer = struct(
  'A server of the Raft configuration.',
  {
    ID: text(),
    Node: text(),
    Address: text(),
    Leader: bool(),
    ProtocolVersion: text(),
    Voter: bool(),
    LastIndex: optional(int("The server's last log index, as known to the leader.")),
  },
  { name: 'RaftServer' },
);
export type RaftServer = Static<typeof RaftServer>;

export const RaftConfiguration = struct(
  'The Raft configuration.',
  { Servers: listOf(RaftServer), Index: int('', { min: 0 }) },
  { name: 'RaftConfiguration' },
);
export type RaftConfiguration = Static<typeof RaftConfiguration>;

export const KeyringEntry = struct(
  'The gossip keys of a pool, with the number of members that have each key.',
  {
    WAN: bool(),
    Datacenter: text(),
    Segment: text(),
    Messages: optional(mapOf(text())),
    Keys: mapOf(int()),
    PrimaryKeys: mapOf(int()),
    NumNodes: int(),
    Error: optional(text()),
  },
  { name: 'KeyringEntry' },
);
export type KeyringEntry = Static<typeof KeyringEntry>;

/** `POST`, `PUT` and `DELETE /v1/operator/keyring`. */
export const KeyringRequest = struct(
  'A gossip key.',
  {
    Key: required(text('16, 24 or 32 bytes.', { format: 'base64' })),
    Token: text('Ignored. Send the ACL token in a header.'),
    RelayFactor: int('Ignored. Use the `relay-factor` parameter.'),
    LocalOnly: bool('Ignored.'),
  },
  { name: 'KeyringRequest' },
);

/** `PUT /v1/agent/token/…`. */
export const AgentTokenRequest = struct(
  'The secret ID to use. An empty string clears the token.',
  {
    Token: text("The token's secret ID."),
  },
  { name: 'AgentTokenRequest' },
);
