/** Wire schemas for prepared queries. */

import { HealthEntry, INDEXES, SINCE_1_16 } from './catalog.ts';
import { bool, int, listOf, mapOf, orNull, required, type Static, struct, text } from './schema.ts';

export const QueryService = struct(
  'The service selection of a prepared query.',
  {
    Service: required(text()),
    SamenessGroup: text('Rejected, because sameness groups are not supported.', SINCE_1_16),
    Failover: struct('', {
      NearestN: int('How many of the nearest other datacenters are tried.'),
      Datacenters: orNull(listOf(text(), 'Datacenters to try in order after the nearest ones.')),
      Targets: orNull(
        listOf(
          struct('', {
            Peer: text('Never returns instances, because peering is not supported.'),
            Datacenter: text(),
          }),
          'Failover targets to try in order, instead of `NearestN` and `Datacenters`.',
          SINCE_1_16,
        ),
      ),
    }),
    OnlyPassing: bool('Also excludes instances with a warning check.'),
    IgnoreCheckIDs: orNull(listOf(text(), 'IDs of checks to ignore when filtering by health.')),
    Near: text('A node name, `_agent`, `_ip` or empty.'),
    Tags: orNull(listOf(text(), 'Required tags, case-insensitive. A `!` prefix excludes a tag.')),
    NodeMeta: orNull(mapOf(text())),
    ServiceMeta: orNull(mapOf(text())),
    Connect: bool(),
    Peer: text(
      'Selects instances imported from this peer. There are none, because peering is not supported.',
      SINCE_1_16,
    ),
  },
  { name: 'QueryService' },
);
export type QueryService = Static<typeof QueryService>;
export type QueryFailover = QueryService['Failover'];

const query = {
  ID: text(),
  Name: text(),
  Session: text('The query is deleted when this session is invalidated.'),
  Token: text(),
  Template: struct('', {
    Type: required(text('Empty if the query is not a template.')),
    Regexp: text(),
    RemoveEmptyTags: bool(),
  }),
  Service: required(QueryService),
  DNS: struct('', { TTL: text('A duration, or empty.') }),
};

export const PreparedQueryDefinition = struct('A prepared query.', query, {
  name: 'QueryRequest',
  drops: Object.keys(INDEXES),
});
export type PreparedQueryDefinition = Static<typeof PreparedQueryDefinition>;

export const PreparedQuery = struct('A prepared query.', { ...query, ...INDEXES }, { name: 'PreparedQuery' });
export type PreparedQuery = Static<typeof PreparedQuery>;

/** Query metadata that these non-blocking reads embed in the response body. */
export const EMBEDDED_META = {
  Index: int('', { min: 0 }),
  LastContact: int('Nanoseconds.', { min: 0 }),
  KnownLeader: bool(),
  ConsistencyLevel: text(),
  NotModified: bool(),
  Backend: int('Always 0, the blocking-query backend.'),
  ResultsFilteredByACLs: bool(),
};

export const QueryResult = struct(
  'The result of a prepared query.',
  {
    Service: text(),
    Nodes: listOf(HealthEntry),
    DNS: struct('', { TTL: text() }),
    Datacenter: text('The datacenter that produced the result. Empty if the last target was a peer.'),
    PeerName: text('The peer name, if the last target was a peer.'),
    Failovers: int('The number of failover targets that were tried.'),
    ...EMBEDDED_META,
  },
  { name: 'QueryResult' },
);
export type QueryResult = Static<typeof QueryResult>;

export const QueryExplanation = struct(
  'A prepared query as it would be executed for one name, templates filled in.',
  { Query: PreparedQuery, ...EMBEDDED_META },
  { name: 'QueryExplanation' },
);
export type QueryExplanation = Static<typeof QueryExplanation>;

/** The result of executing a query in one datacenter, before sorting and failover. */
export interface QueryMatches {
  /** With templates filled in. */
  readonly service: QueryService;
  readonly dns: PreparedQuery['DNS'];
  /** The matching healthy instances, ordered by node and service ID. */
  readonly nodes: readonly HealthEntry[];
  /**
   * Each instance's rank by distance from `near`, with ties sharing a rank. Null if no distances are known.
   */
  readonly ranks: readonly number[] | null;
  /** The node to sort first, or ''. */
  readonly near: string;
  /** The query needs the client's address. The caller must repeat it with `sourceAddress`. */
  readonly wantsSource: boolean;
}
