/**
 * The permissions table: each endpoint's required permissions and response filter. An endpoint without a row
 * does not compile. Servers apply the table through `access.ts`.
 */

import { permissionDenied, refused } from '../../shared/errors.ts';
import { type ItemKind, itemKey } from '../../shared/model/final-removals.ts';
import {
  type AclFilter,
  ANY_WRITE_PERMISSION,
  naming,
  type RequiredPermission,
  reading,
  withGenericDenial,
  writing,
} from '../acl/caller.ts';
import type { Resource } from '../acl/rules.ts';
import type { ReadEndpoint, WriteEndpoint } from './endpoint.ts';
import type * as endpoints from './endpoints.ts';
import {
  configEntryPermissions,
  configEntryWritePermissions,
  floatingCheckChangePermissions,
  floatingHeartbeatPermissions,
  floatingPatchPermissions,
  floatingRecheckPermissions,
  floatingRegistrationPermissions,
  floatingRemovalPermissions,
  listing,
  type PermissionContext,
  refusedOperations,
  registrationPermissions,
  sessionDestroyPermissions,
  sessionPermissions,
  storedEntryPermissions,
  transactionPermissions,
  writingNode,
  writingTree,
} from './required-permissions.ts';
import {
  canReadInstance,
  isNamed,
  visibleByInstance,
  visibleChanges,
  visibleChecks,
  visibleDefinitions,
  visibleEntries,
  visibleInstances,
  visibleInventory,
  visibleMatches,
  visibleMethod,
  visibleNodes,
  visibleOutcome,
  visiblePlaces,
  visibleQuery,
  visibleSessions,
  visibleToken,
  visibleVersions,
  withoutToken,
} from './visible.ts';
import { visibleUndoItems } from './visible-undo.ts';

/**
 * `secrets` is the permission to see token secrets embedded in objects. `service-write` reveals check secrets and authors,
 * `key-write` authors, and `node-write` the check IDs of a node's placements.
 */
type Dependence = Resource | 'secrets' | 'service-write' | 'key-write' | 'node-write';

export interface ReadPermission<Args, Result> {
  /** The endpoint needs no authorization and ignores unknown tokens. */
  readonly isOpen?: true;
  /** Returns a token to authorize with instead of the caller's, or ''. */
  readonly actsAs?: (args: Args, facts: PermissionContext) => string;
  readonly needs?: (args: Args, facts: PermissionContext, accessor: string) => readonly RequiredPermission[];
  /** See `WritePermission.refuse`. */
  readonly refuse?: WritePermission<Args, Result>['refuse'];
  /**
   * Callers with equal read access to the resources in `by` share a response. `keep` returns the visible part
   * or throws a denial; it receives lists in chunks. With `parts`, the response is aggregated from filtered
   * data; see `ReadHandler.parts`. With `query`, `ReadHandler.queryFiltered` skips what is hidden.
   */
  readonly filter?: {
    readonly by: readonly Dependence[];
    /** Whether the arguments test nodes that the result does not show, so that `keep` cannot hide them. */
    readonly testsNodes?: (args: Args) => boolean;
    readonly keep: ((value: Result, aclFilter: AclFilter, args: Args) => Result) | 'parts' | 'query';
  };
}

export interface WritePermission<Args, Result> {
  /** The endpoint needs no authorization and ignores unknown tokens. */
  readonly isOpen?: true;
  readonly needs: (args: Args, facts: PermissionContext, accessor: string) => readonly RequiredPermission[];
  /** Filters the result for the caller. */
  readonly keep?: (value: Result, aclFilter: AclFilter) => Result;
  /** Builds the response for a denial that does not fail the whole request. */
  readonly refuse?: (
    args: Args,
    refusal: (needs: readonly RequiredPermission[]) => string | undefined,
    facts: PermissionContext,
  ) => Result | undefined;
}

type Declared = typeof endpoints;
type PermissionFor<E> =
  E extends ReadEndpoint<infer Args, infer Result>
    ? ReadPermission<Args, Result>
    : E extends WriteEndpoint<infer Args, infer Result>
      ? WritePermission<Args, Result>
      : never;
type EndpointKey = {
  [K in keyof Declared]: Declared[K] extends { readonly kind: 'read' | 'write' } ? K : never;
}[keyof Declared];

const nothing = () => [];
const ACL_READ = { needs: () => [reading('acl')] };
const ACL_WRITE = { needs: () => [writing('acl')] };
const OPERATOR_READ = { needs: () => [reading('operator')] };
const OPERATOR_WRITE = { needs: () => [writing('operator')] };
const NODE_READ = {
  needs: ({ node }: { node: string }, facts: PermissionContext) => [
    reading('node', facts.nodeName(node) ?? node),
  ],
};
const NODE_WRITE = {
  needs: ({ node }: { node: string }, facts: PermissionContext) => [writingNode(node, facts)],
};
/** The only write rule in the gateways' policy. A prefix rule does not count, because applications have one for locks. */
const AS_GATEWAY: RequiredPermission = {
  ...writing('operator'),
  or: { ...writing('session', 'gateway'), isExact: true },
};

/** An archive holds all secrets, and restoring one replaces them. */
export const SNAPSHOT_PERMISSIONS = [writing('acl')];

const HISTORY = {
  filter: {
    by: [
      'acl',
      'intention',
      'key',
      'key-write',
      'mesh',
      'node',
      'operator',
      'query',
      'service',
      'service-write',
      'session',
    ],
    keep: 'query',
  },
} as const;

export const PERMISSIONS: { readonly [K in EndpointKey]: PermissionFor<Declared[K]> } = {
  // Open to the first caller.
  aclBootstrap: { isOpen: true, needs: nothing },
  aclTokenList: {
    ...ACL_READ,
    filter: {
      by: ['secrets'],
      keep: (tokens, aclFilter) => tokens.map((token) => visibleToken(token, aclFilter)),
    },
  },
  aclTokenRead: {
    ...ACL_READ,
    filter: { by: ['secrets'], keep: (token, aclFilter) => token && visibleToken(token, aclFilter) },
  },
  aclTokenExpanded: {
    ...ACL_READ,
    filter: {
      by: ['secrets'],
      keep: (found, aclFilter) => found && { ...found, token: visibleToken(found.token, aclFilter) },
    },
  },
  // The secret itself authorizes the request.
  aclTokenSelf: { isOpen: true },
  aclTokenSet: ACL_WRITE,
  aclTokenClone: ACL_WRITE,
  aclTokenDelete: ACL_WRITE,
  aclPolicyList: ACL_READ,
  aclPolicyRead: ACL_READ,
  aclPolicySet: ACL_WRITE,
  aclPolicyDelete: ACL_WRITE,
  aclRoleList: ACL_READ,
  aclRoleRead: ACL_READ,
  aclRoleSet: ACL_WRITE,
  aclRoleDelete: ACL_WRITE,
  aclAuthMethodList: ACL_READ,
  aclAuthMethodRead: {
    ...ACL_READ,
    filter: { by: ['secrets'], keep: (method, aclFilter) => method && visibleMethod(method, aclFilter) },
  },
  aclAuthMethodSet: ACL_WRITE,
  aclAuthMethodDelete: ACL_WRITE,
  aclBindingRuleList: ACL_READ,
  aclBindingRuleRead: ACL_READ,
  aclBindingRuleSet: ACL_WRITE,
  aclBindingRuleDelete: ACL_WRITE,
  aclReplicationStatus: { isOpen: true },
  aclSettings: { isOpen: true },
  // Authorized by the credential and by the secret, respectively.
  aclLogin: { isOpen: true, needs: nothing },
  aclLogout: { needs: nothing },
  aclOidcMethodList: { isOpen: true },
  aclOidcAuthUrl: { isOpen: true, needs: nothing },
  aclOidcCallback: { isOpen: true, needs: nothing },

  catalogListNodes: {
    filter: {
      by: ['node'],
      keep: (nodes, aclFilter) => aclFilter.list(nodes, ({ Node }) => aclFilter.canRead('node', Node)),
    },
  },
  catalogListServices: {
    filter: {
      by: ['service'],
      testsNodes: ({ filter, nodeMeta }) => Boolean(filter) || Object.keys(nodeMeta).length > 0,
      keep: (services, aclFilter) =>
        aclFilter.entries(services, (name) => aclFilter.canRead('service', name)),
    },
  },
  catalogServiceNodes: {
    filter: {
      by: ['node', 'service'],
      keep: (instances, aclFilter, { kind, service }) =>
        aclFilter.list(
          instances,
          (each) =>
            canReadInstance(aclFilter, each.Node, each.ServiceName) &&
            (kind === 'service' || aclFilter.canRead('service', service)),
        ),
    },
  },
  catalogServiceChanges: {
    filter: {
      by: ['node', 'service'],
      keep: (changes, aclFilter) => visibleChanges(changes, aclFilter, visibleInstances),
    },
  },
  catalogNodeServices: {
    filter: {
      by: ['node', 'service'],
      keep(found, aclFilter) {
        if (found === null || !aclFilter.canRead('node', found.Node.Node))
          return aclFilter.unless(found !== null, found, null);
        const Services = aclFilter.entries(found.Services, (_, { Service }) =>
          aclFilter.canRead('service', Service),
        );
        return { ...found, Services };
      },
    },
  },
  catalogNodeServiceList: {
    filter: {
      by: ['node', 'service'],
      keep(found, aclFilter) {
        const { Node, Services } = found;
        if (Node === null) return found;
        if (!aclFilter.canRead('node', Node.Node))
          return aclFilter.unless(true, found, { Node: null, Services: null });
        if (Services === null) return found;
        return {
          Node,
          Services: aclFilter.list(Services, ({ Service }) => aclFilter.canRead('service', Service)),
        };
      },
    },
  },
  catalogListDatacenters: { isOpen: true },
  catalogRegister: { needs: registrationPermissions },
  catalogDeregister: {
    needs({ CheckID, IsFinal, Node, ServiceID }, facts) {
      const node = writingNode(Node, facts);
      const departed = (kind: ItemKind, id: string) =>
        IsFinal ? facts.departedService(Node, itemKey(kind, id)) : undefined;
      if (ServiceID) {
        const name = facts.serviceName(Node, ServiceID) ?? departed('service', ServiceID);
        if (name === undefined) return [{ ...node, refusal: refused(`Unknown service ID '${ServiceID}'`) }];
        return [{ ...writing('service', name), or: node }];
      }
      if (!CheckID) return [node];
      const owner = facts.checkedService(Node, CheckID) ?? departed('check', CheckID);
      if (owner === undefined) return [{ ...node, refusal: refused(`Unknown check ID '${CheckID}'`) }];
      return owner === '' ? [node] : [{ ...writing('service', owner), or: node }];
    },
  },
  // The node's token can already deregister these checks, or fail their instances with a node check.
  catalogReportChecks: { needs: ({ Node }, facts) => [writingNode(Node, facts)] },
  catalogGatewayServices: {
    needs: ({ gateway }) => [reading('service', gateway)],
    filter: {
      by: ['service'],
      keep: (found, aclFilter) =>
        found && aclFilter.list(found, ({ Service }) => aclFilter.canRead('service', Service.Name)),
    },
  },
  catalogServiceAtAddress: {
    filter: {
      by: ['service'],
      keep: (name, aclFilter) =>
        aclFilter.unless(name !== '' && !aclFilter.canRead('service', name), name, ''),
    },
  },
  catalogHolders: {
    filter: {
      by: ['node', 'service'],
      keep({ Carrier, Departed, Instances, IsOtherCase, LeftBehind, Migration, Nodes, Services }, aclFilter) {
        const seen = aclFilter.list([...Nodes.keys()], (i) => {
          const service = Services[i] ?? '';
          return (
            aclFilter.canRead('node', Nodes[i] ?? '') ||
            (service !== '' && aclFilter.canRead('service', service))
          );
        });
        const names = seen.map((i) => Nodes[i] ?? '');
        return {
          Nodes: names,
          Services: seen
            .map((i) => Services[i] ?? '')
            .map((name) => aclFilter.unless(name !== '' && !aclFilter.canRead('service', name), name, '')),
          Instances: seen.map((i) =>
            Services[i] && !aclFilter.canRead('service', Services[i]) ? null : (Instances?.[i] ?? null),
          ),
          Carrier: Carrier !== null && names.includes(Carrier) ? Carrier : null,
          ...(IsOtherCase && names.includes(Carrier ?? '') && { IsOtherCase }),
          ...(LeftBehind && {
            LeftBehind: LeftBehind.filter(({ Node }) =>
              aclFilter.canRead('service', Services[Nodes.indexOf(Node)] ?? ''),
            ),
          }),
          ...(Departed && {
            Departed: Departed.filter(({ Node, Service }) =>
              Service === '' ? aclFilter.canRead('node', Node) : aclFilter.canRead('service', Service),
            ).map((each) =>
              each.IsNodeAddress && !aclFilter.canRead('node', each.Node) ? { ...each, Address: '' } : each,
            ),
          }),
          ...(Migration && { Migration }),
        };
      },
    },
  },

  healthNodeChecks: { filter: { by: ['node', 'service'], keep: visibleChecks } },
  healthServiceChecks: { filter: { by: ['node', 'service'], keep: visibleChecks } },
  healthChecksInState: { filter: { by: ['node', 'service'], keep: visibleChecks } },
  healthServiceNodes: {
    needs: ({ kind, service }) =>
      kind === 'service' ? [] : [withGenericDenial(reading('service', service))],
    filter: { by: ['node', 'service'], keep: visibleEntries },
  },
  healthServiceChanges: {
    filter: {
      by: ['node', 'service'],
      keep: (changes, aclFilter) => visibleChanges(changes, aclFilter, visibleEntries),
    },
  },

  kvGet: { needs: ({ key }) => [reading('key', key)] },
  kvList: { needs: ({ prefix }, facts) => listing(prefix, facts), filter: { by: ['key'], keep: 'query' } },
  kvListKeys: {
    needs: ({ prefix }, facts) => listing(prefix, facts),
    filter: { by: ['key'], keep: 'query' },
  },
  kvApply: {
    needs: ({ key, verb }) => [verb === 'delete-tree' ? writingTree(key) : writing('key', key)],
  },
  kvVersioningList: {
    filter: {
      by: ['key'],
      keep: (prefixes, aclFilter) =>
        aclFilter.list(prefixes, ({ Prefix }) => aclFilter.canRead('key', Prefix)),
    },
  },
  kvVersioningEnable: { needs: ({ prefix }) => [writingTree(prefix)] },
  kvVersioningDisable: { needs: ({ prefix }) => [writingTree(prefix)] },
  kvVersionsGet: {
    needs: ({ key }) => [reading('key', key)],
    filter: { by: ['key', 'acl'], keep: visibleVersions },
  },
  kvDeletedKeys: {
    needs: ({ prefix }, facts) => listing(prefix, facts),
    filter: {
      by: ['key'],
      keep: (keys, aclFilter) => aclFilter.list(keys, (key) => aclFilter.canRead('key', key)),
    },
  },
  kvVersionsPurge: { needs: ({ key, isPrefix }) => [isPrefix ? writingTree(key) : writing('key', key)] },
  kvRollback: { needs: ({ key }) => [writing('key', key)] },

  migrationGet: OPERATOR_READ,
  // The ledger names objects of every kind, and an update can write any key.
  migrationLedger: { needs: () => [writing('acl')] },
  migrationUpdate: { needs: () => [writing('acl')] },

  sessionCreate: { needs: ({ Node }, facts) => [writing('session', facts.nodeName(Node) ?? Node)] },
  sessionDestroy: {
    needs: sessionDestroyPermissions,
    // As in Consul, destroying a missing session succeeds. A caller without write access causes no log entry.
    refuse: ({ id }, refusal, facts) =>
      facts.nodeOfSession(id) === undefined && refusal([ANY_WRITE_PERMISSION]) !== undefined
        ? true
        : undefined,
  },
  sessionRenew: { needs: ({ id }, facts) => sessionPermissions(id, facts) },
  sessionGet: { filter: { by: ['session'], keep: visibleSessions } },
  sessionList: { filter: { by: ['session'], keep: visibleSessions } },
  sessionNodeSessions: { filter: { by: ['session'], keep: visibleSessions } },

  statusLeader: { isOpen: true },
  statusReplica: { isOpen: true },
  statusPeers: { isOpen: true },

  // The leader filters tokens and keys while it adds them up.
  operatorLoad: OPERATOR_READ,
  operatorUsage: OPERATOR_READ,
  operatorRaftConfiguration: OPERATOR_READ,
  operatorRaftRemovePeer: OPERATOR_WRITE,
  operatorTransferLeader: OPERATOR_WRITE,
  operatorAutopilotGet: OPERATOR_READ,
  operatorAutopilotSet: OPERATOR_WRITE,
  operatorServerHealth: OPERATOR_READ,

  coordinateListNodes: {
    filter: {
      by: ['node'],
      keep: (coordinates, aclFilter) =>
        aclFilter.list(coordinates, ({ Node }) => aclFilter.canRead('node', Node)),
    },
  },
  coordinateNode: NODE_READ,
  coordinateListDatacenters: { isOpen: true },
  coordinateUpdate: NODE_WRITE,

  connectCaRoots: { isOpen: true },
  connectCaConfiguration: OPERATOR_READ,
  connectCaConfigure: OPERATOR_WRITE,
  connectCaSign: { needs: ({ service }) => [naming('service', service)] },
  // Never filtered: a hidden deny intention would authorize a connection.
  intentionMatch: { needs: ({ destination }) => [writing('service', destination)] },
  configEntryApply: {
    needs: (args, facts) =>
      args.op === 'delete'
        ? storedEntryPermissions(args, facts)
        : configEntryWritePermissions(args.entry, facts),
  },
  configEntryGet: {
    needs: (args) => configEntryPermissions('read', args),
    // The stored name may differ in case.
    filter: {
      by: ['service', 'intention'],
      keep(entry, aclFilter) {
        if (entry !== null && !canReadConfigEntry(aclFilter, entry)) throw permissionDenied();
        return entry;
      },
    },
  },
  // The replication token has this permission, with which it could grant itself any other.
  configEntryReplicated: ACL_WRITE,
  // The empty name stands for any entry that is not stored.
  configEntryHome: { needs: (args) => (args.name === '' ? [] : configEntryPermissions('read', args)) },
  configEntryList: {
    filter: {
      by: ['service', 'intention', 'mesh'],
      keep: (entries, aclFilter) => aclFilter.list(entries, (entry) => canReadConfigEntry(aclFilter, entry)),
    },
  },

  historySearch: HISTORY,
  undoList: {
    needs: ({ author, key, kinds, node, service }, facts, accessor) => [
      // Selecting by another author would reveal who made a change.
      ...(author === '' || author === accessor ? [] : [reading('acl')]),
      ...(/(?:^|\/)$/.test(key) && node + service === '' && (kinds.length === 0 || kinds.includes('key'))
        ? listing(key, facts)
        : []),
    ],
    filter: {
      by: ['acl', 'key', 'node', 'query', 'secrets', 'service', 'service-write'],
      keep: visibleUndoItems,
    },
  },
  undoStatusGet: {
    filter: {
      by: ['key', 'operator'],
      keep: (status, aclFilter) => ({
        ...status,
        Bytes: aclFilter.canRead('operator', '') ? status.Bytes : 0,
        Excluded: aclFilter.list(status.Excluded, (prefix) => aclFilter.canRead('key', prefix)),
      }),
    },
  },

  memberReport: {
    needs: ({ source, report }, facts) => [source === 'agent' ? writingNode(report.name, facts) : AS_GATEWAY],
  },
  memberConditions: OPERATOR_READ,
  // The leader filters while it merges its records; see `listConsumers`.
  consumersList: { needs: ({ service }) => (service === '' ? [] : [reading('service', service)]) },
  // Likewise; see `Consumers.retirements`.
  internalRetirements: { needs: () => [] },

  internalServiceDump: { filter: { by: ['node', 'service'], keep: visibleEntries } },
  internalOutages: { filter: { by: ['node', 'service'], keep: visibleByInstance } },
  internalUnknownHealth: { filter: { by: ['node', 'service'], keep: visibleByInstance } },
  internalLocks: {
    filter: {
      by: ['key'],
      keep: (locks, aclFilter) => aclFilter.list(locks, ({ Key }) => aclFilter.canRead('key', Key)),
    },
  },
  internalServiceSummary: { filter: { by: ['node', 'service'], keep: 'parts' } },
  internalGatewayServiceDump: {
    needs: ({ gateway }) => [reading('service', gateway)],
    filter: { by: ['node', 'service'], keep: visibleEntries },
  },
  internalGatewayServiceSummary: {
    needs: ({ gateway }) => [reading('service', gateway)],
    filter: { by: ['node', 'service'], keep: 'parts' },
  },
  internalNodeDump: { filter: { by: ['node', 'service'], keep: visibleNodes } },
  internalNodeInfo: { filter: { by: ['node', 'service'], keep: visibleNodes } },

  catalogDefinitions: { filter: { by: ['node', 'service', 'service-write'], keep: visibleDefinitions } },
  floatingOnNode: { ...NODE_READ, filter: { by: ['node', 'node-write'], keep: visiblePlaces } },
  floatingChanges: {
    ...NODE_READ,
    filter: {
      by: ['node', 'node-write'],
      keep: (changes, aclFilter) => ({ ...changes, changed: visiblePlaces(changes.changed, aclFilter) }),
    },
  },
  floatingInventory: {
    ...NODE_WRITE,
    filter: { by: ['node', 'service'], keep: visibleInventory },
  },
  // The definitions hold checks' headers, and the tokens of alias checks.
  floatingGet: NODE_WRITE,
  floatingAliased: NODE_WRITE,
  gatewayStatus: { needs: () => [AS_GATEWAY] },
  operatorClocks: OPERATOR_READ,
  floatingHostBound: OPERATOR_READ,
  floatingList: OPERATOR_READ,
  floatingRegister: { needs: floatingRegistrationPermissions },
  floatingChecks: { needs: floatingCheckChangePermissions },
  floatingPatch: { needs: floatingPatchPermissions },
  floatingResults: NODE_WRITE,
  floatingAssign: OPERATOR_WRITE,
  floatingExchange: NODE_WRITE,
  floatingHeartbeat: { needs: floatingHeartbeatPermissions },
  floatingRecheck: { needs: floatingRecheckPermissions },
  floatingGateway: NODE_READ,
  floatingDrain: NODE_WRITE,
  floatingHandOver: NODE_WRITE,
  floatingDecline: NODE_WRITE,
  floatingFindings: OPERATOR_READ,
  floatingDeregister: {
    needs: floatingRemovalPermissions,
    // An unknown ID gets the usual result, without a log entry for a caller who may write nothing.
    refuse: ({ id }, refusal, facts) =>
      facts.placedServices(id).length === 0 && refusal([ANY_WRITE_PERMISSION]) !== undefined ? 0 : undefined,
  },

  // The permissions depend on the instance that the leader finds; see `server/virtual-agent`.
  virtualAgentWrite: { needs: nothing },
  virtualAgentLocate: {},
  virtualAgentConflicts: OPERATOR_READ,
  virtualAgentOutputs: {},
  virtualAgentOwners: {},
  // As at an agent, a service's entries need no permission on its node.
  virtualAgentServices: {
    filter: {
      by: ['service'],
      keep: (services, aclFilter) =>
        aclFilter.list(services, ({ Service }) => aclFilter.canRead('service', Service)),
    },
  },
  virtualAgentChecks: {
    filter: {
      by: ['node', 'service'],
      keep: (checks, aclFilter) =>
        aclFilter.list(checks, ({ Node, ServiceName }) =>
          ServiceName === '' ? aclFilter.canRead('node', Node) : aclFilter.canRead('service', ServiceName),
        ),
    },
  },
  virtualAgentInstances: { needs: ({ service }) => [reading('service', service)] },
  virtualAgentFloating: {
    needs: ({ id }, facts) => {
      const name = facts.floatingService(id)?.Service;
      return name === undefined ? [] : [withGenericDenial(reading('service', name))];
    },
    filter: {
      by: ['service'],
      keep: (found, aclFilter) =>
        found && aclFilter.unless(!aclFilter.canRead('service', found.service.Service), found, null),
    },
  },

  autoEncryptSign: NODE_WRITE,

  internalEventFire: { needs: ({ name }) => [withGenericDenial(writing('event', name))] },
  internalKeyringRelay: {
    needs: ({ operation }) => [operation === 'list' ? reading('keyring') : writing('keyring')],
  },
  internalKeyringOperation: {
    needs: ({ operation }) => [operation === 'list' ? reading('keyring') : writing('keyring')],
  },

  preparedQueryApply: { needs: queryPermissions },
  preparedQueryGet: {
    filter: {
      by: ['query', 'secrets'],
      keep: (queries, aclFilter) => queries.map((query) => visibleQuery(query, aclFilter, isNamed(query))),
    },
  },
  preparedQueryList: {
    filter: {
      by: ['query', 'secrets'],
      keep(queries, aclFilter) {
        if (aclFilter.canReadSecrets) return queries;
        const named = queries.filter(isNamed);
        return aclFilter.list(named, ({ Name }) => aclFilter.canRead('query', Name)).map(withoutToken);
      },
    },
  },
  preparedQueryExplain: {
    filter: { by: ['query', 'secrets'], keep: (query, aclFilter) => visibleQuery(query, aclFilter, true) },
  },
  preparedQueryExecute: {
    actsAs: ({ query }, facts) => facts.tokenOfQuery(query),
    filter: { by: ['node', 'service'], keep: visibleMatches },
  },
  preparedQueryExecuteRemote: {
    filter: { by: ['node', 'service'], keep: visibleMatches },
  },

  txnApply: { needs: transactionPermissions, refuse: refusedOperations, keep: visibleOutcome },
  txnRead: {
    refuse: refusedOperations,
    filter: { by: ['key', 'node', 'service'], keep: visibleOutcome },
  },

  aclTokenResolve: { isOpen: true },
  // Any write permission allows idempotent writes.
  writeSessionOpen: { needs: () => [withGenericDenial(ANY_WRITE_PERMISSION)] },
};

function canReadConfigEntry(aclFilter: AclFilter, { Kind, Name }: { Kind: string; Name: string }): boolean {
  return configEntryPermissions('read', { kind: Kind, name: Name }).every(({ name, resource }) =>
    aclFilter.canRead(resource, name),
  );
}

function queryPermissions(args: endpoints.QueryApplyArgs, facts: PermissionContext): RequiredPermission[] {
  const before =
    args.op === 'create' ? undefined : facts.query(args.op === 'delete' ? args.id : args.query.ID);
  const replaced = before !== undefined && isNamed(before) ? [writing('query', before.Name)] : [];
  if (args.op === 'delete') return replaced;
  const { ID, Name } = args.query;
  // Clients may still execute a deleted query by its ID.
  if (args.op === 'create' && args.keepsId && ID !== '')
    return [naming('query', Name), withGenericDenial(writing('query', facts.deletedQueryName(ID) ?? Name))];
  return isNamed(args.query) ? [naming('query', Name), ...replaced] : replaced;
}
