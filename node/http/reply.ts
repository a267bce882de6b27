/**
 * Route responses as values: status, ordered headers and body. Nothing is written until the value is
 * complete.
 */

import { ConsulError, clientMessage, toConsulError } from '../../shared/errors.ts';
import { NS_PER_MS } from '../../shared/formats/durations.ts';
import { renderJson } from '../../shared/formats/json.ts';
import { ANONYMOUS_SECRET } from '../../shared/model/acl.ts';
import type { ReadMeta } from '../rpc/backend.ts';
import { type JsonBody, lazyJson } from '../rpc/chunked-body.ts';

export interface Reply {
  readonly status: number;
  /** Alternating names and values. The server adds Vary, Content-Length and the configured headers. */
  readonly headers: readonly string[];
  /** Empty for no body. The bytes may be shared between responses and must not be modified. */
  readonly body: JsonBody | string;
  /** The underlying error, for logging. */
  readonly error?: ConsulError;
  /** Close the connection after this response. */
  readonly closes?: boolean;
}

/** A streamed response of unknown length, such as the log stream. Headers are flushed immediately. */
export interface StreamReply {
  readonly status: number;
  readonly headers: readonly string[];
  readonly stream: AsyncIterable<Uint8Array> | ((out: StreamSink) => void);
}

export interface StreamSink {
  /** Returns false on backpressure; wait for `onDrain`. */
  write(chunk: string | Uint8Array): boolean;
  onDrain(drained: () => void): void;
  onClose(closed: () => void): void;
  end(): void;
  /** Aborts the connection, so that the client sees the response as truncated. */
  abort(): void;
}

export function isStream(reply: Reply | StreamReply): reply is StreamReply {
  return 'stream' in reply;
}

const JSON_HEADERS: readonly string[] = ['Content-Type', 'application/json'];
const TEXT_HEADERS: readonly string[] = ['Content-Type', 'text/plain; charset=utf-8'];
const NO_HEADERS: readonly string[] = [];

/** 200 without a body: most agent writes. */
export const EMPTY_OK: Reply = { status: 200, headers: NO_HEADERS, body: '' };

export const NOT_FOUND: Reply = { status: 404, headers: NO_HEADERS, body: '' };

/** Already rendered JSON. */
export function rawJsonReply(
  body: JsonBody | string,
  headers: readonly string[] = NO_HEADERS,
  status = 200,
): Reply {
  return {
    status,
    headers: headers.length === 0 ? JSON_HEADERS : [...JSON_HEADERS, ...headers],
    body,
  };
}

export function jsonReply(
  value: unknown,
  pretty: boolean,
  headers: readonly string[] = NO_HEADERS,
  status = 200,
): Reply {
  return rawJsonReply(lazyJson(value, pretty) ?? renderJson(value, pretty), headers, status);
}

const BOOLEANS: readonly Reply[] = [false, true].flatMap((value) => [
  jsonReply(value, false),
  jsonReply(value, true),
]);

/** The `true` or `false` response of most writes. */
export function booleanReply(value: boolean, pretty: boolean): Reply {
  return BOOLEANS[(value ? 2 : 0) + (pretty ? 1 : 0)] ?? jsonReply(value, pretty);
}

/** A plain-text response. An empty body has no Content-Type. */
export function textReply(status: number, text: string, headers: readonly string[] = NO_HEADERS): Reply {
  if (text === '') return { status, headers, body: '' };
  return { status, headers: headers.length === 0 ? TEXT_HEADERS : [...TEXT_HEADERS, ...headers], body: text };
}

/** Converts an error to a response. As in Consul, ACL errors map to 403 and rate limit errors to 429. */
export function errorReply(thrown: unknown, headers: readonly string[] = NO_HEADERS): Reply {
  const error = toConsulError(thrown);
  const status = statusOf(error);
  const closes = error.code === 'shutting-down' || error.code === 'too-large';
  return { ...textReply(status, clientMessage(error), headers), error, closes };
}

function statusOf(error: ConsulError): number {
  if (error.code === 'not-found') return error.status;
  if (error.message.includes('Permission denied') || error.message.includes('ACL not found')) return 403;
  if (error.message.includes('RPC rate limit exceeded')) return 429;
  return error.status;
}

/** The query metadata headers, starting with the index. */
export function metaHeaders(meta: ReadMeta, effectiveConsistency: string | undefined): string[] {
  const headers = [
    'X-Consul-Index',
    String(Math.max(meta.index, 1)),
    'X-Consul-Knownleader',
    meta.knownLeader ? 'true' : 'false',
    'X-Consul-Lastcontact',
    String(Math.floor(meta.lastContactMs)),
    'X-Consul-Query-Backend',
    'blocking-query',
  ];
  if (effectiveConsistency !== undefined)
    headers.push('X-Consul-Effective-Consistency', effectiveConsistency);
  return headers;
}

/** Anonymous callers must not learn that results were filtered. */
export function hasToken(token: string): boolean {
  return token !== '' && token !== ANONYMOUS_SECRET;
}

/** The header that marks results as filtered by ACLs, if applicable. */
export function filteredHeaders(
  { isFiltered }: Pick<ReadMeta, 'isFiltered'>,
  token: string,
): readonly string[] {
  return isFiltered === true && hasToken(token) ? FILTERED : NO_HEADERS;
}

const FILTERED: readonly string[] = ['X-Consul-Results-Filtered-By-Acls', 'true'];

/**
 * The query metadata that Consul embeds in the body of non-blocking reads. `LastContact` is in nanoseconds.
 */
export function embeddedMeta(
  { isFiltered = false, knownLeader, lastContactMs }: ReadMeta,
  consistencyLevel: string,
  token: string,
) {
  return {
    Index: 1,
    LastContact: Math.round(lastContactMs * NS_PER_MS),
    KnownLeader: knownLeader,
    ConsistencyLevel: consistencyLevel,
    NotModified: false,
    Backend: 0,
    ResultsFilteredByACLs: isFiltered && hasToken(token),
  };
}

/** The default metadata headers that Consul sends even when a read fails. */
export const FAILED_META_HEADERS: readonly string[] = metaHeaders(
  { index: 1, knownLeader: false, lastContactMs: 0 },
  undefined,
);

/**
 * Sanitizes a header value: replaces control characters with spaces and returns UTF-8 bytes as Latin-1, as
 * Node requires.
 */
export function headerText(text: string): string {
  // biome-ignore lint/suspicious/noControlCharactersInRegex: exactly these are what a header must not hold
  return Buffer.from(text.replace(/[\x00-\x1f\x7f]/g, ' '), 'utf8').toString('latin1');
}

export function tooLarge(text: string): ConsulError {
  return new ConsulError('too-large', 413, text);
}
