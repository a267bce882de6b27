/** The operator operations: Raft, autopilot, keyring, snapshots and profiling. */

import { KeyringEntry, KeyringRequest, RaftConfiguration } from '../agent.ts';
import { AutopilotConfiguration, AutopilotHealth, AutopilotSettings } from '../autopilot.ts';
import { ClusterLoad, LOAD_PATH } from '../load.ts';
import { anything, bool, int, listOf, mapOf, struct, text, uint64 } from '../schema.ts';
import { extension, get, PLAIN_TEXT, post, put, READ, remove } from './operation.ts';

const ARCHIVE = { bytes: 'application/x-gzip' };

/** Profiling requires `enable_debug`. POST behaves like GET. */
const PROFILES = { otherwise: { 401: 'Profiling is disabled.' } };

export const DEBUG_OPERATIONS = {
  debugGetIndex: get('/debug/pprof/', 'no-store', 'Names of the profiles.', PLAIN_TEXT, [], PROFILES),
  debugPostIndex: post('/debug/pprof/', 'no-key', 'Names of the profiles.', PLAIN_TEXT, [], PROFILES),
  debugGetCmdline: get(
    '/debug/pprof/cmdline',
    'no-store',
    "The agent's command line.",
    PLAIN_TEXT,
    [],
    PROFILES,
  ),
  debugPostCmdline: post(
    '/debug/pprof/cmdline',
    'no-key',
    "The agent's command line.",
    PLAIN_TEXT,
    [],
    PROFILES,
  ),
  debugGetProfile: get(
    '/debug/pprof/profile',
    'no-store',
    "Records a CPU profile in V8's format.",
    anything(),
    ['seconds'],
    PROFILES,
  ),
  debugPostProfile: post(
    '/debug/pprof/profile',
    'no-key',
    "Records a CPU profile in V8's format.",
    anything(),
    ['seconds'],
    PROFILES,
  ),
  debugGetSymbol: get(
    '/debug/pprof/symbol',
    'no-store',
    'Not supported: responds with 404.',
    PLAIN_TEXT,
    [],
    PROFILES,
  ),
  debugPostSymbol: post(
    '/debug/pprof/symbol',
    'no-key',
    'Not supported: responds with 404.',
    PLAIN_TEXT,
    [],
    PROFILES,
  ),
  debugGetTrace: get(
    '/debug/pprof/trace',
    'no-store',
    'Records an execution trace for chrome://tracing.',
    anything(),
    ['seconds'],
    PROFILES,
  ),
  debugPostTrace: post(
    '/debug/pprof/trace',
    'no-key',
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
  operatorLoad: extension(
    get(LOAD_PATH, 'no-store', 'The busiest callers and the largest key prefixes.', ClusterLoad, ['dc']),
  ),
  operatorUsage: get(
    '/v1/operator/usage',
    'storable',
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
  operatorRaft: get(
    '/v1/operator/raft/configuration',
    'storable',
    'The Raft configuration.',
    RaftConfiguration,
    ['dc', 'stale'],
  ),
  operatorRaftRemove: remove(
    '/v1/operator/raft/peer',
    'no-key',
    'Removes a server from the Raft configuration.',
    undefined,
    ['dc', 'id', 'address'],
  ),
  operatorTransferLeader: post(
    '/v1/operator/raft/transfer-leader',
    'no-key',
    'Transfers leadership to another server.',
    struct('', { Success: bool() }),
    ['dc', 'id'],
  ),
  operatorAutopilot: get(
    '/v1/operator/autopilot/configuration',
    'storable',
    'The autopilot configuration.',
    AutopilotConfiguration,
    READ,
  ),
  operatorAutopilotSet: put(
    '/v1/operator/autopilot/configuration',
    'key',
    'Updates the autopilot configuration. Returns `false` if the check-and-set fails.',
    bool(),
    ['dc', 'cas'],
    { body: AutopilotSettings },
  ),
  operatorAutopilotHealth: get(
    '/v1/operator/autopilot/health',
    'storable',
    'The health of the servers.',
    AutopilotHealth,
    READ,
    { otherwise: { 429: 'At least one server is unhealthy. The body has the same format as for 200.' } },
  ),
  operatorAutopilotState: get(
    '/v1/operator/autopilot/state',
    'storable',
    'The detailed autopilot state.',
    mapOf(anything()),
    READ,
  ),
  statusLeader: get(
    '/v1/status/leader',
    'storable',
    'Address of the leader, empty if there is none.',
    text(),
    ['dc'],
  ),
  statusPeers: get('/v1/status/peers', 'storable', 'Addresses of all servers.', listOf(text()), ['dc']),

  operatorKeyringList: get(
    '/v1/operator/keyring',
    'no-store',
    'Gossip keys of all pools.',
    listOf(KeyringEntry),
    ['relay-factor', 'local-only'],
  ),
  operatorKeyringInstall: post(
    '/v1/operator/keyring',
    'no-key',
    'Installs a gossip key on all members.',
    undefined,
    ['relay-factor'],
    { body: KeyringRequest },
  ),
  operatorKeyringUse: put(
    '/v1/operator/keyring',
    'no-key',
    'Makes an installed gossip key the primary key.',
    undefined,
    ['relay-factor'],
    { body: KeyringRequest },
  ),
  operatorKeyringRemove: remove(
    '/v1/operator/keyring',
    'no-key',
    'Removes a gossip key from all members.',
    undefined,
    ['relay-factor'],
    { body: KeyringRequest },
  ),
  snapshotSave: get('/v1/snapshot', 'no-store', 'Saves a snapshot of the cluster state.', ARCHIVE, [
    'dc',
    'stale',
  ]),
  snapshotRestore: put(
    '/v1/snapshot',
    'no-key',
    'Restores a snapshot, replacing the cluster state.',
    undefined,
    ['dc'],
    {
      body: ARCHIVE,
    },
  ),
  // A path of its own, because agents before 0.8.0 would ignore a parameter.
  snapshotRestoreExact: extension(
    put(
      '/v1/snapshot/exact',
      'no-key',
      'Restores a snapshot, and keeps none of the present floating services.',
      undefined,
      ['dc'],
      { body: ARCHIVE },
    ),
  ),
  ...DEBUG_OPERATIONS,
};
