/** Import sources: a running cluster (Proconsul, or Consul 1.8 or later) or a Consul snapshot file. */

import { readEntries } from '../../../../shared/client/kv.ts';
import { type ReadOptions, RequestError } from '../../../../shared/client/transport.ts';
import { watch } from '../../../../shared/client/watch.ts';
import { CONFIG_ENTRY_FIELDS } from '../../../../shared/model/config-entry-fields.ts';
import { INTENTIONS_KIND } from '../../../../shared/model/intention.ts';
import { type ApiClient, createApiClient } from '../../api-client.ts';
import { type CliIo, text, withErrorPrefix } from '../../command.ts';
import { type Contents, type Fields, intentionEntries, list } from './contents.ts';
import { snapshotContents } from './snapshot-contents.ts';

/** Groups of data that are read and watched together, in write order. */
const PARTS = {
  acl: ['policies', 'roles', 'authMethods', 'bindingRules', 'tokens'],
  config: ['configEntries', 'queries', 'autopilot'],
  kv: ['keys'],
  catalog: ['nodes'],
} as const satisfies Readonly<Record<string, readonly (keyof Contents)[]>>;
export type Part = keyof typeof PARTS;
export const ALL_PARTS = Object.keys(PARTS) as readonly Part[];

/** @throws Error for a name that is not in `all` */
export function partsOf<P extends string>(only: string, all: readonly P[]): readonly P[] {
  const selected = only === '' ? all : only.split(',');
  const unknown = selected.find((name) => !all.some((part) => part === name));
  if (unknown !== undefined) throw new Error(`Unknown value of -only: ${unknown}`);
  return all.filter((part) => selected.includes(part));
}

/** A client, or the path of a file. */
export type Source = ApiClient | string;

export const EMPTY_CONTENTS: Contents = {
  policies: [],
  roles: [],
  authMethods: [],
  bindingRules: [],
  tokens: [],
  configEntries: [],
  queries: [],
  autopilot: [],
  keys: [],
  nodes: [],
};

const SETTINGS = ['token', 'token-file', 'ca-file', 'client-cert', 'client-key', 'tls-server-name'] as const;

/** Connection flags for the source cluster. Environment variables apply only to the target. */
export const OLD_FLAGS = {
  'old-token': text('ACL token for the old cluster.'),
  'old-token-file': text("Read the old cluster's token from this file. Takes precedence over -old-token."),
  'old-ca-file': text('Path to a CA file for the old cluster.'),
  'old-client-cert': text('Path to a client certificate for the old cluster.'),
  'old-client-key': text('Path to the key of that certificate.'),
  'old-tls-server-name': text("The name in the old cluster's certificate."),
};

/** @param at `host:port`, a URL, or the path of a snapshot file */
export async function oldSource(
  at: string,
  flags: Readonly<Record<keyof typeof OLD_FLAGS, string>>,
  io: CliIo,
): Promise<Source> {
  return isAddress(at) ? oldClient(at, flags, io) : at;
}

export function oldClient(
  at: string,
  flags: Readonly<Record<keyof typeof OLD_FLAGS, string>>,
  io: CliIo,
): Promise<ApiClient> {
  const given = SETTINGS.map((name) => [name, flags[`old-${name}`]] as const).filter(
    ([, value]) => value !== '',
  );
  return createApiClient(new Map([['http-addr', at], ...given]), { ...io, env: {} });
}

export function isAddress(at: string): boolean {
  return /^(?:https?|unix):\/\//i.test(at) || /^[^/]+:\d+$/.test(at);
}

/**
 * @throws Error `Error reading <whose>: …` for a missing permission, an unreachable agent or a corrupt file
 */
export function contentsOf(source: Source, parts: readonly Part[], label: string): Promise<Contents> {
  return withErrorPrefix(`Error reading ${label}`, read(source, parts));
}

async function read(source: Source, parts: readonly Part[]): Promise<Contents> {
  let contents = EMPTY_CONTENTS;
  if (typeof source === 'string') {
    const all = await snapshotContents(source);
    const wanted = new Set<string>(parts.flatMap((part) => PARTS[part]));
    return Object.assign(
      {},
      all,
      Object.fromEntries(Object.entries(EMPTY_CONTENTS).filter(([name]) => !wanted.has(name))),
    );
  }
  for (const part of parts) contents = { ...contents, ...(await READERS[part](source)) };
  // Checked after reading, to detect a token that was revoked in the meantime.
  await checkPermissions(source, parts);
  return contents;
}

/** The permissions required to read all of a part, including its secrets. */
const REQUIRED_PERMISSIONS: Readonly<Record<Part, readonly Permission[]>> = {
  acl: [{ Resource: 'acl', Access: 'write' }],
  config: [{ Resource: 'acl', Access: 'write' }],
  kv: [{ Resource: 'key', Access: 'read' }],
  catalog: [
    { Resource: 'node', Access: 'read' },
    { Resource: 'service', Access: 'read' },
  ],
};

/**
 * Lists silently omit items that the token cannot read. These would look deleted and be removed from the
 * target.
 */
export function checkPermissions(client: ApiClient, parts: readonly Part[]): Promise<void> {
  return requirePermissions(
    client,
    parts.flatMap((part) => REQUIRED_PERMISSIONS[part]),
  );
}

export interface Permission {
  readonly Resource: string;
  readonly Access: string;
  /** The name of one node, service or key. Default: all. */
  readonly Segment?: string;
}

/** @throws Error that names a missing permission, or RequestError for an unknown token */
export async function requirePermissions(client: ApiClient, needs: readonly Permission[]): Promise<void> {
  try {
    const asked = needs.map((need) => ({ Segment: '', ...need }));
    const decisions = list(await client.write('POST', '/v1/internal/acl/authorize', {}, asked));
    const missing = decisions.find(({ Allow }) => Allow !== true);
    if (missing !== undefined)
      throw new Error(
        `the token must have ${missing.Resource}:${missing.Access} for ${missing.Segment || 'everything'}`,
      );
  } catch (error) {
    if (!hasNoAcls(error)) throw error;
  }
}

/** Yields whenever a key may have changed. */
export function watchKeys(
  client: ApiClient,
  io: CliIo,
  onRetry: (error: unknown) => void,
): AsyncGenerator<unknown> {
  // Listing top-level prefixes gives a small response whose index covers all keys.
  const keys = (each: ReadOptions) => readEntries(client, '/v1/kv/', { keys: true, separator: '/' }, each);
  return watch(keys, { signal: io.interrupted, onRetry }, client.env);
}

/** Yields whenever a node, service or check may have changed. */
export function watchCatalog(
  client: ApiClient,
  io: CliIo,
  onRetry: (error: unknown) => void,
): AsyncGenerator<unknown> {
  const nodes = (each: ReadOptions) => client.read('/v1/internal/ui/nodes', {}, each);
  return watch(nodes, { signal: io.interrupted, onRetry }, client.env);
}

function hasNoAcls(error: unknown): boolean {
  return error instanceof RequestError && error.reason === 'ACL support disabled';
}

const READERS: Readonly<Record<Part, (client: ApiClient) => Promise<Partial<Contents>>>> = {
  acl: readAcl,
  config: readConfig,
  kv: async (client) => ({ keys: (await readEntries<Fields>(client, '/v1/kv/', { recurse: true })).value }),
  catalog: readCatalog,
};

/** The second request returns a consistent view of nodes, services and checks, but lacks node indexes and localities. */
async function readCatalog(client: ApiClient): Promise<Partial<Contents>> {
  const listed = list(await client.get('/v1/catalog/nodes'));
  const extras = new Map(listed.map(({ Locality, ModifyIndex, Node }) => [Node, { Locality, ModifyIndex }]));
  const nodes = list(await client.get('/v1/internal/ui/nodes'));
  return { nodes: nodes.map((node) => ({ ...node, ...extras.get(node.Node) })) };
}

async function readAcl(client: ApiClient): Promise<Partial<Contents>> {
  const listed = async (name: string) => list(await client.get(`/v1/acl/${name}`));
  /** Reads each object individually, because lists omit rules, secrets and configurations. */
  const readEach = async (lists: string, one: string, idOf: (item: Fields) => unknown) =>
    inParallel(await listed(lists), (item) =>
      client.get<Fields>(`/v1/acl/${one}/${encodeURIComponent(String(idOf(item)))}`),
    );
  try {
    return {
      policies: await readEach('policies', 'policy', ({ ID }) => ID),
      roles: await listed('roles'),
      authMethods: await readEach('auth-methods', 'auth-method', ({ Name }) => Name),
      bindingRules: await listed('binding-rules'),
      tokens: await readEach('tokens', 'token', ({ AccessorID }) => AccessorID),
    };
  } catch (error) {
    if (hasNoAcls(error)) return {};
    throw error;
  }
}

async function readConfig(client: ApiClient): Promise<Partial<Contents>> {
  const entriesOf = async (kind: string): Promise<readonly Fields[]> => {
    try {
      return list(await client.get(`/v1/config/${kind}`));
    } catch (error) {
      if (!(error instanceof RequestError && error.reason.includes('invalid config entry kind'))) throw error;
      // Before Consul 1.9, intentions were not config entries.
      const isOldTable = kind === INTENTIONS_KIND;
      return isOldTable ? intentionEntries(list(await client.get('/v1/connect/intentions'))) : [];
    }
  };
  return {
    configEntries: (await inParallel(Object.keys(CONFIG_ENTRY_FIELDS), entriesOf)).flat(),
    queries: list(await client.get('/v1/query')),
    autopilot: [await client.get<Fields>('/v1/operator/autopilot/configuration')],
  };
}

const MAX_CONCURRENCY = 16;

/** Maps with bounded concurrency and preserves order. Rejects on the first failure. */
export async function inParallel<T, R>(items: readonly T[], work: (item: T) => Promise<R>): Promise<R[]> {
  const results: R[] = [];
  const left = items.entries();
  const worker = async () => {
    for (const [at, item] of left) results[at] = await work(item);
  };
  await Promise.all(Array.from({ length: MAX_CONCURRENCY }, worker));
  return results;
}
