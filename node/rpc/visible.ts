/** ACL filters for RPC results. */

import { permissionDenied } from '../../shared/errors.ts';
import type { AclToken } from '../../shared/model/acl.ts';
import type { HealthCheck, HealthEntry } from '../../shared/model/catalog.ts';
import type { HistoryEntry } from '../../shared/model/history.ts';
import type { InstanceDefinition } from '../../shared/model/instance-definition.ts';
import type { PreparedQuery, QueryMatches } from '../../shared/model/prepared-query.ts';
import type { Session } from '../../shared/model/session.ts';
import type { TxnOutcome, TxnResult } from '../../shared/model/txn.ts';
import type { NodeInfo } from '../../shared/model/ui.ts';
import { redacted } from '../../shared/targets/stored.ts';
import type { AclFilter } from '../acl/caller.ts';
import { ofEntry } from './needs.ts';

export function seesInstance(sieve: AclFilter, node: string, service: string): boolean {
  return sieve.canRead('node', node) && (service === '' || sieve.canRead('service', service));
}

export function visibleEntries(entries: HealthEntry[], sieve: AclFilter): HealthEntry[] {
  return sieve.list(entries, ({ Node, Service }) => seesInstance(sieve, Node.Node, Service.Service));
}

export function visibleChecks(checks: HealthCheck[], sieve: AclFilter): HealthCheck[] {
  return sieve.list(checks, ({ Node, ServiceName }) => seesInstance(sieve, Node, ServiceName));
}

export function visibleSessions(sessions: Session[], sieve: AclFilter): Session[] {
  return sieve.list(sessions, ({ Node }) => sieve.canRead('session', Node));
}

export function visibleNodes(nodes: NodeInfo[], sieve: AclFilter): NodeInfo[] {
  return sieve
    .list(nodes, ({ Node }) => sieve.canRead('node', Node))
    .map((node) => ({
      ...node,
      Services: sieve.list(node.Services, ({ Service }) => sieve.canRead('service', Service)),
      Checks: visibleChecks(node.Checks, sieve),
    }));
}

/** Filters the nodes and their ranks together. */
export function visibleMatches(found: QueryMatches, sieve: AclFilter): QueryMatches {
  const seen = sieve.list([...found.nodes.entries()], ([, { Node, Service }]) =>
    seesInstance(sieve, Node.Node, Service.Service),
  );
  const { ranks } = found;
  return { ...found, nodes: seen.map(([, node]) => node), ranks: ranks && seen.map(([i]) => ranks[i] ?? 0) };
}

/** Unnamed queries are bound to a session, and knowing the ID grants access. */
export function isNamed({ Name, Template }: Pick<PreparedQuery, 'Name' | 'Template'>): boolean {
  return Name !== '' || Template.Type !== '';
}

/** @throws ConsulError 403 if read permission on the query's name is required and missing */
export function visibleQuery(query: PreparedQuery, sieve: AclFilter, needsRight: boolean): PreparedQuery {
  if (sieve.canReadSecrets) return query;
  if (needsRight && !(isNamed(query) && sieve.canRead('query', query.Name))) throw permissionDenied();
  return withoutToken(query);
}

export function withoutToken(query: PreparedQuery): PreparedQuery {
  return query.Token === '' ? query : { ...query, Token: '<hidden>' };
}

export function visibleToken(token: AclToken, sieve: AclFilter): AclToken {
  return sieve.canReadSecrets ? token : { ...token, SecretID: '<hidden>' };
}

export function visibleOutcome(outcome: TxnOutcome, sieve: AclFilter): TxnOutcome {
  return outcome.Results === null
    ? outcome
    : { ...outcome, Results: sieve.list(outcome.Results, (result) => seesResult(result, sieve)) };
}

function seesResult({ Check, KV, Node, Service }: TxnResult, sieve: AclFilter): boolean {
  if (KV !== undefined) return sieve.canRead('key', KV.Key);
  if (Node !== undefined) return sieve.canRead('node', Node.Node);
  if (Service !== undefined) return sieve.canRead('service', Service.Service);
  return Check === undefined || seesInstance(sieve, Check.Node, Check.ServiceName);
}

/** Authors are shown only to callers with `acl:read`. */
export function visibleHistory(entries: HistoryEntry[], sieve: AclFilter): HistoryEntry[] {
  const seen = sieve.list(entries, (entry) => seesChange(entry, sieve));
  if (sieve.canRead('acl', '')) return seen;
  return seen.map(({ Accessor: _, By: __, ...entry }) => entry);
}

function seesChange(entry: HistoryEntry, sieve: AclFilter): boolean {
  const { From = '', Key = '', Kind, Node = '', Service = '' } = entry;
  switch (Kind) {
    case 'health':
    case 'service':
      return seesInstance(sieve, Node, Service);
    case 'node':
      return sieve.canRead('node', Node);
    case 'leader':
      return sieve.canRead('node', Node) && (From === '' || sieve.canRead('node', From));
    case 'key':
      return sieve.canRead('key', Key);
    case 'session':
      return sieve.canRead('session', Node);
    case 'config':
      return seesSetting(Key, sieve);
    case 'acl':
      return sieve.canRead('acl', '');
    default:
      return Kind satisfies never;
  }
}

/** @param key `KIND/NAME`; a key without a name is a server setting */
function seesSetting(key: string, sieve: AclFilter): boolean {
  const [kind = '', name] = key.split(/\/(.*)/s);
  if (name === undefined) return sieve.canRead('operator', '');
  if (kind === 'prepared-query') return sieve.canRead('query', name);
  return ofEntry('read', { kind, name }).every((need) => sieve.canRead(need.resource, need.name));
}

/** A floating service does not belong to its node, so it is visible without `node:read`. */
export function visibleDefinitions(
  instances: readonly InstanceDefinition[],
  sieve: AclFilter,
): InstanceDefinition[] {
  return sieve
    .list(
      instances,
      ({ Definition, Node, Source }) =>
        sieve.canRead('service', Definition.Name) && (Source === 'floating' || sieve.canRead('node', Node)),
    )
    .map((instance) => (sieve.canRead('node', instance.Node) ? instance : { ...instance, Node: '' }))
    .map((instance) => visibleDefinition(instance, sieve));
}

/** Check secrets need `service:write`, on the sidecar too if there is one. */
export function visibleDefinition(instance: InstanceDefinition, sieve: AclFilter): InstanceDefinition {
  const { Connect, ...service } = instance.Definition;
  const sidecar = Connect?.SidecarService && (Connect.SidecarService.Name ?? `${service.Name}-sidecar-proxy`);
  if (sidecar !== undefined && !sieve.canRead('service', sidecar))
    return { ...redacted({ ...instance, Definition: service }), IsRedacted: true };
  return [service.Name, sidecar ?? service.Name].every((name) => sieve.writes('service', name))
    ? instance
    : redacted(instance);
}
