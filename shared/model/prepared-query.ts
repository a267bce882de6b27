/** Wire schemas for prepared queries. */

import { HealthEntry, INDEXES, SINCE_1_16 } from './catalog.ts';
import { bool, int, listOf, mapOf, needed, orNull, type Static, struct, text } from './shape.ts';

export const QueryService = struct(
  'What a prepared query looks for.',
  {
    Service: needed(text()),
    SamenessGroup: text('Refused: there are none.', SINCE_1_16),
    Failover: struct('', {
      NearestN: int('How many of the nearest other datacenters are tried.'),
      Datacenters: orNull(listOf(text(), 'Tried after those, in this order.')),
      Targets: orNull(
        listOf(
          struct('', { Peer: text('Never has anything: there are no peers.'), Datacenter: text() }),
          'Instead of both: tried in this order.',
          SINCE_1_16,
        ),
      ),
    }),
    OnlyPassing: bool('Warnings disqualify too.'),
    IgnoreCheckIDs: orNull(listOf(text(), "Checks that don't count.")),
    Near: text('A node name, `_agent`, `_ip` or nothing.'),
    Tags: orNull(listOf(text(), 'All must be there, any case; `!x`: must not.')),
    NodeMeta: orNull(mapOf(text())),
    ServiceMeta: orNull(mapOf(text())),
    Connect: bool(),
    Peer: text('Looks for what was imported from it, which is nothing.', SINCE_1_16),
  },
  { name: 'QueryService' },
);
export type QueryService = Static<typeof QueryService>;
export type QueryFailover = QueryService['Failover'];

const query = {
  ID: text(),
  Name: text(),
  Session: text('The query ends with it.'),
  Token: text(),
  Template: struct('', {
    Type: needed(text('Empty: it is no template.')),
    Regexp: text(),
    RemoveEmptyTags: bool(),
  }),
  Service: needed(QueryService),
  DNS: struct('', { TTL: text('A duration, or nothing.') }),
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
  Backend: int('0: the answer comes from a query.'),
  ResultsFilteredByACLs: bool(),
};

export const QueryResult = struct(
  'What a prepared query found.',
  {
    Service: text(),
    Nodes: listOf(HealthEntry),
    DNS: struct('', { TTL: text() }),
    Datacenter: text('The one that answered; empty when a peer was asked last.'),
    PeerName: text('The peer that was asked last.'),
    Failovers: int('How many others were tried after the first.'),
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
