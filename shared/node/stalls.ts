/** Tells a client that has stopped reading from one that reads slowly. */

import { readFile } from 'node:fs/promises';
import type { Socket } from 'node:net';
import { isResponseMemoryScarce } from '../load/large-reads.ts';
import { STALL_MS, SWEEP_MS } from '../load/limits.ts';

/**
 * Agents turn `endsAlways` off: their clients may pause a download, or sit behind a proxy whose
 * buffers hide their progress.
 */
export const stallPolicy = { endsAlways: true };

/** Whether a stalled client loses its response now. */
export function endsStalls(): boolean {
  return stallPolicy.endsAlways || isResponseMemoryScarce();
}

/** The local port, the remote port and a send queue that is not empty (proc_net_tcp(5)). */
const QUEUE_LINE = /:([\dA-F]{4}) [\dA-F]+:([\dA-F]{4}) [\dA-F]{2} (?!0{8})([\dA-F]{8}):/g;

type Ports = Pick<Socket, 'localPort' | 'remotePort'>;

/**
 * Observes a connection's send queue in the kernel. Linux completes a write only after a third of that queue has drained,
 * which can be over a megabyte, so a slow reader's progress shows only there. Elsewhere it never changes.
 */
export class SendQueue {
  static #all: ReadonlyMap<string, number> = new Map();
  static #readMs = Number.NEGATIVE_INFINITY;
  /** With many sockets, a read can take longer than a sweep. */
  static #isReading = false;
  #bytes: number | undefined;

  /** Whether it differs from the previous call. The sizes are read in the background, and so lag by a sweep. */
  hasChanged({ localPort, remotePort }: Ports, nowMs: number): boolean {
    const isDue = !SendQueue.#isReading && Math.abs(nowMs - SendQueue.#readMs) >= SWEEP_MS / 2;
    if (process.platform === 'linux' && isDue) {
      SendQueue.#isReading = true;
      SendQueue.#readMs = nowMs;
      void readSendQueues().then((all) => {
        SendQueue.#all = all;
        SendQueue.#isReading = false;
      });
    }
    const before = this.#bytes;
    this.#bytes = SendQueue.#all.get(`${localPort} ${remotePort}`);
    return before !== undefined && this.#bytes !== undefined && this.#bytes !== before;
  }
}

/** The progress of an HTTP/1.1 connection's responses. */
export class SocketProgress {
  readonly #queue = new SendQueue();
  #flushedBytes = -1;
  #atMs = 0;

  /** Whether the connection must end. Call in every sweep in which it has something to send. */
  isStalled(socket: Socket, nowMs: number): boolean {
    const flushedBytes = socket.bytesWritten - socket.writableLength;
    if (flushedBytes !== this.#flushedBytes || this.#queue.hasChanged(socket, nowMs)) this.#atMs = nowMs;
    this.#flushedBytes = flushedBytes;
    return nowMs - this.#atMs >= STALL_MS && endsStalls();
  }
}

async function readSendQueues(): Promise<Map<string, number>> {
  const queues = new Map<string, number>();
  for (const file of ['tcp', 'tcp6']) {
    // Without the file, completed writes still show progress.
    const text = await readFile(`/proc/net/${file}`, 'latin1').catch(() => '');
    for (const [, local = '', remote = '', bytes = ''] of text.matchAll(QUEUE_LINE)) {
      const key = `${Number.parseInt(local, 16)} ${Number.parseInt(remote, 16)}`;
      queues.set(key, (queues.get(key) ?? 0) + Number.parseInt(bytes, 16));
    }
  }
  return queues;
}
