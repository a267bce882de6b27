/** Receives a chunked snapshot from the leader, writes it in order and verifies its checksum. */

import type { SnapshotSink, SnapshotStore, StoredSnapshot } from '../snapshots/snapshot-store.ts';
import type { SnapshotChunk } from '../transport/codec.ts';
import type { NodeId } from '../types.ts';

export interface SnapshotReceiverOptions {
  readonly store: SnapshotStore;
  /** Acknowledges an offset. A value above the size means success, and −1 aborts the transfer. */
  readonly reply: (to: NodeId, transfer: number, offset: number) => void;
  readonly onReceived: (from: NodeId, chunk: SnapshotChunk, snapshot: StoredSnapshot) => void;
  readonly onFailure: (error: Error) => void;
}

interface Incoming {
  /** The current sender and transfer ID. They change when an interrupted transfer is resumed. */
  from: NodeId;
  transfer: number;
  readonly identity: string;
  readonly sink: Promise<SnapshotSink>;
  /** Bytes accepted, including those not yet written. */
  taken: number;
  written: number;
  queued: number;
  /** Set when the snapshot is complete. */
  stored?: StoredSnapshot;
}

/** Larger than the sender's window, so only a misbehaving sender reaches it. */
const MAX_QUEUED_CHUNKS = 8;

/**
 * Invariant: one snapshot is received at a time; a different snapshot aborts the previous one. Partial data
 * survives an interruption, so any leader with the same snapshot can resume the transfer.
 */
export class SnapshotReceiver {
  readonly #options: SnapshotReceiverOptions;
  #incoming: Incoming | undefined;
  #work: Promise<void> = Promise.resolve();

  constructor(options: SnapshotReceiverOptions) {
    this.#options = options;
  }

  chunk(from: NodeId, chunk: SnapshotChunk): void {
    const current = this.#incoming;
    const identity = identityOf(chunk);
    if (current?.identity === identity) {
      if (isOffer(chunk)) this.#resume(current, from, chunk);
      else if (current.from === from && current.transfer === chunk.transfer) this.#take(current, chunk);
      return;
    }
    if (chunk.offset !== 0) return;
    this.abort();
    const incoming: Incoming = {
      from,
      transfer: chunk.transfer,
      identity,
      sink: this.#work.then(() => this.#options.store.create(chunk.meta)),
      taken: 0,
      written: 0,
      queued: 0,
    };
    incoming.sink.catch(() => {
      // Reported where the first chunk is written.
    });
    this.#incoming = incoming;
    if (isOffer(chunk)) this.#resume(incoming, from, chunk);
    else this.#take(incoming, chunk);
  }

  /** Resumes the snapshot under a new transfer. A complete one is delivered again, since the sender still misses its effect. */
  #resume(incoming: Incoming, from: NodeId, chunk: SnapshotChunk): void {
    const { stored } = incoming;
    const isNew = incoming.from !== from || incoming.transfer !== chunk.transfer;
    incoming.from = from;
    incoming.transfer = chunk.transfer;
    this.#options.reply(from, chunk.transfer, stored === undefined ? incoming.written : chunk.size + 1);
    if (stored !== undefined && isNew) this.#options.onReceived(from, chunk, stored);
  }

  /** Discards the partial snapshot. */
  abort(): void {
    const incoming = this.#incoming;
    this.#incoming = undefined;
    if (incoming === undefined || incoming.stored !== undefined) return;
    this.#work = this.#work
      .then(() => incoming.sink)
      .then((sink) => sink.abort())
      .catch(() => {
        // Leftovers are removed at the next start.
      });
  }

  /** Resolves when nothing is being written any more. */
  async idle(): Promise<void> {
    await this.#work;
  }

  #take(incoming: Incoming, chunk: SnapshotChunk): void {
    if (incoming.stored !== undefined) {
      this.#options.reply(incoming.from, incoming.transfer, chunk.size + 1);
      return;
    }
    const isNext = chunk.offset === incoming.taken && (chunk.bytes.length > 0 || chunk.size === 0);
    if (!isNext || incoming.queued >= MAX_QUEUED_CHUNKS) {
      // A duplicate or out-of-order chunk. The sender resumes from the acknowledged offset.
      if (chunk.offset < incoming.written)
        this.#options.reply(incoming.from, incoming.transfer, incoming.written);
      return;
    }
    incoming.taken += chunk.bytes.length;
    incoming.queued++;
    this.#work = this.#work
      .then(() => this.#write(incoming, chunk))
      .catch((error: unknown) => {
        if (this.#incoming === incoming) this.abort();
        this.#options.reply(incoming.from, incoming.transfer, -1);
        this.#options.onFailure(error instanceof Error ? error : new Error(String(error)));
      });
  }

  async #write(incoming: Incoming, chunk: SnapshotChunk): Promise<void> {
    if (this.#incoming !== incoming || incoming.stored !== undefined) return;
    const sink = await incoming.sink;
    await sink.write(chunk.bytes);
    incoming.queued--;
    incoming.written = sink.size;
    if (sink.size < chunk.size) {
      this.#options.reply(incoming.from, incoming.transfer, sink.size);
      return;
    }
    if (sink.size !== chunk.size || sink.checksum !== chunk.checksum)
      throw new Error('snapshot from the leader does not match its checksum');
    const snapshot = await sink.finish();
    incoming.stored = snapshot;
    this.#options.reply(incoming.from, incoming.transfer, chunk.size + 1);
    this.#options.onReceived(incoming.from, chunk, snapshot);
  }
}

function isOffer(chunk: SnapshotChunk): boolean {
  return chunk.offset === 0 && chunk.bytes.length === 0 && chunk.size > 0;
}

/** Snapshots with the same identity have the same contents. */
function identityOf({ meta, size, checksum }: SnapshotChunk): string {
  return `${meta.term}-${meta.index}-${size}-${checksum}`;
}
