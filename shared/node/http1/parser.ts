/**
 * Parses a strict subset of HTTP/1.1 that every parser interprets identically, and unescaped non-ASCII targets, which
 * Consul accepts. All other requests are reported as unsupported and left to node:http.
 */

import { escapeNonAscii } from '../../http/unescaped-target.ts';

export interface Http1Request {
  readonly method: string;
  readonly target: string;
  /** Alternating names and values. Shared between requests with identical header blocks. */
  readonly headers: readonly string[];
  readonly block: HeaderBlock;
  /** Offsets of the body and of the next request. */
  readonly bodyStart: number;
  readonly end: number;
}

/**
 * - `incomplete`: more bytes may complete a supported request.
 * - `unsupported`: the request needs node:http, regardless of further bytes.
 */
export type ReadOutcome = Http1Request | 'incomplete' | 'unsupported';

/** Larger request heads are rare and go to node:http, which rejects oversized ones. */
const MAX_HEAD_BYTES = 16 * 1024;
/** Larger bodies need backpressure and go to node:http. */
const MAX_BODY_BYTES = 64 * 1024;

const LINE_FEED = 0x0a;
const CARRIAGE_RETURN = 0x0d;
const HEAD_END = '\r\n\r\n';
const LINE_END = bytesOf(' HTTP/1.1\r\n');
const STARTS = ['GET', 'PUT', 'POST', 'DELETE', 'PATCH'].map((method) => ({
  method,
  prefix: bytesOf(`${method} /v1/`),
}));

/** The lookahead keeps the two runs of white space apart, which would otherwise backtrack in quadratic time. */
const FIELD =
  /^([!#$%&'*+\-.^_`|~0-9A-Za-z]+):[ \t]*(?![ \t])((?:[\x21-\x7e\x80-\xff](?:[\t\x20-\x7e\x80-\xff]*[\x21-\x7e\x80-\xff])?)?)[ \t]*$/;

/** Headers that affect message framing or connection handling. */
const UNSUPPORTED_FIELDS: ReadonlySet<string> = new Set([
  'transfer-encoding',
  'upgrade',
  'expect',
  'te',
  'trailer',
  'http2-settings',
  'proxy-connection',
  'keep-alive',
]);

/** A validated header block. */
export interface HeaderBlock {
  /** The header lines and the empty line after them. */
  readonly bytes: Uint8Array;
  readonly headers: readonly string[];
  readonly contentLength: number;
  /** Whether it has `Connection: close`. */
  readonly isLast: boolean;
}

const MAX_CACHED_BLOCKS = 1024;
const MAX_CACHED_BLOCK_LENGTH = 2048;

/** Caches parsed header blocks, because clients repeat them. */
export class Http1Parser {
  /** A two-generation cache: blocks not used while the young generation fills are evicted. */
  #young = new Map<string, HeaderBlock | 'unsupported'>();
  #old = this.#young;
  readonly #maxHeadBytes: number;

  /** @param maxHeaderBytes the listener's header size limit */
  constructor(maxHeaderBytes: number) {
    this.#maxHeadBytes = Math.min(MAX_HEAD_BYTES, maxHeaderBytes);
  }

  /**
   * Parses one request at the start of `bytes`.
   *
   * @param previous the block of the connection's last request, which this one probably repeats
   */
  read(bytes: Buffer, previous?: HeaderBlock): ReadOutcome {
    const { method, prefix } = STARTS.find((start) => hasAt(bytes, 0, start.prefix)) ?? {};
    let targetEnd = prefix?.length ?? 0;
    let bits = 0;
    while (targetEnd < bytes.length && isTargetByte(bytes[targetEnd] ?? 0)) bits |= bytes[targetEnd++] ?? 0;
    const hasLine = method !== undefined && hasAt(bytes, targetEnd, LINE_END);
    const blockStart = targetEnd + LINE_END.length;
    const isRepeated = hasLine && previous !== undefined && hasAt(bytes, blockStart, previous.bytes);
    const headEnd = isRepeated
      ? blockStart + previous.bytes.length - HEAD_END.length
      : bytes.indexOf(HEAD_END);
    if (headEnd === -1)
      return bytes.length > this.#maxHeadBytes || hasBareLineFeed(bytes) ? 'unsupported' : 'incomplete';
    if (!hasLine || headEnd > this.#maxHeadBytes) return 'unsupported';
    const block = isRepeated ? previous : this.#block(bytes.toString('latin1', blockStart, headEnd));
    if (block === 'unsupported') return 'unsupported';
    const { headers, contentLength } = block;
    if (contentLength > MAX_BODY_BYTES || (contentLength > 0 && method === 'GET')) return 'unsupported';
    const bodyStart = headEnd + HEAD_END.length;
    const end = bodyStart + contentLength;
    if (end > bytes.length) return 'incomplete';
    // A substring of the decoded head would be several times slower as the key of a map.
    const target = bytes.toString('latin1', method.length + 1, targetEnd);
    return { method, target: bits < 0x80 ? target : escapeNonAscii(target), headers, block, bodyStart, end };
  }

  #block(text: string): HeaderBlock | 'unsupported' {
    const cached = this.#young.get(text);
    if (cached !== undefined) return cached;
    const block = this.#old.get(text) ?? parseBlock(text);
    if (text.length > MAX_CACHED_BLOCK_LENGTH) return block;
    if (this.#young.size >= MAX_CACHED_BLOCKS / 2) {
      this.#old = this.#young;
      this.#young = new Map();
    }
    this.#young.set(text, block);
    return block;
  }
}

/** Bytes compare several times faster than characters. The copy does not retain a pool of buffers. */
function bytesOf(text: string): Uint8Array {
  return new Uint8Array(Buffer.from(text, 'latin1'));
}

function hasAt(bytes: Buffer, at: number, part: Uint8Array): boolean {
  const { length } = part;
  if (at + length > bytes.length) return false;
  for (let i = 0; i < length; i++) if (bytes[at + i] !== part[i]) return false;
  return true;
}

/** Excludes what URL parsers rewrite or reject: spaces, control characters, `#` and `\`. */
function isTargetByte(byte: number): boolean {
  return byte > 0x20 && byte !== 0x7f && byte !== 0x23 && byte !== 0x5c;
}

/** A request with bare LF line endings would never appear complete. */
function hasBareLineFeed(bytes: Buffer): boolean {
  for (let at = bytes.indexOf(LINE_FEED); at !== -1; at = bytes.indexOf(LINE_FEED, at + 1)) {
    if (at === 0 || bytes[at - 1] !== CARRIAGE_RETURN) return true;
  }
  return false;
}

/** @param text the header lines, without the final CRLF */
function parseBlock(text: string): HeaderBlock | 'unsupported' {
  const headers: string[] = [];
  let hosts = 0;
  let lengths = 0;
  let contentLength = 0;
  let isLast = false;
  for (const line of text.split('\r\n')) {
    const [, name, value] = FIELD.exec(line) ?? [];
    if (name === undefined || value === undefined) return 'unsupported';
    const lower = name.toLowerCase();
    if (UNSUPPORTED_FIELDS.has(lower)) return 'unsupported';
    if (lower === 'connection') {
      if (value.toLowerCase() === 'close') isLast = true;
      else if (value.toLowerCase() !== 'keep-alive') return 'unsupported';
    }
    if (lower === 'host') hosts++;
    if (lower === 'content-length') {
      if (!/^\d{1,9}$/.test(value)) return 'unsupported';
      lengths++;
      contentLength = Number(value);
    }
    headers.push(name, value);
  }
  return hosts === 1 && lengths <= 1
    ? { bytes: bytesOf(text + HEAD_END), headers, contentLength, isLast }
    : 'unsupported';
}
