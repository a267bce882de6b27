/** Schemas for autopilot's replicated settings and server health. */

import { INDEXES } from './catalog.ts';
import {
  type Annotations,
  bool,
  duration,
  durationText,
  type Fields,
  float,
  int,
  listOf,
  orNull,
  type Schema,
  type Static,
  struct,
  text,
} from './schema.ts';

const settings = <Time extends Schema>(time: (doc: string, notes?: Annotations) => Time) => ({
  CleanupDeadServers: bool('Removes failed servers.', { default: true }),
  LastContactThreshold: time('The longest time without leader contact before a server is unhealthy.', {
    default: 200e6,
  }),
  MaxTrailingLogs: int('The largest replication lag, in log entries, before a server is unhealthy.', {
    min: 0,
    default: 250,
  }),
  MinQuorum: int('Dead-server cleanup never reduces the cluster below this size, or below three voters.'),
  ServerStabilizationTime: time('How long a new server must be healthy before it becomes a voter.', {
    default: 10e9,
  }),
  RedundancyZoneTag: text('A Consul Enterprise setting for redundancy zones. Stored, but has no effect.'),
  DisableUpgradeMigration: bool(
    'A Consul Enterprise setting for automated upgrades. Stored, but has no effect.',
  ),
  UpgradeVersionTag: text('A Consul Enterprise setting for automated upgrades. Stored, but has no effect.'),
});

/** The stored form, with durations in nanoseconds. */
export const AutopilotSettings = struct(
  'The autopilot configuration. Omitted fields are reset to their defaults.',
  settings(duration),
  { name: 'AutopilotRequest', drops: Object.keys(INDEXES) },
);
export type AutopilotSettings = Readonly<Static<typeof AutopilotSettings>>;

export const AutopilotConfig = struct('The settings as stored.', { ...settings(duration), ...INDEXES });
export type AutopilotConfig = Readonly<Static<typeof AutopilotConfig>>;

export const DEFAULT_AUTOPILOT: AutopilotSettings = {
  CleanupDeadServers: true,
  LastContactThreshold: 200e6,
  MaxTrailingLogs: 250,
  MinQuorum: 0,
  ServerStabilizationTime: 10e9,
  RedundancyZoneTag: '',
  DisableUpgradeMigration: false,
  UpgradeVersionTag: '',
};

/** `GET /v1/operator/autopilot/configuration`. */
export const AutopilotConfiguration = struct(
  'The autopilot configuration.',
  { ...settings(durationText), ...INDEXES },
  { name: 'AutopilotConfiguration' },
);
export type AutopilotConfiguration = Static<typeof AutopilotConfiguration>;

const server = <Contact extends Fields, Stable extends Fields>(contact: Contact, stable: Stable) => ({
  ID: text(),
  Name: text('Empty when gossip does not know the server.'),
  Address: text('`host:port` of its RPC listener.'),
  SerfStatus: text(),
  Version: text(),
  Leader: bool(),
  ...contact,
  LastTerm: int('', { min: 0 }),
  LastIndex: int('', { min: 0 }),
  Healthy: bool(),
  Voter: bool(),
  ...stable,
});

const report = <Servers extends Schema>(Servers: Servers) => ({
  Healthy: bool(),
  FailureTolerance: int('The number of servers that can fail without losing quorum.'),
  Servers,
});

const ServerHealth = struct(
  'The health of one server.',
  server(
    {
      LastContactMs: orNull(float('Null if the server is unreachable.')),
      ReadReplica: bool('The server is never promoted to voter.'),
    },
    { StableSinceMs: float('When `Healthy` last changed, in Unix milliseconds.') },
  ),
);
export type ServerHealth = Static<typeof ServerHealth>;

export const ServerHealthReport = struct('The health of the servers.', report(listOf(ServerHealth)));
export type ServerHealthReport = Static<typeof ServerHealthReport>;

export const AutopilotServer = struct(
  'The health of one server.',
  server(
    { LastContact: text('A Go duration. `-1ns` means unreachable.') },
    { StableSince: text('', { format: 'date-time' }) },
  ),
  { name: 'AutopilotServerHealth' },
);
export type AutopilotServer = Static<typeof AutopilotServer>;

/** `GET /v1/operator/autopilot/health`. */
export const AutopilotHealth = struct('The health of the servers.', report(orNull(listOf(AutopilotServer))), {
  name: 'AutopilotHealth',
});
export type AutopilotHealth = Static<typeof AutopilotHealth>;
