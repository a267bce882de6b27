/**
 * Parses the HTTP/1 response of a check as leniently as Go's client, so that a service which is healthy in Consul is
 * healthy here. That is safe only because the connection carries one response and nothing is forwarded: never use this
 * parser in a listener or proxy.
 */

import { fromByteText } from '../../state/collections/byte-text.ts';
import { EofError } from './interruption.ts';

/** All text is in binary strings. */
export interface ResponseHead {
  readonly code: number;
  /** The code and reason, such as `200 OK`. */
  readonly status: string;
  /** Empty if absent. */
  readonly location: string;
  readonly contentEncoding: string;
}

export interface ResponseListener {
  /** Called once, for the final response. @returns whether to read the body */
  head(head: ResponseHead): boolean;
  body(chunk: Uint8Array): void;
}

/** Covers the status lines and headers of the final response and all informational ones before it. */
export const MAX_HEAD_BYTES = 1024 * 1024;
export const INVALID_FIELD_BYTE = /[^\t -~\x80-\xff]/;

const MAX_CHUNK_LINE_BYTES = 4096;
const MAX_QUOTED_BYTES = 80;
const LINE_FEED = 0x0a;
const STATUS_LINE = /^HTTP\/(\d\.\d) +(\d{3}(?: .*)?)$/s;
/** A space is invalid in a name, but Go only ignores such a field. */
const FIELD_NAME = /^[\w!#$%&'*+.^`|~ -]*:/;
const USED_FIELD = /^(content-length|transfer-encoding|trailer|location|content-encoding|connection):/i;

type State = 'status' | 'fields' | 'body' | 'chunk-size' | 'chunk' | 'chunk-end' | 'done';

/** Invariant: `#remaining` is above zero in the states `body` and `chunk`; all other states read lines. */
export class Http1ResponseParser {
  readonly #method: string;
  readonly #listener: ResponseListener;
  #state: State = 'status';
  #partialLine = '';
  #headBytes = 0;
  #version = '';
  #status = '';
  /** The last field, which the next line may continue. */
  #field = '';
  #fields = new Map<string, string[]>();
  #remaining = 0;

  constructor(method: string, listener: ResponseListener) {
    this.#method = method;
    this.#listener = listener;
  }

  /**
   * A malformed body only ends the response, because the status code alone determines a check's result.
   *
   * @returns whether the response is complete
   * @throws Error if the head is malformed or too large
   */
  push(bytes: Buffer): boolean {
    for (let at = 0; at < bytes.length && this.#state !== 'done';)
      at = this.#remaining > 0 ? this.#readBody(bytes, at) : this.#readLine(bytes, at);
    return this.#state === 'done';
  }

  /** Whether the server keeps the connection open after this response (RFC 9112 §9.3). Needs a complete head. */
  isPersistent(): boolean {
    const options = this.#fields.get('connection')?.join() ?? '';
    return !/\bclose\b/i.test(options) && (this.#version >= '1.1' || /\bkeep-alive\b/i.test(options));
  }

  /** The error for a connection that closed before the head was complete. */
  endError(): Error {
    return this.#headBytes === 0 ? new EofError('EOF') : broken('unexpected EOF');
  }

  #readBody(bytes: Buffer, from: number): number {
    const to = Math.min(bytes.length, from + this.#remaining);
    this.#listener.body(bytes.subarray(from, to));
    this.#remaining -= to - from;
    if (this.#remaining === 0) this.#state = this.#state === 'chunk' ? 'chunk-end' : 'done';
    return to;
  }

  #readLine(bytes: Buffer, from: number): number {
    const end = bytes.indexOf(LINE_FEED, from);
    const to = end < 0 ? bytes.length : end + 1;
    const text = this.#partialLine + bytes.toString('latin1', from, to);
    if (this.#state === 'status' || this.#state === 'fields') {
      this.#headBytes += to - from;
      if (this.#headBytes > MAX_HEAD_BYTES) throw broken(`response headers exceeded ${MAX_HEAD_BYTES} bytes`);
    } else if (text.length > MAX_CHUNK_LINE_BYTES) this.#state = 'done';
    this.#partialLine = end < 0 ? text : '';
    if (end < 0) return to;
    const line = text.slice(0, text.endsWith('\r\n') ? -2 : -1);
    if (this.#state === 'status') this.#readStatus(line);
    else if (this.#state === 'fields') this.#readField(line);
    else if (this.#state === 'chunk-size') this.#readChunkSize(line);
    else if (this.#state === 'chunk-end') this.#state = line === '' ? 'chunk-size' : 'done';
    return to;
  }

  #readStatus(line: string): void {
    const [, version, status] = STATUS_LINE.exec(line) ?? [];
    if (version === undefined || status === undefined) throw broken('malformed HTTP response', line);
    this.#version = version;
    this.#status = status;
    this.#state = 'fields';
  }

  #readField(line: string): void {
    if (INVALID_FIELD_BYTE.test(line)) throw broken('malformed MIME header line', line);
    if (line[0] === ' ' || line[0] === '\t') {
      if (this.#field === '') throw broken('malformed MIME header initial line', line);
      this.#field += ` ${trimmed(line)}`;
      return;
    }
    const name = USED_FIELD.exec(this.#field)?.[1]?.toLowerCase();
    if (name !== undefined) {
      const values = this.#fields.get(name) ?? [];
      values.push(trimmed(this.#field.slice(name.length + 1)));
      this.#fields.set(name, values);
    }
    this.#field = line;
    if (line === '') this.#endHead();
    else if (!FIELD_NAME.test(line)) throw broken('malformed MIME header line', line);
  }

  #endHead(): void {
    const code = Number(this.#status.slice(0, 3));
    const fields = this.#fields;
    const isChunked = hasChunkedBody(this.#version, fields);
    const length = contentLength(fields.get('content-length') ?? []);
    const isInformational = code >= 100 && code <= 199;
    if (isInformational && code !== 101) {
      fields.clear();
      this.#state = 'status';
      return;
    }
    const isEmpty = isInformational || code === 204 || code === 304;
    if (Number.isNaN(length) && !isChunked && !isEmpty)
      throw broken('bad Content-Length', fields.get('content-length')?.[0]);
    const wantsBody = this.#listener.head({
      code,
      status: this.#status,
      location: fields.get('location')?.[0] ?? '',
      contentEncoding: fields.get('content-encoding')?.[0] ?? '',
    });
    if (!wantsBody || isEmpty || this.#method === 'HEAD') this.#state = 'done';
    else if (isChunked) this.#state = 'chunk-size';
    else this.#expect('body', length);
  }

  #readChunkSize(line: string): void {
    const size = /^([\da-f]{1,16})(?:;|[ \t]*$)/i.exec(line)?.[1];
    this.#expect('chunk', Number.parseInt(size ?? '0', 16));
  }

  #expect(state: 'body' | 'chunk', length: number): void {
    this.#state = length === 0 ? 'done' : state;
    this.#remaining = length;
  }
}

function hasChunkedBody(version: string, fields: ReadonlyMap<string, readonly string[]>): boolean {
  const encodings = fields.get('transfer-encoding')?.join(', ');
  // Go takes version 0.0 to mean 1.1.
  if (encodings === undefined || (version < '1.1' && version !== '0.0')) return false;
  if (encodings.toLowerCase() !== 'chunked') throw broken('unsupported transfer encoding', encodings);
  const trailers = fields.get('trailer')?.join(',').split(',') ?? [];
  const forbidden = trailers.find((name) =>
    /^(?:transfer-encoding|trailer|content-length)$/i.test(name.trim()),
  );
  if (forbidden !== undefined) throw broken('bad trailer key', forbidden);
  return true;
}

/** @returns Infinity if the body ends with the connection, and NaN if the value is not a length */
function contentLength(values: readonly string[]): number {
  const [first = ''] = values;
  if (values.some((value) => value !== first))
    throw broken('conflicting Content-Length headers', values.join(', '));
  if (first === '') return Number.POSITIVE_INFINITY;
  return /^\d+$/.test(first) && Number(first) < 2 ** 63 ? Number(first) : Number.NaN;
}

/** `trim` would also remove the byte 0xa0, which can end a UTF-8 sequence. */
export function trimmed(text: string): string {
  return text.replace(/^[ \t]+|(?<![ \t])[ \t]+$/g, '');
}

function broken(problem: string, text?: string): Error {
  const quoted =
    text === undefined ? '' : ` ${JSON.stringify(fromByteText(text.slice(0, MAX_QUOTED_BYTES)))}`;
  return new Error(`net/http: HTTP/1.x transport connection broken: ${problem}${quoted}`);
}
