/** Requests and responses in the plain form that the gateway's layers exchange and cache. */

import { ConsulError } from '../../shared/errors.ts';

/** Flat name, value, name, value … in wire order; names keep the case in which they came. */
export type HeaderList = readonly string[];

/** A request body. Only `stream` can't be sent a second time. */
export type RequestBody =
  | { readonly kind: 'none' }
  /** `isChunked`: it came without a Content-Length, and goes on without one. */
  | { readonly kind: 'bytes'; readonly bytes: Uint8Array; readonly isChunked: boolean }
  | {
      readonly kind: 'stream';
      readonly chunks: AsyncIterable<Uint8Array>;
      /** Announced length in bytes; undefined when chunked. */
      readonly length: number | undefined;
    };

interface ResponseHead {
  readonly status: number;
  readonly headers: HeaderList;
}

/** An answer that may be given to several callers, kept, and looked into. */
export interface BufferedResponse extends ResponseHead {
  readonly body: Uint8Array;
}

/** An answer for one reader. Cancelling the stream ends the upstream request behind it. */
export interface StreamedResponse extends ResponseHead {
  readonly body: ReadableStream<Uint8Array>;
}

/** What a client gets. */
export type UpstreamResponse = BufferedResponse | StreamedResponse;

export const NO_BODY: RequestBody = { kind: 'none' };
export const EMPTY: Uint8Array = new Uint8Array(0);

const encoder = new TextEncoder();

export function isBuffered(response: UpstreamResponse): response is BufferedResponse {
  return response.body instanceof Uint8Array;
}

/** @throws ConsulError when it is a stream, which the caller has no use for */
export function expectBuffered(response: UpstreamResponse): BufferedResponse {
  if (isBuffered(response)) return response;
  response.body.cancel().catch(() => undefined);
  const text = 'A response exceeded GATEWAY_RESPONSE_BUFFER_LIMIT (-response-buffer-limit).';
  throw new ConsulError('too-large', 500, text);
}

/** Whether `Response` refuses a body with this status. */
export function hasNoBody(status: number): boolean {
  return status === 204 || status === 205 || status === 304;
}

export function toHeaders(list: HeaderList): Headers {
  const headers = new Headers();
  for (let i = 0; i < list.length; i += 2) headers.append(list[i] ?? '', list[i + 1] ?? '');
  return headers;
}

/** First value of a header; `lowerName` in lower case. */
export function headerOf(headers: HeaderList, lowerName: string): string | undefined {
  for (let i = 0; i < headers.length; i += 2) {
    const name = headers[i] as string;
    if (name.length === lowerName.length && name.toLowerCase() === lowerName) return headers[i + 1];
  }
  return undefined;
}

/** The list without every header of these names (lower case). */
export function withoutHeaders(headers: HeaderList, lowerNames: ReadonlySet<string>): string[] {
  return headers.filter((_, i) => !lowerNames.has((headers[i - (i % 2)] as string).toLowerCase()));
}

/** Nothing but the headers of these names (lower case). */
export function onlyHeaders(headers: HeaderList, lowerNames: ReadonlySet<string>): string[] {
  return headers.filter((_, i) => lowerNames.has((headers[i - (i % 2)] as string).toLowerCase()));
}

/** Headers by which agents tell who asks, and for what. */
export const CREDENTIALS: ReadonlySet<string> = new Set([
  'x-consul-token',
  'authorization',
  'x-consul-namespace',
]);

/** The header for a token; none for ''. */
export function credentials(token: string): HeaderList {
  return token === '' ? [] : ['X-Consul-Token', token];
}

/** A plain text answer, in the form in which an agent reports errors. */
export function textResponse(status: number, text: string, headers: HeaderList = []): BufferedResponse {
  return {
    status,
    headers: ['Content-Type', 'text/plain; charset=utf-8', ...headers],
    body: encoder.encode(text),
  };
}

export function isSameBody(a: Uint8Array, b: Uint8Array): boolean {
  if (a === b) return true;
  if (a.length !== b.length) return false;
  for (let i = 0; i < a.length; i++) if (a[i] !== b[i]) return false;
  return true;
}

export function textOf(response: UpstreamResponse): string {
  return new TextDecoder().decode(isBuffered(response) ? response.body : EMPTY);
}

/** undefined when the body is no JSON: whatever answered is no agent. */
export function jsonOf(response: UpstreamResponse): unknown {
  return parseJson(textOf(response));
}

export function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

export function isRecord(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

/** Error texts worth reading are short. */
const MAX_BYTES = 4096;

/** The body as text, its compression undone; '' when it is long or streamed. */
export async function errorText(response: UpstreamResponse): Promise<string> {
  if (!isBuffered(response) || response.body.length > MAX_BYTES) return '';
  const { body } = response;
  if (headerOf(response.headers, 'content-encoding') !== 'gzip') return new TextDecoder().decode(body);
  try {
    // TypeScript's lib keeps ArrayBuffer and SharedArrayBuffer apart; no body here is ever shared memory.
    const plain = new Response(body as BodyInit).body?.pipeThrough(new DecompressionStream('gzip'));
    return plain === undefined ? '' : await new Response(plain).text();
  } catch {
    // A body that isn't what its header says carries no text to decide on; the client gets it as it is.
    return '';
  }
}
