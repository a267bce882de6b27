/** The operator operations: Raft, autopilot, keyring, snapshots and profiling. */

import { KeyringEntry, KeyringRequest, RaftConfiguration } from '../agent.ts';
import { AutopilotConfiguration, AutopilotHealth, AutopilotSettings } from '../autopilot.ts';
import { anything, bool, int, listOf, mapOf, struct, text, uint64 } from '../schema.ts';
import { get, PLAIN_TEXT, post, put, READ, remove } from './operation.ts';

const ARCHIVE = { bytes: 'application/x-gzip' };

/** Profiling requires `enable_debug`. POST behaves like GET. */
const PROFILES = { otherwise: { 401: 'Profiling is disabled.' } };

export const DEBUG_OPERATIONS = {
  debugGetIndex: get('/debug/pprof/', 'Names of the profiles.', PLAIN_TEXT, [], PROFILES),
  debugPostIndex: post('/debug/pprof/', 'Names of the profiles.', PLAIN_TEXT, [], PROFILES),
  debugGetCmdline: get('/debug/pprof/cmdline', "The agent's command line.", PLAIN_TEXT, [], PROFILES),
  debugPostCmdline: post('/debug/pprof/cmdline', "The agent's command line.", PLAIN_TEXT, [], PROFILES),
  debugGetProfile: get(
    '/debug/pprof/profile',
    "Records a CPU profile in V8's format.",
    anything(),
    ['seconds'],
    PROFILES,
  ),
  debugPostProfile: post(
    '/debug/pprof/profile',
    "Records a CPU profile in V8's format.",
    anything(),
    ['seconds'],
    PROFILES,
  ),
  debugGetSymbol: get('/debug/pprof/symbol', 'Not supported: responds with 404.', PLAIN_TEXT, [], PROFILES),
  debugPostSymbol: post('/debug/pprof/symbol', 'Not supported: responds with 404.', PLAIN_TEXT, [], PROFILES),
  debugGetTrace: get(
    '/debug/pprof/trace',
    'Records an execution trace for chrome://tracing.',
    anything(),
    ['seconds'],
    PROFILES,
  ),
  debugPostTrace: post(
    '/debug/pprof/trace',
    'Records an execution trace for chrome://tracing.',
    anything(),
    ['seconds'],
    PROFILES,
  ),
};

/**
 * A datacenter's service and node counts. Billable instances exclude mesh proxies, gateways and the `consul`
 * service.
 */
export const Usage = struct(
  'Service and node counts.',
  {
    Services: int(),
    ServiceInstances: int(),
    ConnectServiceInstances: mapOf(int(), 'The number of mesh instances per kind.'),
    BillableServiceInstances: int(),
    Nodes: int(),
  },
  { name: 'Usage' },
);

export const OPERATOR_OPERATIONS = {
  operatorUsage: get(
    '/v1/operator/usage',
    'Service and node counts per datacenter.',
    struct('', {
      Usage: mapOf(Usage),
      Index: uint64(),
      LastContact: int(),
      KnownLeader: bool(),
      ConsistencyLevel: text(),
      NotModified: bool(),
      Backend: int(),
      ResultsFilteredByACLs: bool(),
    }),
    READ,
  ),
  operatorRaft: get('/v1/operator/raft/configuration', 'The Raft configuration.', RaftConfiguration, [
    'dc',
    'stale',
  ]),
  operatorRaftRemove: remove(
    '/v1/operator/raft/peer',
    'Removes a server from the Raft configuration.',
    undefined,
    ['dc', 'id', 'address'],
  ),
  operatorTransferLeader: post(
    '/v1/operator/raft/transfer-leader',
    'Transfers leadership to another server.',
    struct('', { Success: bool() }),
    ['dc', 'id'],
  ),
  operatorAutopilot: get(
    '/v1/operator/autopilot/configuration',
    'The autopilot configuration.',
    AutopilotConfiguration,
    READ,
  ),
  operatorAutopilotSet: put(
    '/v1/operator/autopilot/configuration',
    'Updates the autopilot configuration. Returns `false` if the check-and-set fails.',
    bool(),
    ['dc', 'cas'],
    { body: AutopilotSettings },
  ),
  operatorAutopilotHealth: get(
    '/v1/operator/autopilot/health',
    'The health of the servers.',
    AutopilotHealth,
    READ,
    { otherwise: { 429: 'At least one server is unhealthy. The body has the same format as for 200.' } },
  ),
  operatorAutopilotState: get(
    '/v1/operator/autopilot/state',
    'The detailed autopilot state.',
    mapOf(anything()),
    READ,
  ),
  statusLeader: get('/v1/status/leader', 'Address of the leader, empty if there is none.', text(), ['dc']),
  statusPeers: get('/v1/status/peers', 'Addresses of all servers.', listOf(text()), ['dc']),

  operatorKeyringList: get('/v1/operator/keyring', 'Gossip keys of all pools.', listOf(KeyringEntry), [
    'relay-factor',
    'local-only',
  ]),
  operatorKeyringInstall: post(
    '/v1/operator/keyring',
    'Installs a gossip key on all members.',
    undefined,
    ['relay-factor'],
    { body: KeyringRequest },
  ),
  operatorKeyringUse: put(
    '/v1/operator/keyring',
    'Makes an installed gossip key the primary key.',
    undefined,
    ['relay-factor'],
    { body: KeyringRequest },
  ),
  operatorKeyringRemove: remove(
    '/v1/operator/keyring',
    'Removes a gossip key from all members.',
    undefined,
    ['relay-factor'],
    { body: KeyringRequest },
  ),
  snapshotSave: get('/v1/snapshot', 'Saves a snapshot of the cluster state.', ARCHIVE, ['dc', 'stale']),
  snapshotRestore: put(
    '/v1/snapshot',
    'Restores a snapshot, replacing the cluster state.',
    undefined,
    ['dc'],
    {
      body: ARCHIVE,
    },
  ),
  ...DEBUG_OPERATIONS,
};
