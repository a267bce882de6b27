/** Requests and responses in the plain form that the gateway's layers exchange and cache. */

/** Alternating names and values, in wire order and with their original case. */
export type HeaderList = readonly string[];

/** A request body. All kinds except `stream` can be retried. */
export type RequestBody =
  | { readonly kind: 'none' }
  /** `isChunked`: the body arrived with Transfer-Encoding and is forwarded without Content-Length. */
  | { readonly kind: 'bytes'; readonly bytes: Uint8Array; readonly isChunked: boolean }
  | {
      readonly kind: 'stream';
      readonly chunks: AsyncIterable<Uint8Array>;
      /** Content-Length, or undefined when chunked. */
      readonly length: number | undefined;
    };

interface ResponseHead {
  readonly status: number;
  readonly headers: HeaderList;
  /** The monotonic time of arrival, if the response was queued. The token's permissions may have changed since. */
  readonly receivedMs?: number;
}

/** A response that can be shared, cached and inspected. */
export interface BufferedResponse extends ResponseHead {
  readonly body: Uint8Array;
  /** Takes the place of a large body in the response to one of the gateway's own reads. */
  readonly list?: ParsedList | undefined;
}

export interface ParsedList {
  /** The same array while it is unchanged. */
  readonly items: readonly object[];
  /** The other members, if the list was an object's `Nodes`. */
  readonly envelope?: Record<string, unknown> | undefined;
  /** The size of the body, if the agent sends all of it for each change. */
  readonly resentBytes?: number;
  /** Whether it is counted against the memory limit. Otherwise it must not outlive the request. */
  readonly isKept: boolean;
}

/** A response with a single reader. Cancelling the stream cancels the upstream request. */
export interface StreamedResponse extends ResponseHead {
  readonly body: ReadableStream<Uint8Array>;
  /** How much of a large body has been received ahead of its reader, at most. */
  readonly bufferedBytes?: number;
}

export type UpstreamResponse = BufferedResponse | StreamedResponse;

export const NO_BODY: RequestBody = { kind: 'none' };
export const EMPTY: Uint8Array = new Uint8Array(0);

const encoder = new TextEncoder();
const decoder = new TextDecoder();

export function isBuffered(response: UpstreamResponse): response is BufferedResponse {
  return response.body instanceof Uint8Array;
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
    if (name.length === lowerName.length && endsAlike(name, lowerName) && name.toLowerCase() === lowerName)
      return headers[i + 1];
  }
  return undefined;
}

/** Rules out most other names of the same length, without the copy that `toLowerCase` makes. */
function endsAlike(name: string, lowerName: string): boolean {
  return (name.charCodeAt(name.length - 1) | 0x20) === (lowerName.charCodeAt(name.length - 1) | 0x20);
}

/** Releases a response that nobody will read. */
export function discard(response: UpstreamResponse | undefined): undefined {
  // The stream is being discarded, so its errors are irrelevant.
  if (response !== undefined && !isBuffered(response)) response.body.cancel().catch(() => undefined);
}

/** Removes the headers with the given lowercase names. */
export function withoutHeaders(headers: HeaderList, lowerNames: ReadonlySet<string>): string[] {
  return headers.filter((_, i) => !lowerNames.has((headers[i - (i % 2)] as string).toLowerCase()));
}

/** Keeps only the headers with the given lowercase names. */
export function onlyHeaders(headers: HeaderList, lowerNames: ReadonlySet<string>): string[] {
  return headers.filter((_, i) => lowerNames.has((headers[i - (i % 2)] as string).toLowerCase()));
}

/** The header for a token; none for ''. */
export function credentials(token: string): HeaderList {
  return token === '' ? [] : ['X-Consul-Token', token];
}

/** A plain-text response in the agents' error format. */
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
  return decoder.decode(isBuffered(response) ? response.body : EMPTY);
}

/** Returns undefined if the body is not JSON. */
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

/** Longer error bodies are not inspected. */
const MAX_BYTES = 4096;

/** Returns the decompressed body as text, or '' if it is long or streamed. */
export async function errorText(response: UpstreamResponse): Promise<string> {
  if (!isBuffered(response) || response.body.length > MAX_BYTES) return '';
  const { body } = response;
  if (headerOf(response.headers, 'content-encoding') !== 'gzip') return decoder.decode(body);
  try {
    // TypeScript's lib keeps ArrayBuffer and SharedArrayBuffer apart; no body here is ever shared memory.
    const plain = new Response(body as BodyInit).body?.pipeThrough(new DecompressionStream('gzip'));
    return plain === undefined ? '' : await new Response(plain).text();
  } catch {
    // A corrupt gzip body cannot be inspected and is forwarded unchanged.
    return '';
  }
}

/** Whether the agent says that the request's token does not exist, as opposed to lacking a permission. */
export function isUnknownToken(response: UpstreamResponse): boolean {
  return response.status === 403 && textOf(response).includes('ACL not found');
}
