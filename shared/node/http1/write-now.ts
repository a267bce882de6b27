/** Writes a small response straight to a TCP socket's descriptor, without the bookkeeping of Node's streams. */

import { writeSync } from 'node:fs';
import type { Socket } from 'node:net';

/** Sends the first `length` bytes, in order with the socket's other writes. The caller may reuse `bytes` at once. */
export function writeNow(socket: Socket, bytes: Buffer, length: number): void {
  const descriptor = socket.writable && socket.writableLength === 0 ? descriptorOf(socket) : -1;
  let sent = 0;
  try {
    if (descriptor >= 0) sent = writeSync(descriptor, bytes, 0, length);
  } catch {
    // The stream waits for a full send buffer, and reports a broken connection.
  }
  if (sent < length) socket.write(Buffer.from(bytes.subarray(sent, length)));
}

/** Node does not document the handle. @returns -1 for TLS, on Windows, and for any unknown kind of handle */
function descriptorOf(socket: Socket & { readonly _handle?: { readonly fd?: number } | null }): number {
  const handle = socket._handle;
  return !('encrypted' in socket) && handle?.constructor.name === 'TCP' ? (handle.fd ?? -1) : -1;
}
