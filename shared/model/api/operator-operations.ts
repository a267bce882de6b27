/** The operator operations: Raft, autopilot, keyring, snapshots and profiling. */

import { KeyringEntry, KeyringRequest, RaftConfiguration } from '../agent.ts';
import { AutopilotConfiguration, AutopilotHealth, AutopilotSettings } from '../autopilot.ts';
import { anything, bool, int, listOf, mapOf, struct, text, uint64 } from '../shape.ts';
import { get, post, put, READ, remove, WORDS } from './operation.ts';

const ARCHIVE = { bytes: 'application/x-gzip' };

/** Profiling requires `enable_debug`. POST behaves like GET. */
const PROFILES = { otherwise: { 401: 'Profiles are off.' } };

export const DEBUG_OPERATIONS = {
  debugGetIndex: get('/debug/pprof/', 'Names of the profiles.', WORDS, [], PROFILES),
  debugPostIndex: post('/debug/pprof/', 'Names of the profiles.', WORDS, [], PROFILES),
  debugGetCmdline: get('/debug/pprof/cmdline', 'How the agent was started.', WORDS, [], PROFILES),
  debugPostCmdline: post('/debug/pprof/cmdline', 'How the agent was started.', WORDS, [], PROFILES),
  debugGetProfile: get(
    '/debug/pprof/profile',
    'A CPU profile of the next seconds, as V8 writes it.',
    anything(),
    ['seconds'],
    PROFILES,
  ),
  debugPostProfile: post(
    '/debug/pprof/profile',
    'A CPU profile of the next seconds, as V8 writes it.',
    anything(),
    ['seconds'],
    PROFILES,
  ),
  debugGetSymbol: get('/debug/pprof/symbol', 'Not there: it answers 404.', WORDS, [], PROFILES),
  debugPostSymbol: post('/debug/pprof/symbol', 'Not there: it answers 404.', WORDS, [], PROFILES),
  debugGetTrace: get(
    '/debug/pprof/trace',
    'What the program does in the next seconds, for chrome://tracing.',
    anything(),
    ['seconds'],
    PROFILES,
  ),
  debugPostTrace: post(
    '/debug/pprof/trace',
    'What the program does in the next seconds, for chrome://tracing.',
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
  'Services and nodes in numbers.',
  {
    Services: int(),
    ServiceInstances: int(),
    ConnectServiceInstances: mapOf(int(), 'Instances that serve the mesh, by kind.'),
    BillableServiceInstances: int(),
    Nodes: int(),
  },
  { name: 'Usage' },
);

export const OPERATOR_OPERATIONS = {
  operatorUsage: get(
    '/v1/operator/usage',
    'Services and nodes in numbers, by datacenter.',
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
  operatorRaftRemove: remove('/v1/operator/raft/peer', 'Takes a server out.', undefined, [
    'dc',
    'id',
    'address',
  ]),
  operatorTransferLeader: post(
    '/v1/operator/raft/transfer-leader',
    'Makes another server the leader.',
    struct('', { Success: bool() }),
    ['dc', 'id'],
  ),
  operatorAutopilot: get(
    '/v1/operator/autopilot/configuration',
    'How servers are looked after.',
    AutopilotConfiguration,
    READ,
  ),
  operatorAutopilotSet: put(
    '/v1/operator/autopilot/configuration',
    'Changes how servers are looked after; `false` if a condition did not hold.',
    bool(),
    ['dc', 'cas'],
    { body: AutopilotSettings },
  ),
  operatorAutopilotHealth: get(
    '/v1/operator/autopilot/health',
    'How the servers are.',
    AutopilotHealth,
    READ,
    { otherwise: { 429: 'Not all are well; the body is the same.' } },
  ),
  operatorAutopilotState: get(
    '/v1/operator/autopilot/state',
    'How the servers are, in detail.',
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
    'Gives a key to all members.',
    undefined,
    ['relay-factor'],
    { body: KeyringRequest },
  ),
  operatorKeyringUse: put(
    '/v1/operator/keyring',
    'Makes an installed key the primary one.',
    undefined,
    ['relay-factor'],
    { body: KeyringRequest },
  ),
  operatorKeyringRemove: remove(
    '/v1/operator/keyring',
    'Takes a key from all members.',
    undefined,
    ['relay-factor'],
    { body: KeyringRequest },
  ),
  snapshotSave: get('/v1/snapshot', 'The whole state as an archive.', ARCHIVE, ['dc', 'stale']),
  snapshotRestore: put('/v1/snapshot', 'Replaces the whole state by that of an archive.', undefined, ['dc'], {
    body: ARCHIVE,
  }),
  ...DEBUG_OPERATIONS,
};
