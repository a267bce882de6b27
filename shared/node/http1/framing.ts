/** Serializes the head and the chunks of an HTTP/1.1 response. */

import type { Socket } from 'node:net';
import { writeFieldText } from '../../wire/http.ts';

// An ES import would load all of Node's bundled undici.
const { STATUS_CODES } = process.getBuiltinModule('node:http');

export const LAST_CHUNK = '0\r\n\r\n';

/** The framing that a response's headers declare. */
export interface Framing {
  /** The Content-Length, which is left to the caller. */
  readonly length: string | undefined;
  readonly closes: boolean;
}

interface Line {
  name: string;
  value: string;
  start: number;
}

/** Holds a head with a body of the usual size. */
const INITIAL_BYTES = 20 * 1024;
const [COLON, SPACE, CARRIAGE_RETURN, LINE_FEED] = [0x3a, 0x20, 0x0d, 0x0a];

/**
 * Serializes one response after another in the same buffer. Consecutive responses mostly have the same headers, so a
 * line that is already in its place is neither validated nor written again.
 *
 * Invariant: the first `#count` of `#lines` are the current head's. The others, up to `#intact`, are the previous
 * head's, and are still in `bytes` unless they start below `length`.
 */
export class ResponseBuffer {
  bytes = Buffer.allocUnsafeSlow(INITIAL_BYTES);
  length = 0;
  readonly #lines: Line[] = [];
  #count = 0;
  #intact = 0;
  #status = 0;
  #statusBytes = 0;

  /**
   * Starts with the status line and the headers, except those for the connection and the framing.
   *
   * @param nowMs the current Unix time
   */
  begin(status: number, headers: readonly string[], nowMs: number): Framing {
    if (status !== this.#status)
      this.#statusBytes = this.bytes.write(`HTTP/1.1 ${status} ${STATUS_CODES[status] ?? ''}\r\n`, 'latin1');
    this.#status = status;
    this.length = this.#statusBytes;
    this.#intact = this.#count;
    this.#count = 0;
    let hasDate = false;
    let length: string | undefined;
    let closes = false;
    for (let i = 0; i < headers.length; i += 2) {
      const name = headers[i] ?? '';
      const value = headers[i + 1] ?? '';
      const lower = mayBeFramingField(name) ? name.toLowerCase() : '';
      if (lower === 'connection') closes = value.toLowerCase() === 'close';
      else if (lower === 'content-length') length = /^\d{1,15}$/.test(value) ? value : undefined;
      else if (this.add(name, value) && lower === 'date') hasDate = true;
    }
    if (!hasDate) this.add('Date', dateOf(Math.floor(nowMs / 1000)));
    return { length, closes };
  }

  /** @returns false if the header has a character that HTTP forbids, and is dropped */
  add(name: string, value: string): boolean {
    const start = this.length;
    const valueAt = start + name.length + 2;
    const end = valueAt + value.length + 2;
    const line = this.#lines[this.#count] ?? { name, value, start };
    const hasName = this.#count < this.#intact && line.start === start && line.name === name;
    if (!hasName || line.value !== value) {
      const bytes = this.#reserve(end);
      if (!(hasName || writeFieldText(name, bytes, start)) || !writeFieldText(value, bytes, valueAt)) {
        this.#intact = 0;
        return false;
      }
      bytes[valueAt - 2] = COLON;
      bytes[valueAt - 1] = SPACE;
      bytes[end - 2] = CARRIAGE_RETURN;
      bytes[end - 1] = LINE_FEED;
    }
    // Equal strings are replaced too, because identical ones compare faster.
    line.name = name;
    line.value = value;
    line.start = start;
    this.#lines[this.#count++] = line;
    this.length = end;
    return true;
  }

  /** Completes the head, and appends the body if there is one. */
  end(body?: Uint8Array): this {
    const at = this.length;
    this.length = at + 2 + (body?.length ?? 0);
    const bytes = this.#reserve(this.length);
    bytes[at] = CARRIAGE_RETURN;
    bytes[at + 1] = LINE_FEED;
    if (body !== undefined) bytes.set(body, at + 2);
    return this;
  }

  /** Copies nothing if the kernel accepts the bytes at once. Otherwise the socket keeps the buffer. */
  writeTo(socket: Socket): void {
    const bytes = this.bytes.subarray(0, this.length);
    // A TLS write never completes at once.
    const mustWait = socket.writableLength > 0 || 'encrypted' in socket;
    socket.write(mustWait ? Buffer.from(bytes) : bytes);
    if (!mustWait && socket.writableLength > 0) this.bytes = Buffer.from(this.bytes);
  }

  /** A copy as Latin-1. */
  text(): string {
    return this.bytes.toString('latin1', 0, this.length);
  }

  #reserve(length: number): Buffer {
    if (length > this.bytes.length) this.bytes = Buffer.concat([this.bytes], 2 * length);
    return this.bytes;
  }
}

/** A cheap test for Date, Connection and Content-Length. */
function mayBeFramingField(name: string): boolean {
  if (name.length === 4) return name[0] === 'D' || name[0] === 'd';
  return (name.length === 10 || name.length === 14) && (name[0] === 'C' || name[0] === 'c');
}

const date = { second: -1, text: '' };

function dateOf(second: number): string {
  if (date.second !== second) {
    date.second = second;
    date.text = new Date(second * 1000).toUTCString();
  }
  return date.text;
}

/** @returns false if the caller should wait for 'drain' */
export function writePart(
  socket: Socket,
  part: Uint8Array,
  isChunked: boolean,
  written?: (error?: Error | null) => void,
): boolean {
  if (!isChunked) return socket.write(part, written);
  socket.cork();
  socket.write(`${part.length.toString(16)}\r\n`, 'latin1');
  socket.write(part);
  const isReady = socket.write('\r\n', 'latin1', written);
  socket.uncork();
  return isReady;
}
