/** A byte stream between threads. */

import { Duplex } from 'node:stream';
import type { MessagePort } from 'node:worker_threads';
import type { PeerAddress } from '../message.ts';

/** Flow control window: the limit on unacknowledged bytes. */
const WINDOW_BYTES = 1024 * 1024;
/**
 * The memory of one streamed response at an HTTP thread. Its own window is smaller, but that is a view of a message,
 * and keeps all of it.
 */
export const THREAD_WINDOW_BYTES = WINDOW_BYTES;
/** The reader acknowledges after consuming this many bytes. */
const ACK_BYTES = WINDOW_BYTES / 4;

type Callback = (error?: Error | null) => void;

/**
 * Wraps one end of a `MessageChannel`. A message is data, an acknowledged byte count, or null for end of
 * stream.
 */
export class PortStream extends Duplex {
  readonly remoteAddress: string | undefined;
  readonly remotePort: number | undefined;
  readonly #port: MessagePort;
  #sentBytes = 0;
  #consumedBytes = 0;
  #onAck: Callback | undefined;

  constructor(port: MessagePort, peer: PeerAddress = {}) {
    super();
    this.remoteAddress = peer.remoteAddress;
    this.remotePort = peer.remotePort;
    this.#port = port;
    port.on('message', (message: Uint8Array | number | null) => this.#receive(message));
    port.on('close', () => this.destroy());
  }

  #receive(message: Uint8Array | number | null): void {
    if (typeof message === 'number') {
      this.#sentBytes -= message;
      const go = this.#onAck;
      this.#onAck = undefined;
      go?.();
    } else if (message === null) this.push(null);
    else {
      this.#consumedBytes += message.length;
      if (this.push(Buffer.from(message.buffer, message.byteOffset, message.length))) this._read();
    }
  }

  override _read(): void {
    if (this.#consumedBytes < ACK_BYTES) return;
    this.#port.postMessage(this.#consumedBytes);
    this.#consumedBytes = 0;
  }

  override _write(chunk: Buffer, _encoding: string, done: Callback): void {
    this.#send([chunk], done);
  }

  override _writev(chunks: readonly { readonly chunk: Buffer }[], done: Callback): void {
    this.#send(
      chunks.map(({ chunk }) => chunk),
      done,
    );
  }

  override _final(done: Callback): void {
    this.#port.postMessage(null);
    done();
  }

  override _destroy(error: Error | null, done: Callback): void {
    this.#port.close();
    done(error);
  }

  /** Copies the chunks into a new buffer, which is transferred without a second copy. */
  #send(chunks: readonly Buffer[], done: Callback, from = 0): void {
    let length = 0;
    let to = from;
    // Copy one window at a time: the chunks may alias one buffer and add up to more than the available
    // memory.
    for (; to < chunks.length && length < WINDOW_BYTES; to++) length += chunks[to]?.length ?? 0;
    const bytes = new Uint8Array(length);
    let at = 0;
    for (const chunk of chunks.slice(from, to)) {
      bytes.set(chunk, at);
      at += chunk.length;
    }
    this.#sentBytes += length;
    this.#port.postMessage(bytes, [bytes.buffer]);
    const next = to < chunks.length ? () => this.#send(chunks, done, to) : done;
    if (this.#sentBytes < WINDOW_BYTES) next();
    else this.#onAck = next;
  }
}
