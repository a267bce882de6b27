/** Serializes the head and the chunks of an HTTP/1.1 response. */

import type { Socket } from 'node:net';
import { writeFieldText } from '../../wire/http.ts';

// An ES import would load all of Node's bundled undici.
const { STATUS_CODES } = process.getBuiltinModule('node:http');

export const LAST_CHUNK = '0\r\n\r\n';

/** Serialized headers and the framing information derived from them. */
export interface Fields {
  readonly text: string;
  readonly hasDate: boolean;
  /** The Content-Length, which `text` omits. */
  readonly length: string | undefined;
  readonly closes: boolean;
}

/** Holds headers of the usual size while they are serialized. */
const scratch = Buffer.allocUnsafeSlow(4096);
const [COLON, SPACE, CARRIAGE_RETURN, LINE_FEED] = [0x3a, 0x20, 0x0d, 0x0a];

/** Drops a header with a character that HTTP forbids. */
export function fieldsOf(headers: readonly string[]): Fields {
  let size = 2 * headers.length;
  for (const part of headers) size += part.length;
  const bytes = size <= scratch.length ? scratch : Buffer.allocUnsafe(size);
  let at = 0;
  let hasDate = false;
  let length: string | undefined;
  let closes = false;
  for (let i = 0; i < headers.length; i += 2) {
    const name = headers[i] ?? '';
    const value = headers[i + 1] ?? '';
    const lower = mayBeFramingField(name) ? name.toLowerCase() : '';
    if (lower === 'connection') {
      closes = value.toLowerCase() === 'close';
      continue;
    }
    const valueAt = at + name.length + 2;
    if (!writeFieldText(name, bytes, at) || !writeFieldText(value, bytes, valueAt)) continue;
    if (lower === 'content-length') {
      length = /^\d{1,15}$/.test(value) ? value : undefined;
      continue;
    }
    if (lower === 'date') hasDate = true;
    bytes[valueAt - 2] = COLON;
    bytes[valueAt - 1] = SPACE;
    at = valueAt + value.length;
    bytes[at++] = CARRIAGE_RETURN;
    bytes[at++] = LINE_FEED;
  }
  return { text: bytes.toString('latin1', 0, at), hasDate, length, closes };
}

/**
 * The status line and the headers, except those for the connection and the framing.
 *
 * @param second the current Unix time
 */
export function headOf(status: number, fields: Fields, second: number): string {
  const date = fields.hasDate ? '' : `Date: ${dateOf(second)}\r\n`;
  return `HTTP/1.1 ${status} ${STATUS_CODES[status] ?? ''}\r\n${fields.text}${date}`;
}

/** A cheap test for Date, Connection and Content-Length. */
function mayBeFramingField(name: string): boolean {
  const initial = name[0];
  if (name.length === 4) return initial === 'D' || initial === 'd';
  return (name.length === 10 || name.length === 14) && (initial === 'C' || initial === 'c');
}

export function lengthField(length: string | undefined): string {
  return length === undefined ? '' : `Content-Length: ${length}\r\n`;
}

const date = { second: 0, text: '' };

function dateOf(second: number): string {
  if (date.second !== second) {
    date.second = second;
    date.text = new Date(second * 1000).toUTCString();
  }
  return date.text;
}

/** @returns false if the caller should wait for 'drain' */
export function writePart(socket: Socket, part: Uint8Array, isChunked: boolean): boolean {
  if (!isChunked) return socket.write(part);
  socket.cork();
  socket.write(`${part.length.toString(16)}\r\n`, 'latin1');
  socket.write(part);
  const isReady = socket.write('\r\n', 'latin1');
  socket.uncork();
  return isReady;
}
