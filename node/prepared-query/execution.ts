/**
 * Executes a prepared query: reads one datacenter, orders the results, and fails over to others if there are
 * none.
 */

import { chain, type MaybePromise } from '../../shared/async/maybe-promise.ts';
import type { Random } from '../../shared/env.ts';
import { type ConsulError, type ErrorCode, toConsulError } from '../../shared/errors.ts';
import type { HealthEntry } from '../../shared/model/catalog.ts';
import type { QueryFailover, QueryMatches, RecordSelection } from '../../shared/model/prepared-query.ts';
import type { ReadEndpoint } from '../rpc/endpoint.ts';
import {
  catalogListDatacenters,
  preparedQueryExecute,
  preparedQueryExecuteRemote,
} from '../rpc/endpoints.ts';
import { inOrder, type Records } from '../rpc/query-order.ts';

/** Reads from a datacenter ('' for the local one) with the request's consistency mode and token. */
export type DatacenterReader = <Args, Result>(
  endpoint: ReadEndpoint<Args, Result>,
  args: Args,
  datacenter: string,
) => MaybePromise<Result>;

export interface QueryExecution {
  /** A case-insensitive name or ID. */
  readonly query: string;
  /** The first datacenter to query, or '' for the local one. */
  readonly datacenter: string;
  readonly ownDatacenter: string;
  /** Overrides the query's `Near`: a node name, `_ip` or ''. */
  readonly near: string;
  readonly agentNode: string;
  /** The client's IP address, for `_ip`. */
  readonly sourceAddress: string;
  /** Maximum nodes in the result. 0 or less means no limit. */
  readonly limit: number;
  readonly connect: boolean;
  /** Limits the result to what a DNS answer needs. */
  readonly selection?: RecordSelection | undefined;
}

export interface ExecutedQuery {
  readonly service: string;
  readonly nodes: readonly HealthEntry[];
  /** The query's TTL: a Go duration or ''. */
  readonly ttl: string;
  /** The datacenter of the result, or '' if the last target was a peer. */
  readonly datacenter: string;
  /** The last peer tried, or ''. */
  readonly peer: string;
  /** The number of failover targets tried. */
  readonly failovers: number;
}

/** The datacenter is reachable and may have instances, so an empty result would be wrong. */
const REFUSALS: readonly ErrorCode[] = ['too-large', 'rate-limited'];

/**
 * Skips failover datacenters that return an error.
 *
 * @throws ConsulError `not-found` for an unknown query, the first datacenter's error, or one of `REFUSALS` if no
 * other datacenter has instances; as a rejection if `read` is asynchronous
 */
export function executeQuery(
  read: DatacenterReader,
  execution: QueryExecution,
  random: Random,
): MaybePromise<ExecutedQuery> {
  const first = { ...execution, sourceAddress: '' };
  return chain(readFirst(read, first), (found) => {
    // Most queries do not depend on the source address, and omitting it lets all clients share one cached
    // result.
    const matches = found.wantsSource && execution.sourceAddress !== '' ? readFirst(read, execution) : found;
    return chain(matches, (local) => {
      const datacenter = execution.datacenter || execution.ownDatacenter;
      const executed = executedBy(local, datacenter, execution.limit, random, 0);
      if (executed.nodes.length > 0 || !mayFailOver(local.service.Failover)) return executed;
      return failOver(read, execution, local, executed, random);
    });
  });
}

function readFirst(read: DatacenterReader, execution: QueryExecution): MaybePromise<QueryMatches> {
  const { query, connect, near, agentNode, sourceAddress, datacenter } = execution;
  const args = { query, connect, near, agentNode, sourceAddress, ...recordsIn(datacenter, execution) };
  return read(preparedQueryExecute, args, datacenter);
}

/** The argument that lets the servers select the instances. */
function recordsIn(datacenter: string, { selection, ownDatacenter }: QueryExecution): { records?: Records } {
  return selection === undefined ? {} : { records: { selection, datacenter: datacenter || ownDatacenter } };
}

function mayFailOver({
  NearestN: nearest,
  Datacenters: datacenters,
  Targets: targets,
}: QueryFailover): boolean {
  return nearest > 0 || (datacenters?.length ?? 0) > 0 || (targets?.length ?? 0) > 0;
}

async function failOver(
  read: DatacenterReader,
  execution: QueryExecution,
  local: QueryMatches,
  nothing: ExecutedQuery,
  random: Random,
): Promise<ExecutedQuery> {
  const known = await read(catalogListDatacenters, {}, '');
  let last = nothing;
  let failovers = 0;
  let refusal: ConsulError | undefined;
  for (const { Datacenter: datacenter, Peer: peer } of failoverOrder(
    local.service.Failover,
    known,
    execution.datacenter || execution.ownDatacenter,
  )) {
    failovers++;
    // Nothing is imported from peers.
    last = { ...nothing, datacenter: peer === '' ? nothing.datacenter : '', peer };
    if (peer !== '') continue;
    const service = { ...local.service, Peer: '' };
    const { dns } = local;
    const args = { service, dns, connect: execution.connect, ...recordsIn(datacenter, execution) };
    let remote: QueryMatches;
    try {
      remote = await read(preparedQueryExecuteRemote, args, datacenter);
    } catch (thrown) {
      const error = toConsulError(thrown);
      if (REFUSALS.includes(error.code)) refusal ??= error;
      continue;
    }
    if (remote.nodes.length > 0) return executedBy(remote, datacenter, execution.limit, random, failovers);
  }
  if (refusal !== undefined) throw refusal;
  return { ...last, failovers };
}

type Target = NonNullable<QueryFailover['Targets']>[number];

/**
 * The explicit targets, or the nearest datacenters followed by the listed ones, without duplicates or unknown
 * names.
 *
 * @param known all datacenters, nearest to the local one first
 */
function failoverOrder(
  { NearestN: nearest, Datacenters: listed, Targets: targets }: QueryFailover,
  known: readonly string[],
  own: string,
): readonly Target[] {
  const others = known.filter((datacenter) => datacenter !== own);
  const wanted = (listed ?? []).filter((datacenter) => others.includes(datacenter));
  const datacenters = new Set([...others.slice(0, Math.max(0, nearest)), ...wanted]);
  return [
    ...(targets ?? []).filter(({ Peer, Datacenter }) => Peer !== '' || others.includes(Datacenter)),
    ...[...datacenters].map((Datacenter) => ({ Datacenter, Peer: '' })),
  ];
}

function executedBy(
  matches: QueryMatches,
  datacenter: string,
  limit: number,
  random: Random,
  failovers: number,
): ExecutedQuery {
  const ordered = inOrder(matches, random);
  return {
    service: matches.service.Service,
    nodes: limit > 0 ? ordered.slice(0, limit) : ordered,
    ttl: matches.dns.TTL,
    datacenter: matches.service.Peer ? '' : datacenter,
    peer: matches.service.Peer ?? '',
    failovers,
  };
}
