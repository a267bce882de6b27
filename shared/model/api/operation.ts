/** The description of an HTTP API operation, and helpers to declare one. */

import { MIN_PEER_LEVEL, type ProtocolLevel } from '../../wire/protocol-level.ts';
import type { Schema } from '../schema.ts';
import type { QueryParameter } from './parameters.ts';

export type HttpMethod = 'GET' | 'PUT' | 'POST' | 'PATCH' | 'DELETE';

/** A JSON body with a schema, or raw bytes of a media type. */
export type Content = Schema | { readonly bytes: string };

/**
 * Whether a gateway may keep a response to serve it during an outage, possibly unencrypted in Redis. A response that
 * can contain a token, a private key or a check's credentials is `no-store`.
 */
export type Storage = 'storable' | 'no-store';

/**
 * The condition for safely retrying a request whose outcome is unknown:
 * - `read-only`: it changes nothing, whatever its method, so its outcome is never in doubt.
 * - `idempotent`: repeating it has no effect, even after other writes, because it names an ID that is
 *   never reused, or has a single, periodic sender.
 * - `key`: an idempotency key. The write must map to one log command.
 * - `idempotent-with-key`: idempotent, but only a key preserves the response, as when a repeated deletion gets 404.
 * - `floating-key`: an idempotency key, if the agent turns the request into a change to a floating service.
 * - `no-key`: nothing.
 */
export type Idempotency =
  'read-only' | 'idempotent' | 'key' | 'idempotent-with-key' | 'floating-key' | 'no-key';

/** Where a gateway sends a `/v1/agent/*` request that names no agent. See docs/gateway/virtual-agent.md. */
export type Routing =
  // By the ID in the body.
  | 'register-service'
  | 'register-check'
  // By the ID in the path. `recheck` and `heartbeat` are relayed if the agent is unreachable.
  | 'patch-service'
  | 'remove-service'
  | 'remove-check'
  | 'service-owner'
  | 'recheck'
  | 'heartbeat'
  // From the servers, or merged from all of Consul's agents.
  | 'merge-lists'
  | 'merge-health'
  // To several agents.
  | 'merge-definitions'
  | 'every-agent'
  | 'node-maintenance'
  // Refused.
  | 'named-agent'
  // The outcome does not depend on an agent's services and checks.
  | 'any-agent';

export interface Operation {
  readonly method: HttpMethod;
  /** The path template with `{…}` parameters. The last parameter may contain slashes. */
  readonly path: string;
  /** The path with `*` for its parameters, which are user data. Names the operation in traces. */
  readonly route: string;
  readonly storage: Storage;
  readonly idempotency: Idempotency;
  /** Set for every path under `/v1/agent/`. */
  readonly routing?: Routing;
  readonly summary: string;
  /** The response body. Undefined means 200 without a body. */
  readonly response: Content | undefined;
  readonly query: readonly QueryParameter[];
  readonly body?: Content;
  /** Descriptions of other statuses that occur in normal use. */
  readonly otherwise?: Readonly<Record<number, string>>;
  /** A successful response continues until the client disconnects. */
  readonly isEndless?: true;
  /** The path lies among the IDs of a shorter one, which keeps all other methods and the path without a parameter. */
  readonly isNested?: true;
  /**
   * A blocking query returns on every change to the response, unless the request has an `UNWATCHED` parameter. Only
   * such a read may be served from a copy that a blocking query keeps current.
   */
  readonly isFollowable?: true;
  /** What the path parameter names, if callers count as consumers of that service, or of that query's service. */
  readonly looksUp?: 'service' | 'query';
  /** Discovery finds all services through it, and drops those that it omits. */
  readonly listsServices?: true;
  /** Undefined if every cluster has the operation, also one of Consul. */
  readonly origin?: Origin;
}

/** Which clusters have an operation. */
export interface Origin {
  /** The protocol level from which Proconsul has it. */
  readonly level: ProtocolLevel;
  /** No version or edition of Consul has it. */
  readonly isExtension: boolean;
}

/** Operations by name. The first word of a name is its group. */
export type Operations = Readonly<Record<string, Operation>>;

export const CONSISTENCY = ['dc', 'stale', 'consistent', 'max_stale'] as const;
/** The parameters that most reads take. */
export const READ = [...CONSISTENCY, 'index', 'wait'] as const;
/** The parameters of catalog and health reads. */
export const DISCOVERY = [...READ, 'filter', 'peer'] as const;
export const LISTING = [...DISCOVERY, 'near', 'node-meta'] as const;
export const INSTANCES = [...LISTING, 'cached', 'passing'] as const;

/** Parameters that make a response depend on state whose changes wake no blocking query: the network coordinates. */
export const UNWATCHED: readonly QueryParameter[] = ['near'];

export const FOLLOWABLE = { isFollowable: true } as const;
export const SERVICE_LOOKUP = { ...FOLLOWABLE, looksUp: 'service' } as const;
export const BYTES = { bytes: 'application/octet-stream' };
export const PLAIN_TEXT = { bytes: 'text/plain' };
export const MISSING = { 404: 'Not found.' };
export const ACLS_DISABLED = { 401: 'ACLs are disabled.' };

type Details = readonly [
  summary: string,
  response?: Content | undefined,
  query?: readonly QueryParameter[],
  extra?: Pick<
    Operation,
    'body' | 'otherwise' | 'isEndless' | 'isNested' | 'isFollowable' | 'looksUp' | 'listsServices'
  >,
];

type AgentPath = `/v1/agent/${string}`;

/** An agent's path does not compile without its routing. */
type Target<Path extends string> = Exclude<Path, AgentPath> | readonly [AgentPath, Routing];

function operation(
  target: Target<string>,
  head: Pick<Operation, 'method' | 'storage' | 'idempotency'>,
  [summary, response, query = [], extra]: Details,
): Operation {
  const [path, routing] = typeof target === 'string' ? [target] : target;
  const route = path.replace(/\{\w+\}/g, '*');
  return { ...head, path, route, ...(routing && { routing }), summary, response, query, ...extra };
}

export const get = <Path extends string>(
  target: Target<Path>,
  storage: Storage,
  ...details: Details
): Operation => operation(target, { method: 'GET', storage, idempotency: 'read-only' }, details);

const write =
  (method: HttpMethod) =>
  <Path extends string>(target: Target<Path>, idempotency: Idempotency, ...details: Details): Operation =>
    operation(target, { method, storage: 'no-store', idempotency }, details);

/** Marks an operation that only Proconsul has, from the given level on. */
export function extension(
  declared: Operation,
  level: ProtocolLevel = MIN_PEER_LEVEL,
): Operation & { readonly origin: Origin } {
  return { ...declared, origin: { level, isExtension: true } };
}

/** Marks an operation that only some versions or editions of Consul have. */
export function inSomeConsuls(declared: Operation, level: ProtocolLevel = MIN_PEER_LEVEL): Operation {
  return { ...declared, origin: { level, isExtension: false } };
}

export const put = write('PUT');
export const post = write('POST');
export const patch = write('PATCH');
export const remove = write('DELETE');
