/** `PreparedQuery.*`. */

import { type AdmitsKey, ANY_KEY, keysHeldBy } from '../../../shared/catalog/meta-keys.ts';
import { metadataProblem } from '../../../shared/catalog/metadata.ts';
import { INDEX_IS_STALE, notFound, refused } from '../../../shared/errors.ts';
import { DurationSyntaxError, parseDurationNs } from '../../../shared/formats/durations.ts';
import type {
  PreparedQuery,
  PreparedQueryDefinition,
  QueryMatches,
} from '../../../shared/model/prepared-query.ts';
import { withinDeadline } from '../../lib/deadline.ts';
import { PatternError, tooLarge } from '../../lib/filter/pattern.ts';
import { compileGroups } from '../../lib/filter/template-pattern.ts';
import type { Steps } from '../../lib/steps.ts';
import type { ReadEndpoint } from '../../rpc/endpoint.ts';
import {
  preparedQueryApply,
  preparedQueryExecute,
  preparedQueryExecuteRemote,
  preparedQueryExplain,
  preparedQueryGet,
  preparedQueryList,
  type QueryApplyArgs,
} from '../../rpc/endpoints.ts';
import { type Records, selectRecords } from '../../rpc/query-order.ts';
import { prefixed, Refusal } from '../../state/change.ts';
import {
  allQueries,
  deleteQuery,
  findQuery,
  resolveQuery,
  sessionProblem,
  setQuery,
} from '../../state/prepared-queries/prepared-queries.ts';
import { queryMatches } from '../../state/prepared-queries/query-matches.ts';
import { compileLogged } from '../../state/prepared-queries/stored-pattern.ts';
import { type QueryResult, resultFrom } from '../../state/query-result.ts';
import type { Tables } from '../../state/tables.ts';
import { topic } from '../../state/topics.ts';
import { type Command, logCommand } from '../commands/commands.ts';
import type { HandlerContext, ReadHandler } from '../handlers.ts';
import { undoableMeta } from '../meta-key-admission.ts';
import { readFromTables, writeByCommand } from './define.ts';
import { freeId } from './free-id.ts';

const UNKNOWN = 'Query not found';
const REDACTED_TOKEN = '<hidden>';

/** Distance sorting applies only in the originating datacenter. */
const NOT_NEAR = { near: '', agentNode: '', sourceAddress: '' };

const querySet = logCommand(
  'query-set',
  (change, { query, cas }: { query: PreparedQueryDefinition; cas?: number }) => {
    if (cas !== undefined && findQuery(change.tables, query.ID)?.ModifyIndex !== cas)
      throw new Refusal(INDEX_IS_STALE);
    prefixed('raft apply failed: ', () => setQuery(change, query));
    return query.ID;
  },
);
const queryDeleted = logCommand('query-delete', (change, { id }: { id: string }) => {
  deleteQuery(change, id);
  return id;
});

export const preparedQueryHandlers = [
  readFromTables(preparedQueryGet, (tables, args) => {
    const query = findQuery(tables, args.id);
    if (query === undefined) throw notFound(UNKNOWN);
    return resultFrom(['prepared-queries'], [topic.query(args.id)], [query]);
  }),
  readFromTables(preparedQueryList, allQueries),
  readFromTables(preparedQueryExplain, (tables, args) => ({
    value: resolved(tables, args.query),
    indexOf: () => 1,
    topics: [topic.queries],
  })),
  execution(preparedQueryExecute, (tables, args, earlier) => {
    const query = resolved(tables, args.query);
    return queryMatches(tables, query.Service, query.DNS, args.connect, args, earlier);
  }),
  execution(preparedQueryExecuteRemote, (tables, args, earlier) =>
    queryMatches(tables, { ...args.service, Near: '' }, args.dns, args.connect, NOT_NEAR, earlier),
  ),
  {
    ownershipKeys: (args: QueryApplyArgs) => {
      const id = args.op === 'delete' ? args.id : args.query.ID;
      return id === '' ? [] : [`query ${id.toLowerCase()}`];
    },
    ...writeByCommand(preparedQueryApply, [querySet, queryDeleted], applyCommand),
  },
];

function execution<Args extends { readonly records?: Records }>(
  endpoint: ReadEndpoint<Args, QueryMatches>,
  query: (
    tables: Tables,
    args: Args,
    earlier?: QueryResult<QueryMatches>,
  ) => Steps<QueryResult<QueryMatches>>,
): ReadHandler<Args, QueryMatches> {
  return {
    endpoint,
    query,
    derive: query,
    sample: ({ records, ...args }) =>
      records && { args, draw: (matches, random) => selectRecords(matches, records, random) },
  };
}

function resolved(tables: Tables, nameOrId: string): PreparedQuery {
  const query = resolveQuery(tables, nameOrId);
  if (query === undefined) throw notFound(UNKNOWN);
  return query;
}

/** @throws ConsulError with Consul's messages and validation order */
function applyCommand(args: QueryApplyArgs, context: HandlerContext, tables: Tables): Command<string> {
  if (args.op === 'delete') {
    refuseUnknown(tables, args.id);
    return queryDeleted({ id: args.id });
  }
  const { cas, keepsId = false, op, query } = args;
  if (op === 'create' && query.ID !== '' && !keepsId) {
    throw refused('ID must be empty when creating a new prepared query');
  }
  if (op === 'update') refuseUnknown(tables, query.ID);
  const present = op === 'update' ? findQuery(tables, query.ID)?.Service.ServiceMeta : undefined;
  const earlier = keepsId || cas !== undefined ? undoableMeta(tables, 'query', query.ID.toLowerCase()) : [];
  const problem = problemOf(query, context.extendedMetaKeys ? ANY_KEY : keysHeldBy(present, ...earlier));
  if (problem !== undefined) throw refused(`Invalid prepared query: ${problem}`);
  // Apply checks this again. Checking here keeps requests that need no permission from growing the log.
  const ofSession = sessionProblem(tables, query.Session);
  if (ofSession !== undefined) throw refused(`raft apply failed: ${ofSession}`);
  refuseBadPattern(query);
  if (op === 'update') return querySet({ query, ...(cas !== undefined && { cas }) });
  // An ID takes precedence over an equal name.
  const isTaken = (id: string) =>
    (findQuery(tables, id) ?? tables.preparedQueriesByName.get(id.toLowerCase())) !== undefined;
  const ID = freeId(query.ID, 'Prepared Query: ID', isTaken, context.env.random);
  return querySet({ query: { ...query, ID } });
}

/** Every server compiles a logged pattern without a deadline, at every replay. The errors are those of apply. */
function refuseBadPattern({ Template: { Type, Regexp } }: PreparedQueryDefinition): void {
  if (Type === '' || Regexp === '') return;
  try {
    // Apply would store a pattern that is only too deep, so the second call refuses that.
    withinDeadline(
      () => compileLogged(Regexp) ?? compileGroups(Regexp),
      () => tooLarge(Regexp),
    );
  } catch (thrown) {
    if (!(thrown instanceof PatternError)) throw thrown;
    throw refused(`raft apply failed: failed compiling template: Bad Regexp: ${thrown.message}`);
  }
}

function refuseUnknown(tables: Tables, id: string): void {
  try {
    if (findQuery(tables, id) !== undefined) return;
  } catch (thrown) {
    if (thrown instanceof Refusal) throw refused(`Prepared Query lookup failed: ${thrown.message}`);
    throw thrown;
  }
  throw refused(`Cannot modify non-existent prepared query: '${id}'`);
}

function problemOf(query: PreparedQueryDefinition, admits: AdmitsKey): string | undefined {
  const { Service: service } = query;
  if (query.Name === '' && query.Template.Type === '' && query.Session === '') {
    return 'Must be bound to a session';
  }
  if (query.Token === REDACTED_TOKEN) {
    return `Bad Token '${REDACTED_TOKEN}', it looks like a query definition with a redacted token was submitted`;
  }
  if (service.Service === '') return 'Must provide a Service name to query';
  const { NearestN: nearest, Datacenters: datacenters, Targets: targets } = service.Failover;
  if (service.SamenessGroup) return 'sameness-groups are an enterprise-only feature';
  if ((targets?.length ?? 0) > 0 && (nearest !== 0 || (datacenters?.length ?? 0) > 0)) {
    return 'Targets cannot be populated with NearestN or Datacenters';
  }
  if (nearest < 0) return `Bad NearestN '${nearest}', must be >= 0`;
  const nodeMeta = metadataProblem(service.NodeMeta, true);
  if (nodeMeta !== undefined) return `Invalid NodeMeta filter: ${nodeMeta}`;
  const serviceMeta = metadataProblem(service.ServiceMeta, true, admits);
  if (serviceMeta !== undefined) return `Invalid ServiceMeta filter: ${serviceMeta}`;
  return ttlProblem(query.DNS.TTL);
}

function ttlProblem(ttl: string): string | undefined {
  if (ttl === '') return undefined;
  try {
    const ns = parseDurationNs(ttl);
    return ns < 0 ? `DNS TTL '${ns}', must be >=0` : undefined;
  } catch (thrown) {
    if (thrown instanceof DurationSyntaxError) return `Bad DNS TTL '${ttl}': ${thrown.message}`;
    throw thrown;
  }
}
