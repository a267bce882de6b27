/**
 * The permissions required by the HTTP operations that the agent handles locally. Servers authorize the
 * others using `rpc/permissions.ts`. An operation without a row here does not compile.
 */

import type { Member } from '../../shared/model/agent.ts';
import { ACL_OPERATIONS } from '../../shared/model/api/acl-operations.ts';
import { MESH_OPERATIONS } from '../../shared/model/api/mesh-operations.ts';
import type { OPERATIONS } from '../../shared/model/api/operations.ts';
import type { HealthCheck, Service } from '../../shared/model/catalog.ts';
import type { InstanceDefinition } from '../../shared/model/instance-definition.ts';
import type { UserEvent } from '../../shared/model/user-event.ts';
import {
  type AclFilter,
  type AclPermission,
  type RequiredPermission,
  reading,
  writing,
} from '../acl/caller.ts';
import type { PoolAgent } from './agent-api.ts';
import type { PermissionsForNode } from './router.ts';
import { forAll } from './routes/parts.ts';

/** In each function, `node` is the agent's node name. */
interface Permission {
  /** Checked before the handler runs. */
  readonly needs?: PermissionsForNode;
  /** Permissions that depend on the target. The handler checks them with `permit`. */
  readonly about?: (subject: never, node: string) => readonly RequiredPermission[];
  /** Decides which list items the caller may read. The handler applies it with `filterByAcl`. */
  readonly shows?: (filter: AclFilter, item: never, node: string) => boolean;
}

/** `servers`: authorized by the servers with the caller's token. `anybody`: needs no permission. */
type Row = Permission | 'servers' | 'anybody';

const AGENT_READ = { needs: (node: string) => [reading('agent', node)] };
const AGENT_WRITE = { needs: (node: string) => [writing('agent', node)] };
const ACL_READ = { needs: () => [reading('acl')] };
const OPERATOR_READ = { needs: () => [reading('operator')] };
const KEYRING_WRITE = { needs: () => [writing('keyring')] };

/** Takes the names of the services being registered or replaced. */
const SERVICES_WRITE = { about: (names: readonly string[]) => names.map((name) => writing('service', name)) };
const SERVICE_READ = { about: (name: string) => [reading('service', name)] };
/** Takes the owners of the affected checks: service names, or '' for the node. */
const CHECKS_WRITE = {
  about: (owners: readonly string[], node: string): readonly AclPermission[] =>
    owners.map((service) => (service === '' ? writing('node', node) : writing('service', service))),
};

export const HTTP_PERMISSIONS = {
  agentVersion: 'anybody',
  agentSelf: AGENT_READ,
  agentMetrics: AGENT_READ,
  agentMetricsStream: AGENT_READ,
  agentMonitor: AGENT_READ,
  agentHost: OPERATOR_READ,
  agentMembers: { shows: (filter: AclFilter, { Name }: Member) => filter.canRead('node', Name) },
  agentMaintenance: { needs: (node: string) => [writing('node', node)] },
  agentReload: AGENT_WRITE,
  agentJoin: { about: (_: undefined, node: string) => AGENT_WRITE.needs(node) },
  // The servers also require `service:write` for each service.
  agentReclaim: AGENT_WRITE,
  agentLeave: AGENT_WRITE,
  agentToken: AGENT_WRITE,
  agentForceLeave: { needs: () => [writing('operator')] },
  agentServices: {
    shows: (filter: AclFilter, { Service: name }: Service) => filter.canRead('service', name),
  },
  agentDefinitions: {
    shows: (filter: AclFilter, { Definition }: InstanceDefinition, node: string) =>
      filter.canRead('service', Definition.Name) && filter.canRead('node', node),
  },
  agentService: SERVICE_READ,
  agentServiceHold: SERVICES_WRITE,
  agentServiceRegister: SERVICES_WRITE,
  agentServicePatch: SERVICES_WRITE,
  agentServiceDeregister: SERVICES_WRITE,
  agentServiceMaintenance: SERVICES_WRITE,
  agentServiceRecheck: SERVICES_WRITE,
  agentChecks: {
    shows: (filter: AclFilter, { ServiceName: service }: HealthCheck, node: string) =>
      service === '' ? filter.canRead('node', node) : filter.canRead('service', service),
  },
  agentCheckRegister: CHECKS_WRITE,
  agentCheckDeregister: CHECKS_WRITE,
  agentCheckPass: CHECKS_WRITE,
  agentCheckWarn: CHECKS_WRITE,
  agentCheckFail: CHECKS_WRITE,
  agentCheckUpdate: CHECKS_WRITE,
  agentHealthById: SERVICE_READ,
  agentHealthByName: SERVICE_READ,
  eventList: { shows: (filter: AclFilter, { name }: UserEvent) => filter.canRead('event', name) },
  // Checked locally because this agent operates on the WAN pool directly.
  operatorKeyringList: { needs: () => [reading('keyring')] },
  operatorKeyringInstall: KEYRING_WRITE,
  operatorKeyringUse: KEYRING_WRITE,
  operatorKeyringRemove: KEYRING_WRITE,
  internalPool: { shows: (filter: AclFilter, { node }: PoolAgent) => filter.canRead('node', node) },

  catalogRegister: 'servers',
  catalogDeregister: 'servers',
  catalogDatacenters: 'servers',
  catalogNodes: 'servers',
  catalogServices: 'servers',
  catalogService: 'servers',
  catalogConnect: 'servers',
  catalogNode: 'servers',
  catalogNodeServices: 'servers',
  catalogGatewayServices: 'servers',
  healthNode: 'servers',
  healthChecks: 'servers',
  healthState: 'servers',
  healthService: 'servers',
  healthConnect: 'servers',
  healthIngress: 'servers',
  kvGet: 'servers',
  kvPut: 'servers',
  kvDelete: 'servers',
  kvVersioningList: 'servers',
  kvVersioningEnable: 'servers',
  kvVersioningDisable: 'servers',
  kvVersionsGet: 'servers',
  kvVersionsPurge: 'servers',
  kvDeletedKeys: 'servers',
  kvRollback: 'servers',
  txn: 'servers',
  sessionCreate: 'servers',
  sessionDestroy: 'servers',
  sessionRenew: 'servers',
  sessionInfo: 'servers',
  sessionNode: 'servers',
  sessionList: 'servers',
  queryList: 'servers',
  queryCreate: 'servers',
  queryGet: 'servers',
  queryUpdate: 'servers',
  queryDelete: 'servers',
  queryExecute: 'servers',
  queryExplain: 'servers',
  eventFire: 'servers',
  history: 'servers',
  historySearch: 'servers',
  undoList: 'servers',
  undoStatus: 'servers',
  consumersAll: 'servers',
  consumersOfService: 'servers',
  coordinateDatacenters: 'servers',
  coordinateNodes: 'servers',
  coordinateNode: 'servers',
  coordinateUpdate: 'servers',
  configPut: 'servers',
  configList: 'servers',
  configGet: 'servers',
  configDelete: 'servers',
  exportedServices: 'servers',
  peerings: 'servers',

  debugGetIndex: OPERATOR_READ,
  debugPostIndex: OPERATOR_READ,
  debugGetCmdline: OPERATOR_READ,
  debugPostCmdline: OPERATOR_READ,
  debugGetProfile: OPERATOR_READ,
  debugPostProfile: OPERATOR_READ,
  debugGetSymbol: OPERATOR_READ,
  debugPostSymbol: OPERATOR_READ,
  debugGetTrace: OPERATOR_READ,
  debugPostTrace: OPERATOR_READ,
  operatorLoad: 'servers',
  operatorUsage: 'servers',
  operatorRaft: 'servers',
  operatorRaftRemove: 'servers',
  operatorTransferLeader: 'servers',
  operatorAutopilot: 'servers',
  operatorAutopilotSet: 'servers',
  operatorAutopilotHealth: 'servers',
  operatorAutopilotState: 'servers',
  statusLeader: 'servers',
  statusPeers: 'servers',
  snapshotSave: 'servers',
  snapshotRestore: 'servers',
  snapshotRestoreExact: 'servers',

  ...forAll(ACL_OPERATIONS, 'servers' as const),
  aclTemplatedPolicies: ACL_READ,
  aclTemplatedPolicy: ACL_READ,
  aclTemplatedPolicyPreview: ACL_READ,

  ...forAll(MESH_OPERATIONS, 'servers' as const),
  meshAgentLeaf: SERVICES_WRITE,
  meshAuthorize: SERVICES_WRITE,

  internalNodeInfos: 'servers',
  internalNodeInfo: 'servers',
  internalUiServices: 'servers',
  internalUiGatewayServices: 'servers',
  internalUiUnknownHealth: 'servers',
  internalUiOutages: 'servers',
  internalUiRetirements: 'servers',
  internalUiLocks: 'servers',
  internalBrokenLinks: 'servers',
  internalMigration: 'servers',
  internalMigrationLedger: 'servers',
  internalMigrationUpdate: 'servers',
  internalDefinitions: 'servers',
  internalServiceHolders: 'servers',
  internalCheckHolders: 'servers',
  internalMemberReport: 'servers',
  internalConditions: 'servers',
  internalClocks: 'servers',
  internalIdConflicts: 'servers',
  internalGatewayStatus: 'servers',
  internalHostBound: 'servers',
  internalMux: 'anybody',
  // Each read in it is authorized like a request of its own.
  internalBatch: 'anybody',
  internalWriteSession: 'servers',
  openApi: 'anybody',
} satisfies { readonly [Id in keyof typeof OPERATIONS]: Row };

export type HttpPermissions = typeof HTTP_PERMISSIONS;
/** The operations whose row defines `Part`. */
export type WithPart<Part extends keyof Permission> = {
  [Id in keyof HttpPermissions]: HttpPermissions[Id] extends { readonly [P in Part]: unknown } ? Id : never;
}[keyof HttpPermissions];

/** Returns the permissions to check before an operation's handler runs. */
export function requiredPermissionsOf(operation: string): PermissionsForNode | undefined {
  const row: Row | undefined = (HTTP_PERMISSIONS as Readonly<Record<string, Row>>)[operation];
  return typeof row === 'object' ? row.needs : undefined;
}
