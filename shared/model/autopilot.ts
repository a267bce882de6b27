/** Schemas for autopilot's replicated settings and server health. */

import { INDEXES } from './catalog.ts';
import {
  bool,
  duration,
  durationText,
  type Fields,
  float,
  int,
  listOf,
  type Notes,
  orNull,
  type Shape,
  type Static,
  struct,
  text,
} from './shape.ts';

const settings = <Time extends Shape>(time: (doc: string, notes?: Notes) => Time) => ({
  CleanupDeadServers: bool('Removes failed servers.', { default: true }),
  LastContactThreshold: time('A server that the leader has not heard for longer is unhealthy.', {
    default: 200e6,
  }),
  MaxTrailingLogs: int('So is one that is more entries behind.', { min: 0, default: 250 }),
  MinQuorum: int('Never leaves fewer servers than this.'),
  ServerStabilizationTime: time('A new server has no vote until it was healthy for so long.', {
    default: 10e9,
  }),
  RedundancyZoneTag: text(),
  DisableUpgradeMigration: bool(),
  UpgradeVersionTag: text(),
});

/** The stored form, with durations in nanoseconds. */
export const AutopilotSettings = struct(
  'How servers are looked after; what is left out is set to its default.',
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
  'How servers are looked after.',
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

const report = <Servers extends Shape>(Servers: Servers) => ({
  Healthy: bool(),
  FailureTolerance: int('Servers that may still fail without loss of the quorum.'),
  Servers,
});

const ServerHealth = struct(
  'How one server is.',
  server(
    {
      LastContactMs: orNull(float('null: not reachable.')),
      ReadReplica: bool('It is not to get a vote.'),
    },
    { StableSinceMs: float('Since when `Healthy` has this value, wall-clock milliseconds.') },
  ),
);
export type ServerHealth = Static<typeof ServerHealth>;

export const ServerHealthReport = struct('How the servers are.', report(listOf(ServerHealth)));
export type ServerHealthReport = Static<typeof ServerHealthReport>;

export const AutopilotServer = struct(
  'How one server is.',
  server(
    { LastContact: text('Go text; `-1ns`: not reachable.') },
    { StableSince: text('', { format: 'date-time' }) },
  ),
  { name: 'AutopilotServerHealth' },
);
export type AutopilotServer = Static<typeof AutopilotServer>;

/** `GET /v1/operator/autopilot/health`. */
export const AutopilotHealth = struct('How the servers are.', report(orNull(listOf(AutopilotServer))), {
  name: 'AutopilotHealth',
});
export type AutopilotHealth = Static<typeof AutopilotHealth>;
