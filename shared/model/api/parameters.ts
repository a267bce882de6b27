/** The types and descriptions of the API's query and path parameters. */

import { AgentService } from '../agent.ts';
import { HealthCheck } from '../catalog.ts';
import { type Annotations, anything, bool, int, listOf, type Schema, text, uint64 } from '../schema.ts';

/** A repeatable parameter. */
const several = (doc: string, notes: Annotations = {}) => listOf(text(), doc, notes);
/** A flag that is enabled by its presence. Its value is ignored. */
const presence = anything;

/**
 * If a name has different meanings in different operations, its key has a prefix and `json` holds the actual
 * name.
 */
export const QUERY_PARAMETERS = {
  'watch-health': several('Services whose instances are watched with their checks.', { json: 'health' }),
  'watch-index': text('Resumes after this event `id` or `X-Consul-Index`.', {
    json: 'index',
  }),
  'watch-kv': several('Key prefixes to watch. An empty value watches all keys.', { json: 'kv' }),
  'watch-service': several('Services whose instances are watched.', { json: 'service' }),
  'watch-services': presence('Watches the names of all services.', { json: 'services' }),
  'batch-index': several('One index for each `path`. Blocks until any of the results changes.', {
    json: 'index',
  }),
  'batch-path': several(
    'The percent-encoded paths to read, at most 100. The other parameters apply to each.',
    { json: 'path' },
  ),
  'history-service': text('Filters by service.', { json: 'service' }),
  'history-node': text('Filters by node.', { json: 'node' }),
  'history-key': text('Filters by key, or by prefix if it ends with a slash.', { json: 'key' }),
  'history-kind': several(
    'Filters by kind: `health`, `service`, `node`, `key`, `session`, `leader`, `config` or `acl`.',
    {
      json: 'kind',
    },
  ),
  'history-since': text('Start of the time range: a duration such as `2h`, or an RFC 3339 time.', {
    json: 'since',
  }),
  'health-meta': several('The keys of service metadata to export.', { json: 'meta' }),
  'health-summary': presence('Omits the series of single instances and checks.', { json: 'summary' }),
  'history-until': text('End of the time range, in the same format as `since`.', { json: 'until' }),
  'history-limit': int('Maximum number of entries, up to 1000. Default: 100.', { json: 'limit' }),
  'history-q': text(
    'Filters by the name of a service, or the ID or address of an instance or the address of a node. A port is ignored.',
    { json: 'q' },
  ),
  'history-text': text(
    'Filters by words, each of which must be part of an entry, ignoring case. A prefix selects one field: `service:`, `id:`, `address:`, `node:`, `key:`, `action:`, `by:` or `detail:`. Needs protocol level 11. Older agents ignore it.',
    { json: 'text' },
  ),
  cursor: text('The `Next` of the previous page, which had the same filters.'),
  'undo-kind': several('Filters by kind: `key`, `service`, `query`, `policy` or `role`.', { json: 'kind' }),
  'min-index': int('Selects writes from this Raft index on.'),
  'max-index': int('Selects writes up to this Raft index.'),
  'undo-author': text("Filters by accessor ID, or by the history's `By`. Another token's needs `acl:read`.", {
    json: 'author',
  }),
  'meta-labels': presence(
    'Adds service metadata as target labels, and restores targets applied from a `file_sd` file.',
  ),
  'sd-service': several('The services to include. Default: all.', { json: 'service' }),
  'sd-port': text('Makes this one of the named `Ports` the target, and omits instances without it.', {
    json: 'port',
  }),
  'imported-peer': text(
    'In front of Consul, selects the instances imported from this peer. Name the services.',
    { json: 'peer' },
  ),
  partition: text('In front of Consul Enterprise, the admin partition.'),
  'sameness-group': text('In front of Consul Enterprise, the sameness group. Name the services.'),
  accessor: text("Accessor ID of the token to check. Default: the request's token."),
  acquire: text("Acquires the key's lock for this session."),
  'add-tag': several('Adds a tag, unless the service has it.'),
  address: text('`host:port` of the server.'),
  authmethod: text('Filters by auth method.'),
  by: text('`source` or `destination`.'),
  cached: presence("Allows a response from the agent's cache."),
  cas: uint64(
    'Check-and-set: applies the change only if this is the current `ModifyIndex`. 0 requires that the object does not exist. For a global ACL object, use its index in the primary datacenter.',
  ),
  connect: bool('Returns mesh-capable instances, such as proxies, for the service.'),
  consistent: presence('Makes the leader verify its leadership before it responds.'),
  dc: text("The target datacenter. Default: the agent's datacenter."),
  destination: text('A service name.'),
  dns: text('A DNS message in base64url.'),
  datacenter: text('An alias of `dc` that takes precedence over it.'),
  enable: bool('Enables or disables maintenance mode.'),
  for: text('Ends maintenance after this duration, such as `2h`. Consul ignores it.'),
  expanded: presence("Includes the token's resolved policies and roles."),
  filter: text('A filter expression such as `ServiceMeta.team == core`.'),
  flags: uint64('An opaque unsigned 64-bit number stored with the value.'),
  format: text(
    '`text` for a plain-text health status, or `prometheus` for metrics in the Prometheus format.',
  ),
  hash: text("The previous response's `X-Consul-ContentHash`. Blocks until the service changes."),
  id: text('ID of the server.'),
  index: uint64(
    "The previous response's `X-Consul-Index`. Blocks until the result changes or `wait` elapses.",
  ),
  'keep-id': presence('Creates the object with the ID in the body, for imports from another cluster.'),
  keys: presence('Lists keys without values.'),
  'local-only': bool('Restricts the request to the local datacenter.'),
  logjson: presence('Writes one JSON object per line.'),
  loglevel: text('`trace`, `debug`, `info`, `warn` or `err`.'),
  limit: int('Maximum number of instances. 0 means unlimited.'),
  'max-bytes': int(
    'The budget for all versions under the prefix, 1 KiB to 64 MiB. Default: unchanged, initially 8 MiB.',
  ),
  max_stale: text('The maximum staleness, as a duration. Implies `stale`.'),
  restored: presence(
    'Set by `undo`. A floating service is restored as it was, even if it describes the wrong machine.',
  ),
  missing: presence('Only the lookups of names without an instance.'),
  name: text('The event name to filter by, or the domain name of a DNS query.'),
  pem: bool('Returns only the concatenated PEM certificates.'),
  near: text('Sorts by round-trip time from this node. `_agent` means the responding agent.'),
  node: text('Targets only nodes whose name matches this regular expression.'),
  'node-meta': several('Filters by node metadata, given as `key:value`.'),
  note: text('Becomes the output of the check.'),
  peer: text('Selects data imported from this peer. The result is empty because peering is not supported.'),
  passing: bool('Only instances whose checks all pass.'),
  policy: text('Filters by linked policy ID.'),
  prune: presence('Removes the member from the member list immediately.'),
  raw: presence('Returns the raw value instead of JSON.'),
  reason: text('Becomes the notes of the maintenance check.'),
  recurse: presence('Treats the key as a prefix.'),
  'relay-factor': int('The number of members that relay each response, 0 to 5.'),
  release: text("Releases the key's lock if this session holds it."),
  'remove-tag': several('Removes a tag, if the service has it.'),
  'replace-existing-checks': bool('Removes checks of the service that the request does not name.'),
  role: text('Filters by linked role ID.'),
  seconds: int('Duration in seconds, 1 to 300. Default: 30.'),
  segment: text('Filters by network segment.'),
  separator: text('With `keys`, truncates each key after the first separator that follows the prefix.'),
  service: text('Targets only agents with a service whose name matches this regular expression.'),
  'service-id': text('Returns only instances with this ID.'),
  mistaken: presence('Returns only instances whose registration is probably a mistake.'),
  'service-name': text('Returns only instances of this service.'),
  servicename: text('Filters by service identity.'),
  source: text('A service name.'),
  stale: presence('Allows any server to respond, possibly with stale data.'),
  tag: several('Filters by tag.'),
  type: text('A DNS record type such as `SRV` or `1`; A if not given.'),
  version: int('The version to restore. Default: the previous one.'),
  'watch-port': presence("Lets the agent connect to the instance's port, which crash detection needs."),
  hold: text('Set by gateways: `opened` or `closed`, the event of a held request.'),
  wait: text('Maximum duration of a blocking query. Default: 5 minutes. Limit: 10 minutes.'),
  wan: text('Any non-empty value selects the WAN gossip pool.'),
} satisfies Record<string, Schema>;

export type QueryParameter = keyof typeof QUERY_PARAMETERS;

/**
 * Parameters that restrict an operation. An operation that does not support one rejects it, because ignoring
 * it would return or change more than intended. `node-meta` is exempt, because Consul's CLI also sends it
 * with single-node requests.
 */
export const RESTRICTING_PARAMETERS: readonly Restriction[] = [
  { name: 'acquire', example: 'PUT /v1/kv/KEY?acquire=SESSION' },
  { name: 'cas', example: 'PUT /v1/kv/KEY?cas=INDEX' },
  { name: 'filter', example: 'GET /v1/health/service/NAME?filter=EXPRESSION' },
  {
    name: 'passing',
    example: 'GET /v1/health/service/NAME?passing',
    filters: new Map([[HealthCheck, 'Status == passing']]),
  },
  { name: 'peer', example: 'GET /v1/health/service/NAME?peer=PEER' },
  { name: 'release', example: 'PUT /v1/kv/KEY?release=SESSION' },
  { name: 'segment', example: 'GET /v1/coordinate/nodes?segment=SEGMENT' },
  {
    name: 'tag',
    example: 'GET /v1/health/service/NAME?tag=TAG',
    filters: new Map<Schema, string>([
      [HealthCheck, '"TAG" in ServiceTags'],
      [AgentService, '"TAG" in Tags'],
    ]),
  },
];

/** A restricting parameter, with the remedies that the refusal of a read names. */
export interface Restriction {
  readonly name: QueryParameter;
  /** A request that supports the parameter. */
  readonly example: `${'GET' | 'PUT'} /v1/${string}?${string}`;
  /** The equivalent `filter` expression, by the schema of the listed items. */
  readonly filters?: ReadonlyMap<Schema, string>;
}

export const PATH_PARAMETERS = {
  address: '`host` or `host:port`.',
  accessor: 'Accessor ID of a token.',
  check: 'ID of a check.',
  gateway: 'Name of a gateway service.',
  id: 'UUID.',
  key: 'A key, or a prefix with `recurse` and `keys`. May contain slashes.',
  kind: 'A kind of configuration entry or token.',
  name: 'A name.',
  node: 'Name of a node.',
  prefix: 'A key prefix. May contain slashes, and is empty for all keys.',
  query: 'ID or name of a prepared query.',
  service: 'Name of a service.',
  serviceId: 'ID of a service instance.',
  session: 'ID of a session.',
  state: '`any`, `passing`, `warning` or `critical`.',
} as const;
