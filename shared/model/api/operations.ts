/** The table of all HTTP API operations. It drives both the agent's routing and the OpenAPI document. */

import { UPGRADE_PATH, UPGRADE_PROTOCOL } from '../../wire/http.ts';
import { CLOCKS_PATH, ClockList } from '../clocks.ts';
import { Holders, HostBoundService, LinkFinding } from '../floating.ts';
import { GATEWAY_STATUS_PATH, GatewayStatus } from '../gateway-status.ts';
import { ID_CONFLICTS_PATH, IdConflict } from '../id-conflicts.ts';
import { InstanceDefinition } from '../instance-definition.ts';
import { CONDITIONS_PATH, GatewayCondition, MEMBER_REPORT_PATH, MemberReport } from '../member-report.ts';
import { LedgerEntry, MIGRATION_PATH, Migration, MigrationOutcome, MigrationUpdate } from '../migration.ts';
import { BATCH_PATH, BatchResult } from '../read-batch.ts';
import { anything, bool, listOf, mapOf, optional, struct, text } from '../schema.ts';
import { Lock, NodeInfo, Outage, Retirement, ServiceSummary } from '../ui.ts';
import { UnknownHealth } from '../unknown-health.ts';
import { ACL_OPERATIONS } from './acl-operations.ts';
import { AGENT_OPERATIONS } from './agent-operations.ts';
import { MESH_OPERATIONS } from './mesh-operations.ts';
import { CONSISTENCY, extension, FOLLOWABLE, get, MISSING, put, READ } from './operation.ts';
import { OPERATOR_OPERATIONS } from './operator-operations.ts';
import { SERVER_OPERATIONS } from './server-operations.ts';

export const INTERNAL_OPERATIONS = {
  internalNodeInfos: get(
    '/v1/internal/ui/nodes',
    'storable',
    'All nodes with their services and checks.',
    listOf(NodeInfo),
    [...READ, 'filter'],
    FOLLOWABLE,
  ),
  internalNodeInfo: get(
    '/v1/internal/ui/node/{node}',
    'storable',
    'One node with its services and checks.',
    NodeInfo,
    READ,
    {
      otherwise: MISSING,
    },
  ),
  internalUiServices: get(
    '/v1/internal/ui/services',
    'storable',
    'Instance and check counts per service.',
    listOf(ServiceSummary),
    [...READ, 'filter'],
  ),
  internalUiGatewayServices: get(
    '/v1/internal/ui/gateway-services-nodes/{gateway}',
    'storable',
    'Instance and check counts for the services behind a mesh gateway.',
    listOf(ServiceSummary),
    READ,
  ),
  internalUiOutages: extension(
    get('/v1/internal/ui/outages', 'storable', 'The services that are down.', listOf(Outage), READ),
  ),
  internalUiRetirements: extension(
    get(
      '/v1/internal/ui/retirements',
      'no-store',
      'The services that were retired in the last 70 minutes.',
      listOf(Retirement),
      ['dc'],
    ),
  ),
  internalUiUnknownHealth: extension(
    get(
      '/v1/internal/ui/unknown-health',
      'storable',
      'The instances whose status is not current.',
      listOf(UnknownHealth),
      READ,
    ),
  ),
  internalUiLocks: extension(
    get('/v1/internal/ui/locks', 'storable', 'The locked keys and their sessions.', listOf(Lock), READ),
  ),
  internalPool: extension(
    get(
      '/v1/internal/proconsul/pool',
      'storable',
      "The cluster's agents, for upstream discovery by gateways.",
      listOf(
        struct('', {
          node: text(),
          id: text(),
          role: text(),
          status: text(),
          isSuspect: bool('The agent is not responding but has not been declared failed.'),
          isSyncRefused: optional(bool("The servers refuse the agent's catalog updates.")),
          isSyncStalled: optional(bool("The agent's catalog updates reach no server.")),
          hasLostLogLines: optional(bool('The agent has lost log lines in the last five minutes.')),
          rejectedToken: optional(
            text('`agent`, `default` or `dns`, if that token of the agent does not work.'),
          ),
          isDraining: optional(bool('The agent takes no floating services.')),
          address: optional(text('The IP address that the agent advertises.')),
          runsScripts: optional(bool('The agent has `enable_script_checks`.')),
          allowsMetaKeys: optional(bool('The agent has `extended_meta_keys`.')),
          cluster: optional(text("The ID of the agent's cluster.")),
          orphans: optional(
            text('A Bloom filter of the names of the floating services that it keeps from a lost cluster.'),
          ),
          version: text(),
          httpAddress: text(),
          httpsAddress: text(),
          isLeader: bool(),
          isSelf: bool('The agent that sent this response.'),
        }),
      ),
    ),
  ),
  internalHostBound: extension(
    get(
      '/v1/internal/proconsul/host-bound',
      'storable',
      'Lists floating services that have a localhost check, or a port but no address.',
      listOf(HostBoundService),
      READ,
    ),
  ),
  internalBrokenLinks: extension(
    get(
      '/v1/internal/proconsul/broken-links',
      'storable',
      "Lists agents whose check results disagree with the others', or that a gateway cannot reach.",
      listOf(LinkFinding),
      READ,
    ),
  ),
  internalIdConflicts: extension(
    get(
      ID_CONFLICTS_PATH,
      'no-store',
      'Lists the IDs for which requests keep being refused, or that hosts keep taking from each other.',
      listOf(IdConflict),
      ['dc'],
    ),
    11,
  ),
  internalClocks: extension(
    get(
      CLOCKS_PATH,
      'no-store',
      'Lists the clocks of the agents and gateways that have reported recently.',
      ClockList,
      ['dc'],
    ),
  ),
  internalMemberReport: extension(
    put(
      MEMBER_REPORT_PATH,
      'no-key',
      "Reports a gateway's presence, clock, conditions and counts to the leader.",
      undefined,
      [],
      { body: MemberReport },
    ),
  ),
  internalConditions: extension(
    get(
      CONDITIONS_PATH,
      'no-store',
      'Lists the current conditions of each gateway.',
      listOf(GatewayCondition),
      ['dc'],
    ),
  ),
  internalGatewayStatus: extension(
    put(
      GATEWAY_STATUS_PATH,
      'no-key',
      'Tells the leader that a gateway is running, or was shut down.',
      undefined,
      [],
      { body: GatewayStatus },
    ),
  ),
  internalMigration: extension(
    get(MIGRATION_PATH, 'no-store', 'The state of a migration from Consul.', Migration, READ),
  ),
  internalMigrationLedger: extension(
    get(
      `${MIGRATION_PATH}/ledger`,
      'no-store',
      'Lists the objects that `import` has copied.',
      listOf(LedgerEntry),
      READ,
    ),
  ),
  internalMigrationUpdate: extension(
    put(
      MIGRATION_PATH,
      'key',
      'Changes the state of a migration, for `import` and `move`.',
      MigrationOutcome,
      ['dc'],
      { body: MigrationUpdate },
    ),
  ),
  internalDefinitions: extension(
    get(
      '/v1/internal/proconsul/definitions',
      'no-store',
      'All instances, with the complete definitions of floating services.',
      listOf(InstanceDefinition),
      [...READ, 'service-id', 'service-name', 'mistaken'],
    ),
  ),
  internalServiceHolders: extension(
    get(
      '/v1/internal/proconsul/holders/service/{serviceId}',
      'storable',
      'The nodes that have a service with this ID.',
      Holders,
      READ,
    ),
  ),
  internalCheckHolders: extension(
    get(
      '/v1/internal/proconsul/holders/check/{check}',
      'storable',
      'The nodes that have a check with this ID.',
      Holders,
      READ,
    ),
  ),
  internalBatch: extension(
    get(
      BATCH_PATH,
      'no-store',
      'Reads several key prefixes or services in one request.',
      listOf(BatchResult),
      [
        'batch-path',
        'batch-index',
        'wait',
        ...CONSISTENCY,
        'filter',
        'node-meta',
        'passing',
        'peer',
        'recurse',
        'tag',
      ],
    ),
  ),
  internalMux: extension(
    get(
      UPGRADE_PATH,
      'no-store',
      "Upgrades a gateway's connection to the multiplexed protocol.",
      undefined,
      [],
      {
        otherwise: {
          101: 'The connection switches to the multiplexed protocol.',
          426: `The request lacks \`Upgrade: ${UPGRADE_PROTOCOL}\`.`,
        },
      },
    ),
  ),
  internalWriteSession: extension(
    put(
      '/v1/internal/proconsul/write-session',
      'no-key',
      "Opens a write session, which scopes a gateway's idempotency keys.",
      struct('', { ID: text() }),
      ['dc'],
    ),
  ),
  openApi: extension(get('/openapi.json', 'storable', 'The OpenAPI document.', mapOf(anything()))),
};

/** The operations that agents serve and gateways proxy. */
export const OPERATIONS = {
  ...AGENT_OPERATIONS,
  ...SERVER_OPERATIONS,
  ...OPERATOR_OPERATIONS,
  ...INTERNAL_OPERATIONS,
  ...ACL_OPERATIONS,
  ...MESH_OPERATIONS,
};
