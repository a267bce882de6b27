/** The types and descriptions of the API's query and path parameters. */

import { anything, bool, int, listOf, type Notes, type Shape, text, uint64 } from '../shape.ts';

/** A repeatable parameter. */
const several = (doc: string, notes: Notes = {}) => listOf(text(), doc, notes);
/** A flag that is enabled by its presence. Its value is ignored. */
const presence = anything;

/**
 * If a name has different meanings in different operations, its key has a prefix and `json` holds the actual
 * name.
 */
export const QUERY_PARAMETERS = {
  'watch-health': several('Services whose instances are watched with their checks.', { json: 'health' }),
  'watch-index': text('The `id` of the last event, or an `X-Consul-Index`: goes on from there.', {
    json: 'index',
  }),
  'watch-kv': several('Prefixes of keys that are watched; empty: all keys.', { json: 'kv' }),
  'watch-service': several('Services whose instances are watched.', { json: 'service' }),
  'watch-services': presence('Watches the names of all services.', { json: 'services' }),
  'history-service': text('Only of this service.', { json: 'service' }),
  'history-node': text('Only of this node.', { json: 'node' }),
  'history-key': text('Only of this key, or when it ends in a slash of those below it.', { json: 'key' }),
  'history-kind': several(
    'Only `health`, `service`, `node`, `key`, `session`, `leader`, `config` or `acl`.',
    {
      json: 'kind',
    },
  ),
  'history-since': text('Only what is newer: a duration such as `2h`, or a time in RFC 3339.', {
    json: 'since',
  }),
  'history-until': text('Only what is not newer, said in the same ways.', { json: 'until' }),
  'history-limit': int('At most so many, up to 1000; 100 if not given.', { json: 'limit' }),
  'sd-service': several('Only these services; all if not given.', { json: 'service' }),
  accessor: text('Accessor of the token that is meant; without it, that of the request.'),
  acquire: text('Takes the lock on the key for this session.'),
  address: text('`host:port` of the server.'),
  authmethod: text('Only those of this auth method.'),
  by: text('`source` or `destination`.'),
  cached: presence("Lets the agent's cache answer."),
  cas: uint64('Does it only if this is still the index of the last change; 0: if it does not exist.'),
  connect: bool('Looks for proxies in place of the service.'),
  consistent: presence('The leader makes sure that it still leads before it answers.'),
  dc: text("The datacenter asked; the agent's own if not given."),
  destination: text('A service.'),
  dns: text('A DNS message in base64url.'),
  datacenter: text('The same as `dc`, and wins.'),
  enable: bool('On or off.'),
  expanded: presence('Adds all that the token links to.'),
  filter: text('A filter expression such as `ServiceMeta.team == core`.'),
  flags: uint64('A number kept with the value, below 2⁶⁴.'),
  format: text('`text` for words, `prometheus` for metrics in that format.'),
  hash: text('`X-Consul-ContentHash` of the last answer: waits until the service differs from it.'),
  id: text('ID of the server.'),
  index: uint64('`X-Consul-Index` of the last answer: waits until something is newer, for at most `wait`.'),
  'keep-id': presence('Makes it with the ID in the body, for what comes from another cluster.'),
  keys: presence('Lists keys without values.'),
  'local-only': bool('Asks no other server.'),
  logjson: presence('One JSON object a line.'),
  loglevel: text('`trace`, `debug`, `info`, `warn` or `err`.'),
  limit: int('At most so many instances; 0: all.'),
  max_stale: text('How old an answer may be, a duration; implies `stale`.'),
  name: text('Only events of this name; where DNS is asked, the name asked for.'),
  pem: bool('The certificates alone, one after the other.'),
  near: text('Sorts by distance from this node; `_agent`: the one that answers.'),
  node: text('Only for nodes whose name fits this regular expression.'),
  'node-meta': several('Only nodes with this metadata, `key:value`.'),
  note: text('Becomes the output of the check.'),
  peer: text('Only what was imported from this peer, which is nothing.'),
  passing: bool('Only instances whose checks all pass.'),
  policy: text('Only those that link to the policy of this ID.'),
  prune: presence('Forgets the member at once.'),
  raw: presence('The value itself.'),
  reason: text('Becomes the notes of the maintenance check.'),
  recurse: presence('All keys that begin with this one.'),
  'relay-factor': int('How many members repeat the request, 0 to 5.'),
  release: text('Gives the lock on the key back, if this session holds it.'),
  'replace-existing-checks': bool('Removes checks of the service that the request does not name.'),
  role: text('Only those that link to the role of this ID.'),
  seconds: int('How long, above 0 and at most 300; 30 if not given.'),
  segment: text('Only entries of this network segment.'),
  separator: text('With `keys`: cuts keys behind the first separator after the prefix.'),
  service: text('Only for agents with a service whose name fits this regular expression.'),
  servicename: text('Only those with an identity of this service.'),
  source: text('A service.'),
  stale: presence('Any server may answer.'),
  tag: several('Only with this tag.'),
  type: text('A DNS record type such as `SRV` or `1`; A if not given.'),
  wait: text('How long to wait for news, a duration; 5 minutes if not given, at most 10.'),
  wan: text('Not empty: the pool of servers of all datacenters.'),
} satisfies Record<string, Shape>;

export type QueryParameter = keyof typeof QUERY_PARAMETERS;

/**
 * Parameters that restrict an operation. An operation that does not support one rejects it, because ignoring
 * it would return or change more than intended. `node-meta` is exempt, because Consul's CLI also sends it
 * with single-node requests.
 */
export const LIMITING: readonly QueryParameter[] = [
  'acquire',
  'cas',
  'filter',
  'passing',
  'peer',
  'release',
  'segment',
  'tag',
];

export const PATH_PARAMETERS = {
  address: '`host` or `host:port`.',
  accessor: 'Accessor ID of a token.',
  check: 'ID of a check.',
  gateway: 'Name of a gateway service.',
  id: 'UUID.',
  key: 'A key, or with `recurse` and `keys` the beginning of keys. May hold slashes.',
  kind: 'A kind of configuration entry or token.',
  name: 'A name.',
  node: 'Name of a node.',
  query: 'ID or name of a prepared query.',
  service: 'Name of a service.',
  serviceId: 'ID of a service instance.',
  session: 'ID of a session.',
  state: '`any`, `passing`, `warning` or `critical`.',
} as const;
