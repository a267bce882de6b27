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
import type { Sieve } from '../acl/caller.ts';
import { ofEntry } from './needs.ts';

export function seesInstance(sieve: Sieve, node: string, service: string): boolean {
  return sieve.sees('node', node) && (service === '' || sieve.sees('service', service));
}

export function visibleEntries(entries: HealthEntry[], sieve: Sieve): HealthEntry[] {
  return sieve.list(entries, ({ Node, Service }) => seesInstance(sieve, Node.Node, Service.Service));
}

export function visibleChecks(checks: HealthCheck[], sieve: Sieve): HealthCheck[] {
  return sieve.list(checks, ({ Node, ServiceName }) => seesInstance(sieve, Node, ServiceName));
}

export function visibleSessions(sessions: Session[], sieve: Sieve): Session[] {
  return sieve.list(sessions, ({ Node }) => sieve.sees('session', Node));
}

export function visibleNodes(nodes: NodeInfo[], sieve: Sieve): NodeInfo[] {
  return sieve
    .list(nodes, ({ Node }) => sieve.sees('node', Node))
    .map((node) => ({
      ...node,
      Services: sieve.list(node.Services, ({ Service }) => sieve.sees('service', Service)),
      Checks: visibleChecks(node.Checks, sieve),
    }));
}

/** Filters the nodes and their ranks together. */
export function visibleMatches(found: QueryMatches, sieve: Sieve): QueryMatches {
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
export function visibleQuery(query: PreparedQuery, sieve: Sieve, needsRight: boolean): PreparedQuery {
  if (sieve.seesSecrets) return query;
  if (needsRight && !(isNamed(query) && sieve.sees('query', query.Name))) throw permissionDenied();
  return withoutToken(query);
}

export function withoutToken(query: PreparedQuery): PreparedQuery {
  return query.Token === '' ? query : { ...query, Token: '<hidden>' };
}

export function visibleToken(token: AclToken, sieve: Sieve): AclToken {
  return sieve.seesSecrets ? token : { ...token, SecretID: '<hidden>' };
}

export function visibleOutcome(outcome: TxnOutcome, sieve: Sieve): TxnOutcome {
  return outcome.Results === null
    ? outcome
    : { ...outcome, Results: sieve.list(outcome.Results, (result) => seesResult(result, sieve)) };
}

function seesResult({ Check, KV, Node, Service }: TxnResult, sieve: Sieve): boolean {
  if (KV !== undefined) return sieve.sees('key', KV.Key);
  if (Node !== undefined) return sieve.sees('node', Node.Node);
  if (Service !== undefined) return sieve.sees('service', Service.Service);
  return Check === undefined || seesInstance(sieve, Check.Node, Check.ServiceName);
}

/** Authors are shown only to callers with `acl:read`. */
export function visibleHistory(entries: HistoryEntry[], sieve: Sieve): HistoryEntry[] {
  const seen = sieve.list(entries, (entry) => seesChange(entry, sieve));
  if (sieve.sees('acl', '')) return seen;
  return seen.map(({ Accessor: _, By: __, ...entry }) => entry);
}

function seesChange(entry: HistoryEntry, sieve: Sieve): boolean {
  const { From = '', Key = '', Kind, Node = '', Service = '' } = entry;
  switch (Kind) {
    case 'health':
    case 'service':
      return seesInstance(sieve, Node, Service);
    case 'node':
      return sieve.sees('node', Node);
    case 'leader':
      return sieve.sees('node', Node) && (From === '' || sieve.sees('node', From));
    case 'key':
      return sieve.sees('key', Key);
    case 'session':
      return sieve.sees('session', Node);
    case 'config':
      return seesSetting(Key, sieve);
    case 'acl':
      return sieve.sees('acl', '');
    default:
      return Kind satisfies never;
  }
}

/** @param key `KIND/NAME`; a key without a name is a server setting */
function seesSetting(key: string, sieve: Sieve): boolean {
  const [kind = '', name] = key.split(/\/(.*)/s);
  if (name === undefined) return sieve.sees('operator', '');
  if (kind === 'prepared-query') return sieve.sees('query', name);
  return ofEntry('read', { kind, name }).every((need) => sieve.sees(need.resource, need.name));
}

/** A floating service does not belong to its node, so it is visible without `node:read`. */
export function visibleDefinitions(
  instances: readonly InstanceDefinition[],
  sieve: Sieve,
): InstanceDefinition[] {
  return sieve
    .list(
      instances,
      ({ Definition, Node, Source }) =>
        sieve.sees('service', Definition.Name) && (Source === 'floating' || sieve.sees('node', Node)),
    )
    .map((instance) => (sieve.sees('node', instance.Node) ? instance : { ...instance, Node: '' }))
    .map((instance) => visibleDefinition(instance, sieve));
}

/** Check secrets need `service:write`, on the sidecar too if there is one. */
export function visibleDefinition(instance: InstanceDefinition, sieve: Sieve): InstanceDefinition {
  const { Connect, ...service } = instance.Definition;
  const sidecar = Connect?.SidecarService && (Connect.SidecarService.Name ?? `${service.Name}-sidecar-proxy`);
  if (sidecar !== undefined && !sieve.sees('service', sidecar))
    return { ...redacted({ ...instance, Definition: service }), IsRedacted: true };
  return [service.Name, sidecar ?? service.Name].every((name) => sieve.writes('service', name))
    ? instance
    : redacted(instance);
}
