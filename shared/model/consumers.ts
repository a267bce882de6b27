/** Schemas for the lookups that agents and gateways report, and for the consumers that the leader derives from them. */

import { bool, choice, float, int, listOf, optional, type Static, struct, text } from './schema.ts';

/** Per list in a report. */
export const MAX_REPORTED = 1000;
export const MAX_FIELD_LENGTH = 256;
export const REPORT_INTERVAL_MS = { min: 1000, max: 300_000 };

const short = (doc: string) => text(doc, { pattern: new RegExp(`^.{0,${MAX_FIELD_LENGTH}}$`, 's') });
const count = (doc: string) => int(doc, { min: 0 });
const time = (doc: string) => text(doc, { format: 'date-time' });

const Protocol = choice(
  '`doh` is DNS over HTTPS, `stream` is `/v1/watch`, and `prometheus` is `/v1/prometheus`.',
  'http',
  'dns',
  'doh',
  'stream',
  'prometheus',
);

const ReportedLookup = struct('The lookups of one name by one client.', {
  kind: choice('Whether the name is that of a service or of a prepared query.', 'service', 'query'),
  name: short('The name as the client sent it.'),
  datacenter: short('The datacenter that the client named, if any.'),
  protocol: Protocol,
  address: short("The client's address. Empty if unknown."),
  accessor: short("The accessor ID of the client's token. Empty if unknown."),
  count: count('The lookups since `sinceMs`.'),
  sinceMs: float("On the sender's own clock. It repeats if a report was not acknowledged."),
  watchers: count('The blocking queries and streams that are open.'),
  idleMs: count('The time since the last lookup.'),
  isSteady: bool('The client is watching, or was also in an earlier report.'),
});
export type ReportedLookup = Static<typeof ReportedLookup>;

const ReportedCaller = struct('The requests of one token from one address.', {
  address: short("The client's address. Empty if unknown."),
  accessor: short("The accessor ID of the client's token. Empty if unknown."),
  requests: count('HTTP requests and DNS queries.'),
  bytes: count('HTTP request and response bodies.'),
  delayed: count('The requests that waited for more than 100 ms.'),
  watchers: count('The blocking queries and streams that are open.'),
});

export const ConsumerReport = struct('The lookups that an agent or gateway has counted.', {
  name: short('The name of the agent or gateway.'),
  intervalMs: int('The time between its reports.', REPORT_INTERVAL_MS),
  periodMs: count('The time that the counts cover.'),
  hasDropped: bool('Some lookups did not fit in its table.'),
  gateways: listOf(short(''), 'The names, or else the addresses, of those that have used the agent.'),
  lookups: listOf(ReportedLookup, `At most ${MAX_REPORTED}.`),
  callers: optional(
    struct('The busiest callers, for all operations.', {
      periodMs: count('The time that their counts cover.'),
      busiest: listOf(ReportedCaller, `At most ${MAX_REPORTED}.`),
    }),
  ),
  wallMs: optional(int("The sender's clock, in Unix milliseconds.")),
});
export type ConsumerReport = Static<typeof ConsumerReport>;

const edge = {
  Service: text('The name that was looked up.'),
  Caller: text('The calling service. Empty if it is unknown or ambiguous, or the token cannot read it.'),
  Candidates: listOf(text(), 'If the caller is uncertain, the services that it may be. Empty above ten.'),
  IsGuess: optional(
    bool('`Caller` is only the service at the same address, where other programs may run too.'),
  ),
  LastSeen: time('The last lookup, or the last report of an open watcher.'),
};

const Consumer = struct('A client that looks a service up.', {
  ...edge,
  Address: text('Empty without `operator:read`.'),
  Accessor: text("The accessor ID of the client's token. Empty without `acl:read`."),
  Protocol,
  IsQuery: bool('It executes a prepared query.'),
  IsMonitor: optional(bool('It watches nearly every service, and is left out of `Dependencies`.')),
  Lookups: int('The total so far.'),
  PerMinute: float('The rate over about five minutes.'),
  Watchers: int('The open blocking queries and streams.'),
});
export type Consumer = Static<typeof Consumer>;

const Dependency = struct('The consumers of a service that have the same caller.', {
  ...edge,
  IsActive: bool(
    'The last lookup was within ten minutes. For a removed service: the lookups have continued since.',
  ),
});
export type Dependency = Static<typeof Dependency>;

export type Callers = Pick<Dependency, 'Caller' | 'Candidates' | 'IsGuess'>;

const ServiceHealth = choice(
  '`warning`: some instances fail or warn. `critical`: none is healthy. `missing`: none is registered.',
  'passing',
  'warning',
  'critical',
  'missing',
);
export type ServiceHealth = Static<typeof ServiceHealth>;

const ServiceRemoval = struct(
  'The consecutive deregistrations by one token that left a service without instances.',
  {
    FirstTime: time('Of the first deregistration.'),
    Time: time('Of the last one.'),
    FirstIndex: int(),
    Index: int(),
    Instances: int('The number of deregistered instances.'),
    By: optional(text('The author, as in the history. Needs `acl:read`.')),
  },
);
export type ServiceRemoval = Static<typeof ServiceRemoval>;

export const ConsumerList = struct(
  'Who looks services up, according to the leader.',
  {
    Consumers: listOf(
      Consumer,
      'Of the requested service, by watchers and then by rate. Empty if none was requested.',
    ),
    Dependencies: listOf(Dependency, 'Those of the requested service, or all. Latest first.'),
    Monitored: optional(listOf(Dependency, 'The same for monitors.')),
    Services: listOf(
      struct('', { Name: text(), Health: ServiceHealth, Removal: optional(ServiceRemoval) }),
      'The requested one first.',
    ),
    Since: time('The start of the count: the last election, or 24 hours ago.'),
    Gaps: listOf(text(), 'One sentence for each known reason why consumers may be missing.'),
  },
  { name: 'ConsumerList' },
);
export type ConsumerList = Static<typeof ConsumerList>;
