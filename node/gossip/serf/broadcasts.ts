/** Serf's broadcast queues for intents, queries and user events. */

import { BroadcastQueue } from '../swim/broadcast-queue.ts';

const MIN_QUEUE_DEPTH = 4096;
/** In order of priority. */
const KINDS = ['intent', 'query', 'event'] as const;

export type BroadcastKind = (typeof KINDS)[number];

export class SerfBroadcasts {
  readonly #queues: Readonly<Record<BroadcastKind, BroadcastQueue>> = {
    intent: new BroadcastQueue(),
    query: new BroadcastQueue(),
    event: new BroadcastQueue(),
  };

  get isEmpty(): boolean {
    return KINDS.every((kind) => this.length(kind) === 0);
  }

  length(kind: BroadcastKind): number {
    return this.#queues[kind].length;
  }

  /**
   * @param members the pool size; a queue holds twice as many messages, and at least 4096
   * @param onFinished called once, when the message reaches its retransmit limit or is evicted
   * @returns whether other messages were evicted
   */
  enqueue(kind: BroadcastKind, bytes: Uint8Array, members: number, onFinished?: () => void): boolean {
    const queue = this.#queues[kind];
    queue.queue({ bytes, subject: undefined, onFinished });
    const depth = Math.max(2 * members, MIN_QUEUE_DEPTH);
    if (queue.length <= depth) return false;
    queue.prune(depth);
    return true;
  }

  /** Messages that fit `limit` bytes, each costing its length plus `overhead`. */
  take(overhead: number, limit: number, transmitLimit: number): Uint8Array[] {
    const taken: Uint8Array[] = [];
    let left = limit;
    for (const kind of KINDS) {
      for (const bytes of this.#queues[kind].take(overhead, left, transmitLimit)) {
        taken.push(bytes);
        left -= bytes.length + overhead;
      }
    }
    return taken;
  }
}
