/** ACL filters for RPC results. */

import { permissionDenied } from '../../shared/errors.ts';
import { redacted } from '../../shared/instances/redaction.ts';
import type { AclToken, AuthMethod } from '../../shared/model/acl.ts';
import type { HealthCheck, HealthEntry, InstanceChanges, InstanceName } from '../../shared/model/catalog.ts';
import type { ListedPlace, NodeInventory } from '../../shared/model/floating.ts';
import type { HistoryEntry } from '../../shared/model/history.ts';
import type { InstanceDefinition } from '../../shared/model/instance-definition.ts';
import type { KvVersions } from '../../shared/model/kv-versions.ts';
import type { PreparedQuery, QueryMatches } from '../../shared/model/prepared-query.ts';
import type { Session } from '../../shared/model/session.ts';
import type { TxnOutcome, TxnSubject } from '../../shared/model/txn.ts';
import type { NodeInfo } from '../../shared/model/ui.ts';
import type { AclFilter } from '../acl/caller.ts';
import { configEntryPermissions } from './required-permissions.ts';

export function canReadInstance(filter: AclFilter, node: string, service: string): boolean {
  return filter.canRead('node', node) && (service === '' || filter.canRead('service', service));
}

export function visibleEntries(entries: HealthEntry[], filter: AclFilter): HealthEntry[] {
  return filter.list(entries, ({ Node, Service }) => canReadInstance(filter, Node.Node, Service.Service));
}

export function visibleByInstance<Row extends { Node: string; Service: string }>(
  rows: Row[],
  filter: AclFilter,
): Row[] {
  return filter.list(rows, ({ Node, Service }) => canReadInstance(filter, Node, Service));
}

export function visibleChanges<Entry>(
  { Since, Changed, Nodes }: InstanceChanges<Entry>,
  filter: AclFilter,
  visible: (entries: Entry[], filter: AclFilter) => Entry[],
): InstanceChanges<Entry> {
  const keys = [filter.visibilityKey('node'), filter.visibilityKey('service')];
  // A caller who may read no instance does not learn which indexes the service has had.
  const readsNothing = keys.includes('none');
  return {
    Since: readsNothing ? 0 : Since,
    Visibility: readsNothing ? '' : keys.join(' '),
    Changed: visibleInstances(Changed, filter),
    Nodes: visible(Nodes, filter),
  };
}

export function visibleInstances<T extends InstanceName>(instances: T[], filter: AclFilter): T[] {
  return filter.list(instances, ({ Node, ServiceName }) => canReadInstance(filter, Node, ServiceName));
}

export function visibleChecks(checks: HealthCheck[], filter: AclFilter): HealthCheck[] {
  return filter.list(checks, ({ Node, ServiceName }) => canReadInstance(filter, Node, ServiceName));
}

export function visibleInventory(found: NodeInventory | null, filter: AclFilter): NodeInventory | null {
  if (found === null) return null;
  const services = filter.list(found.services, ({ Service }) => filter.canRead('service', Service));
  return { ...found, services, checks: visibleChecks(found.checks, filter) };
}

/** Check IDs are part of a placement's definition, which only a token that may write its node can read. */
export function visiblePlaces(places: ListedPlace[], filter: AclFilter): ListedPlace[] {
  return places.map((place) => {
    if (place.sharedChecks === undefined || filter.writes('node', place.node)) return place;
    return { id: place.id, node: place.node, generation: place.generation };
  });
}

export function visibleSessions(sessions: Session[], filter: AclFilter): Session[] {
  return filter.list(sessions, ({ Node }) => filter.canRead('session', Node));
}

export function visibleNodes(nodes: NodeInfo[], filter: AclFilter): NodeInfo[] {
  return filter
    .list(nodes, ({ Node }) => filter.canRead('node', Node))
    .map((node) => ({
      ...node,
      Services: filter.list(node.Services, ({ Service }) => filter.canRead('service', Service)),
      Checks: visibleChecks(node.Checks, filter),
    }));
}

/** Filters the nodes and their ranks together. */
export function visibleMatches(found: QueryMatches, filter: AclFilter): QueryMatches {
  const seen = filter.list([...found.nodes.entries()], ([, { Node, Service }]) =>
    canReadInstance(filter, Node.Node, Service.Service),
  );
  const { ranks } = found;
  return { ...found, nodes: seen.map(([, node]) => node), ranks: ranks && seen.map(([i]) => ranks[i] ?? 0) };
}

/** Unnamed queries are bound to a session, and knowing the ID grants access. */
export function isNamed({ Name, Template }: Pick<PreparedQuery, 'Name' | 'Template'>): boolean {
  return Name !== '' || Template.Type !== '';
}

/** @throws ConsulError 403 if read permission on the query's name is required and missing */
export function visibleQuery(
  query: PreparedQuery,
  filter: AclFilter,
  requiresPermission: boolean,
): PreparedQuery {
  if (filter.canReadSecrets) return query;
  if (requiresPermission && !(isNamed(query) && filter.canRead('query', query.Name)))
    throw permissionDenied();
  return withoutToken(query);
}

export function withoutToken(query: PreparedQuery): PreparedQuery {
  return query.Token === '' ? query : { ...query, Token: '<hidden>' };
}

export function visibleToken(token: AclToken, filter: AclFilter): AclToken {
  return filter.canReadSecrets ? token : { ...token, SecretID: '<hidden>' };
}

export function visibleMethod(method: AuthMethod, filter: AclFilter): AuthMethod {
  if (filter.canReadSecrets) return method;
  // The configuration is stored as it was given, and its decoder accepts several spellings of `OIDCClientSecret`.
  const fields = Object.entries(method.Config).map(([name, value]) => [
    name,
    /secret/i.test(name) ? '<hidden>' : value,
  ]);
  return { ...method, Config: Object.fromEntries(fields) };
}

export function visibleOutcome(outcome: TxnOutcome, filter: AclFilter): TxnOutcome {
  return outcome.Results === null
    ? outcome
    : { ...outcome, Results: filter.list(outcome.Results, (result) => canReadResult(result, filter)) };
}

export function canReadResult({ Check, KV, Node, Service }: TxnSubject, filter: AclFilter): boolean {
  if (KV !== undefined) return filter.canRead('key', KV.Key);
  if (Node !== undefined) return filter.canRead('node', Node.Node);
  if (Service !== undefined) return filter.canRead('service', Service.Service);
  return Check === undefined || canReadInstance(filter, Check.Node, Check.ServiceName);
}

/** Authors are shown to callers who may write that service or key. `acl:read` shows all, and their addresses. */
export function visibleChange(change: HistoryEntry, filter: AclFilter): HistoryEntry | undefined {
  if (!canReadChange(change, filter)) return undefined;
  const { FormerService, ...unnamed } = change;
  const entry = FormerService === undefined || filter.canRead('service', FormerService) ? change : unnamed;
  if (filter.canRead('acl', '')) return entry;
  const { Caller: _caller, Via: _via, ...authored } = entry;
  const { Accessor: _accessor, By: _by, ...anonymous } = authored;
  const { Kind, Key = '', Service = '' } = change;
  const isWriter =
    Kind === 'key' ? filter.writes('key', Key) : Service !== '' && filter.writes('service', Service);
  return isWriter ? authored : anonymous;
}

/** Authors are shown only to callers with `acl:read`. */
export function visibleVersions(stored: KvVersions, filter: AclFilter): KvVersions {
  if (filter.canRead('acl', '')) return stored;
  return { ...stored, Versions: stored.Versions.map(({ By: _, ...version }) => version) };
}

function canReadChange(entry: HistoryEntry, filter: AclFilter): boolean {
  const { From = '', Key = '', Kind, Node = '', Service = '' } = entry;
  switch (Kind) {
    case 'health':
      return canReadInstance(filter, Node, Service);
    case 'service':
      return canReadInstance(filter, Node, Service) && (From === '' || filter.canRead('node', From));
    case 'node':
      return filter.canRead('node', Node);
    case 'leader':
      return filter.canRead('node', Node) && (From === '' || filter.canRead('node', From));
    case 'key':
      return filter.canRead('key', Key);
    case 'session':
      return filter.canRead('session', Node);
    case 'config':
      return canReadSetting(Key, filter);
    case 'acl':
      return filter.canRead('acl', '');
    default:
      return Kind satisfies never;
  }
}

/** @param key `KIND/NAME`; a key without a name is a server setting */
function canReadSetting(key: string, filter: AclFilter): boolean {
  const [kind = '', name] = key.split(/\/(.*)/s);
  if (name === undefined) return filter.canRead('operator', '');
  if (kind === 'prepared-query') return filter.canRead('query', name);
  return configEntryPermissions('read', { kind, name }).every((need) =>
    filter.canRead(need.resource, need.name),
  );
}

/** A floating service does not belong to its node, so it is visible without `node:read`. */
export function visibleDefinitions(
  instances: readonly InstanceDefinition[],
  filter: AclFilter,
): InstanceDefinition[] {
  return filter
    .list(
      instances,
      ({ Definition, Node, Source }) =>
        filter.canRead('service', Definition.Name) && (Source === 'floating' || filter.canRead('node', Node)),
    )
    .map((instance) => (filter.canRead('node', instance.Node) ? instance : withoutNode(instance)))
    .map((instance) => visibleDefinition(instance, filter));
}

/** Reading a check needs `node:read`. */
function withoutNode({
  FailingOutput: _,
  NodeMaintenance: __,
  ...instance
}: InstanceDefinition): InstanceDefinition {
  return { ...instance, Node: '' };
}

/** Check secrets need `service:write`, on the sidecar too if there is one. */
export function visibleDefinition(instance: InstanceDefinition, filter: AclFilter): InstanceDefinition {
  const { Connect, ...service } = instance.Definition;
  const sidecar = Connect?.SidecarService && (Connect.SidecarService.Name ?? `${service.Name}-sidecar-proxy`);
  if (sidecar !== undefined && !filter.canRead('service', sidecar))
    return { ...redacted({ ...instance, Definition: service }), IsRedacted: true };
  return [service.Name, sidecar ?? service.Name].every((name) => filter.writes('service', name))
    ? instance
    : redacted(instance);
}
