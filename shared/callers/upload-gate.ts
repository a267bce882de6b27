/** Limits the large request bodies that all callers together have in progress, so that the others wait unread. */

import { ledger } from '../load/ledger.ts';
import { UPLOAD_PARTS } from '../load/limits.ts';

/** Enough for 1 MiB at 2 Mbit/s. */
const ARRIVAL_MS = 5000;

export interface UploadPass {
  /** Call when the body has arrived. */
  received(): void;
  /** Idempotent. */
  release(): void;
}

interface Upload {
  readonly bytes: number;
  readonly startMs: number;
  isCounted: boolean;
}

/**
 * A body that takes long to arrive does not count until it has, so that slow senders delay others only briefly.
 *
 * Invariant: `#bytes` is the sum of the counted uploads. `#arriving` has those that are incomplete, oldest first.
 */
export class UploadGate {
  #bytes = 0;
  readonly #arriving = new Set<Upload>();

  isOpen(nowMs: number): boolean {
    for (const upload of this.#arriving) {
      if (nowMs - upload.startMs <= ARRIVAL_MS) break;
      this.#settle(upload, false);
    }
    return this.#bytes < UPLOAD_PARTS.allCallers * ledger.uploadBudgetBytes;
  }

  /** @param bytes the declared length */
  enter(bytes: number, nowMs: number): UploadPass {
    const upload = { bytes, startMs: nowMs, isCounted: true };
    this.#bytes += bytes;
    this.#arriving.add(upload);
    return { received: () => this.#settle(upload, true), release: () => this.#settle(upload, false) };
  }

  #settle(upload: Upload, isCounted: boolean): void {
    this.#arriving.delete(upload);
    this.#bytes += (Number(isCounted) - Number(upload.isCounted)) * upload.bytes;
    upload.isCounted = isCounted;
  }
}
