/** The scope of a request: the datacenter, namespace, partition, peer and sameness group whose data it concerns. */

import { type HeaderList, headerOf, onlyHeaders } from './message.ts';
import { hashed } from './secrets.ts';
import { queryValue } from './target.ts';

/** Each part is '' unless the request names it. That differs from `default`: the agent then uses its own or the token's. */
export interface Scope {
  readonly datacenter: string;
  readonly namespace: string;
  readonly partition: string;
  readonly peer: string;
  readonly samenessGroup: string;
}

export type ScopePart = keyof Scope;

interface Selectors {
  /** In the agents' order of precedence. Each overrides the header. */
  readonly parameters: readonly string[];
  /** The parameter that the gateway sends. */
  readonly sent: string;
  readonly header?: string;
}

const SELECTORS: Readonly<Record<ScopePart, Selectors>> = {
  datacenter: { parameters: ['datacenter', 'dc'], sent: 'dc' },
  namespace: { parameters: ['ns'], sent: 'ns', header: 'x-consul-namespace' },
  partition: { parameters: ['partition'], sent: 'partition', header: 'x-consul-partition' },
  peer: { parameters: ['peer'], sent: 'peer' },
  samenessGroup: { parameters: ['sameness-group', 'sg'], sent: 'sameness-group' },
};

/** The parts that an agent's own endpoints honour. */
export const AGENT_PARTS: readonly ScopePart[] = ['namespace', 'partition'];
/** The parts that reads of the catalog and of keys honour. */
export const CLUSTER_PARTS: readonly ScopePart[] = ['datacenter', ...AGENT_PARTS];
/** Reads of a service's instances honour these too. */
export const IMPORT_PARTS: readonly ScopePart[] = ['peer', 'samenessGroup'];

const CREDENTIALS: ReadonlySet<string> = new Set(['x-consul-token', 'authorization']);
const SCOPE_HEADERS: ReadonlySet<string> = new Set(
  Object.values(SELECTORS).flatMap(({ header }) => header ?? []),
);
/** Agents only send these, but relays echo them in requests. */
const RESPONSE_HEADERS: ReadonlySet<string> = new Set([
  'x-consul-contenthash',
  'x-consul-default-acl-policy',
  'x-consul-effective-consistency',
  'x-consul-index',
  'x-consul-knownleader',
  'x-consul-lastcontact',
  'x-consul-query-backend',
  'x-consul-reason',
  'x-consul-results-filtered-by-acls',
  'x-consul-translate-addresses',
]);

const UNSCOPED: Scope = { datacenter: '', namespace: '', partition: '', peer: '', samenessGroup: '' };

/** @param query raw, without the question mark */
export function scopeOf(query: string, headers: HeaderList = []): Scope {
  if (query === '' && !hasScopeHeader(headers)) return UNSCOPED;
  return {
    datacenter: partOf('datacenter', query, headers),
    namespace: partOf('namespace', query, headers),
    partition: partOf('partition', query, headers),
    peer: partOf('peer', query, headers),
    samenessGroup: partOf('samenessGroup', query, headers),
  };
}

/** True only if `scopeOf` has found no query and no header that may select a scope. */
export function isUnscoped(scope: Scope): boolean {
  return scope === UNSCOPED;
}

export function partOf(part: ScopePart, query: string, headers: HeaderList = []): string {
  const { parameters, header } = SELECTORS[part];
  for (const name of parameters) {
    const value = queryValue(query, name);
    if (value) return value;
  }
  return (header && headerOf(headers, header)) || '';
}

/** The encoded query parameters that select these parts of the scope. */
export function scopePairs(scope: Scope, parts: readonly ScopePart[]): string[] {
  if (scope === UNSCOPED) return [];
  return parts
    .filter((part) => scope[part] !== '')
    .map((part) => `${SELECTORS[part].sent}=${encodeURIComponent(scope[part].toWellFormed())}`);
}

/** Every query parameter that selects one of these parts. */
export function parametersOf(parts: readonly ScopePart[]): string[] {
  return parts.flatMap((part) => SELECTORS[part].parameters);
}

/** A later Consul or another edition may select its response by such a header. Proxies add others, such as request IDs. */
export function isUnknownConsulHeader(lowerName: string): boolean {
  return (
    lowerName.startsWith('x-consul-') &&
    !CREDENTIALS.has(lowerName) &&
    !SCOPE_HEADERS.has(lowerName) &&
    !RESPONSE_HEADERS.has(lowerName)
  );
}

/** Whether the header selects a part of the scope, or may. */
export function isScopeHeader(lowerName: string, value: string): boolean {
  return SCOPE_HEADERS.has(lowerName) ? value !== '' : isUnknownConsulHeader(lowerName);
}

/** Equal for requests whose headers select the same scope; '' if they select none. An unknown header's value may be secret. */
export function scopeHeadersKey(headers: HeaderList, selects = isScopeHeader): string {
  let key = '';
  for (let i = 0; i < headers.length; i += 2) {
    if (!maySelectScope(headers[i] as string)) continue;
    const [name, value] = [(headers[i] as string).toLowerCase(), headers[i + 1] as string];
    if (selects(name, value)) key += `\n${name}:${value}`;
  }
  return key && hashed(key);
}

function hasScopeHeader(headers: HeaderList): boolean {
  for (let i = 0; i < headers.length; i += 2) if (maySelectScope(headers[i] as string)) return true;
  return false;
}

/** Rules out the usual headers without the copy that `toLowerCase` makes. `x-consul-` has its hyphens at these places. */
function maySelectScope(name: string): boolean {
  return name[1] === '-' && name[8] === '-' && name !== 'X-Consul-Token' && name !== 'x-consul-token';
}

/**
 * The caller's headers that a request on its behalf carries: credentials, unknown headers of Consul, and these parts of
 * the scope.
 */
export function callerHeaders(headers: HeaderList, parts: readonly ScopePart[] = CLUSTER_PARTS): string[] {
  const unknown = headers
    .filter((_, i) => i % 2 === 0)
    .map((name) => name.toLowerCase())
    .filter(isUnknownConsulHeader);
  return onlyHeaders(
    headers,
    new Set([...CREDENTIALS, ...unknown, ...parts.flatMap((part) => SELECTORS[part].header ?? [])]),
  );
}
