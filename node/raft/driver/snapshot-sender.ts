/**
 * Streams a snapshot to a peer in chunks, with a sliding window. The first chunk is an empty offer, to which
 * the peer replies with the offset it reached in an interrupted transfer of the same snapshot.
 */

import type { Env, Timer } from '../../../shared/env.ts';
import type { StoredSnapshot } from '../snapshots/snapshot-store.ts';
import type { SnapshotChunk, SnapshotChunkReply } from '../transport/codec.ts';
import type { Term } from '../types.ts';

export interface SnapshotSenderOptions {
  readonly env: Env;
  readonly term: Term;
  /** Unique among the transfers of this server. */
  readonly transfer: number;
  readonly snapshot: StoredSnapshot;
  /** @param into a buffer of at least `length` bytes that may back the result */
  readonly readAt: (offset: number, length: number, into: Uint8Array) => Promise<Uint8Array>;
  readonly send: (chunk: SnapshotChunk) => void;
  /** Unacknowledged chunks are retransmitted after this long without progress. */
  readonly retryMs: number;
  /** Called exactly once when the snapshot is no longer needed, including after `cancel`. */
  readonly onRelease: () => void;
  readonly onEnd: (ok: boolean) => void;
}

const CHUNK_BYTES = 256 * 1024;
const WINDOW_CHUNKS = 4;
const MAX_RETRIES = 20;

/**
 * Invariant: `#acknowledged ≤ #next ≤ #acknowledged + window`; no data is sent until the offer is
 * acknowledged; `onEnd` is called at most once.
 */
export class SnapshotSender {
  readonly #options: SnapshotSenderOptions;
  #acknowledged = 0;
  #next = 0;
  #isReading = false;
  #isOver = false;
  #retries = 0;
  #timer: Timer | undefined;
  #isOfferAcknowledged = false;
  readonly #memory = new ChunkBufferPool();

  constructor(options: SnapshotSenderOptions) {
    this.#options = options;
  }

  get transfer(): number {
    return this.#options.transfer;
  }

  start(): void {
    this.#armTimer();
    this.#offer();
  }

  /** Stops without calling `onEnd`, after losing leadership or the connection. */
  cancel(): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#timer?.cancel();
    this.#options.onRelease();
  }

  acknowledged(reply: SnapshotChunkReply): void {
    if (this.#isOver || reply.transfer !== this.#options.transfer) return;
    if (reply.offset < 0) {
      this.#end(false);
      return;
    }
    this.#isOfferAcknowledged = true;
    if (reply.offset > this.#acknowledged) {
      this.#acknowledged = Math.min(reply.offset, this.#options.snapshot.size);
      this.#next = Math.max(this.#next, this.#acknowledged);
      this.#memory.acknowledged(this.#acknowledged);
      this.#retries = 0;
      this.#armTimer();
    }
    if (reply.offset > this.#options.snapshot.size) this.#end(true);
    else void this.#pump();
  }

  async #pump(): Promise<void> {
    if (this.#isReading) return;
    this.#isReading = true;
    const { snapshot } = this.#options;
    try {
      while (
        !this.#isOver &&
        this.#isOfferAcknowledged &&
        this.#next < snapshot.size &&
        this.#next < this.#acknowledged + WINDOW_CHUNKS * CHUNK_BYTES
      )
        await this.#sendChunk(Math.min(CHUNK_BYTES, snapshot.size - this.#next));
    } catch {
      // The snapshot was deleted or is unreadable. The leader will select one again.
      this.#end(false);
    } finally {
      this.#isReading = false;
    }
  }

  async #sendChunk(length: number): Promise<void> {
    const offset = this.#next;
    const bytes = await this.#options.readAt(offset, length, this.#memory.take(offset + length));
    if (this.#isOver || this.#next !== offset) return;
    if (bytes.length !== length) throw new Error('snapshot is shorter than its metadata states');
    this.#next += length;
    this.#send(offset, bytes);
  }

  #offer(): void {
    this.#send(0, new Uint8Array(0));
  }

  #send(offset: number, bytes: Uint8Array): void {
    const { snapshot, term, transfer } = this.#options;
    this.#options.send({
      kind: 'snapshot-chunk',
      term,
      transfer,
      meta: snapshot.meta,
      size: snapshot.size,
      checksum: snapshot.checksum,
      offset,
      bytes,
    });
  }

  #armTimer(): void {
    this.#timer?.cancel();
    this.#timer = this.#options.env.clock.setTimer(this.#options.retryMs, () => {
      if (this.#isOver) return;
      this.#retries++;
      if (this.#retries > MAX_RETRIES) {
        this.#end(false);
        return;
      }
      this.#next = this.#acknowledged;
      this.#memory.disableReuse();
      this.#armTimer();
      // The final acknowledgement may have been lost. An offer always gets a reply.
      if (!this.#isOfferAcknowledged || this.#next === this.#options.snapshot.size) this.#offer();
      else void this.#pump();
    });
  }

  #end(ok: boolean): void {
    if (this.#isOver) return;
    this.cancel();
    this.#options.onEnd(ok);
  }
}

/**
 * Reuses the buffers of acknowledged chunks. V8 tracks external memory, so allocating a buffer per chunk
 * would trigger several full GCs per transfer. Invariant: `#out` is sorted by end offset.
 */
class ChunkBufferPool {
  readonly #free: Uint8Array[] = [];
  readonly #out: { readonly end: number; readonly bytes: Uint8Array }[] = [];
  #isReused = true;

  /** @param end the end offset of the chunk that will use the buffer */
  take(end: number): Uint8Array {
    const bytes = this.#free.pop() ?? Buffer.allocUnsafeSlow(CHUNK_BYTES);
    if (this.#isReused) this.#out.push({ end, bytes });
    return bytes;
  }

  /** Frees the buffers of the chunks up to `offset`, which no stream references any longer. */
  acknowledged(offset: number): void {
    while ((this.#out[0]?.end ?? Number.POSITIVE_INFINITY) <= offset) {
      const first = this.#out.shift();
      if (first !== undefined) this.#free.push(first.bytes);
    }
  }

  /**
   * Disables reuse after a retransmission: one copy of a chunk may be acknowledged while another is still
   * queued.
   */
  disableReuse(): void {
    this.#isReused = false;
    this.#out.length = 0;
    this.#free.length = 0;
  }
}
