/** Group commit for the Raft log: writes that arrive during an fsync form the next batch. */

import type { Clock } from '../../../shared/env.ts';
import type { Write } from '../core/outbox.ts';
import { type Shortage, shortageOf } from '../wal/disk.ts';
import type { LogStorage } from '../wal/log-storage.ts';
import type { WalItem } from '../wal/record.ts';

export interface LogWriterOptions {
  readonly storage: LogStorage;
  readonly clock: Clock;
  /** Called with a batch's highest sequence number once the batch is durable. */
  readonly onPersisted: (sequence: number) => void;
  /** Called with the duration of each successful write and fsync. */
  readonly onStored?: ((elapsedMs: number, items: readonly WalItem[]) => void) | undefined;
  /** Called when a shortage begins or ends. The batch is retried until it succeeds. */
  readonly onShortage: (shortage: Shortage | undefined, before: Shortage | undefined) => void;
  /** The log cannot be used any more. */
  readonly onFailure: (error: Error) => void;
}

const SHORTAGE_RETRY_MS = 500;
/** Descriptors are usually free again within moments, which should not cost a leader its leadership. */
const BRIEF_SHORTAGE = { retries: 10, retryMs: 50 };

/**
 * Invariant: at most one storage `append` is in flight, and items are written in arrival order. `#sequence`
 * and `#waiting` refer to the batch in `#items`.
 */
export class LogWriter {
  readonly #options: LogWriterOptions;
  #items: WalItem[] = [];
  #sequence = 0;
  #waiting: (() => void)[] = [];
  #isRunning = false;
  #isAppending = false;
  #batch = 0;
  #idle: (() => void)[] = [];
  #hasFailed = false;
  #shortage: Shortage | undefined;
  #isClosed = false;
  /** Start times of the oldest unpersisted batch and of the one after it. */
  #busySinceMs = 0;
  #nextSinceMs = 0;

  constructor(options: LogWriterOptions) {
    this.#options = options;
  }

  write(write: Write): void {
    if (this.#hasFailed) return;
    if (this.#items.length === 0) this.#nextSinceMs = this.#options.clock.monotonicMs();
    if (write.hardState !== undefined) this.#items.push({ kind: 'hard-state', hardState: write.hardState });
    if (write.entries.length > 0) this.#items.push({ kind: 'entries', entries: write.entries });
    if (write.commitIndex > 0) this.#items.push({ kind: 'commit', index: write.commitIndex });
    this.#sequence = write.sequence;
    this.#start();
  }

  /** Resolves when the item and all earlier ones are durable. Never settles if the log has failed. */
  writeItem(item: WalItem): Promise<void> {
    return new Promise((done) => {
      if (this.#hasFailed) return;
      if (this.#items.length === 0) this.#nextSinceMs = this.#options.clock.monotonicMs();
      this.#items.push(item);
      this.#waiting.push(done);
      this.#start();
    });
  }

  /** The number of batches started, which identifies the current batch. */
  get batch(): number {
    return this.#batch;
  }

  get shortage(): Shortage | undefined {
    return this.#shortage;
  }

  /** Age of the oldest unpersisted write, or 0 if there is none. */
  behindMs(): number {
    const isBehind = this.#isAppending || this.#items.length > 0;
    return isBehind ? this.#options.clock.monotonicMs() - this.#busySinceMs : 0;
  }

  /** Resolves when nothing is left to write. */
  drain(): Promise<void> {
    return this.#isRunning ? new Promise((resolve) => this.#idle.push(resolve)) : Promise.resolve();
  }

  /** Like `drain`, but abandons pending writes during a shortage. */
  close(): Promise<void> {
    this.#isClosed = true;
    return this.drain();
  }

  #start(): void {
    if (this.#isRunning) return;
    this.#isRunning = true;
    void this.#run();
  }

  async #run(): Promise<void> {
    try {
      while ((this.#items.length > 0 || this.#sequence > 0) && !this.#hasFailed) {
        const items = this.#items;
        const sequence = this.#sequence;
        const waiting = this.#waiting;
        this.#items = [];
        this.#sequence = 0;
        this.#waiting = [];
        this.#busySinceMs = this.#nextSinceMs;
        if (items.length > 0 && !(await this.#append(items))) break;
        this.#busySinceMs = this.#nextSinceMs;
        if (sequence > 0) this.#options.onPersisted(sequence);
        for (const done of waiting) done();
      }
    } catch (error) {
      // After a failed write or fsync the disk contents are unknown, and a retry could falsely report
      // success.
      this.#hasFailed = true;
      this.#options.onFailure(error instanceof Error ? error : new Error(String(error)));
    } finally {
      this.#isRunning = false;
      for (const resolve of this.#idle.splice(0)) resolve();
    }
  }

  /** @returns true once the items are durable, or false if the writer closes during a shortage */
  async #append(items: readonly WalItem[]): Promise<boolean> {
    this.#batch++;
    for (let retries = 0; ; retries++) {
      let delayMs = SHORTAGE_RETRY_MS;
      try {
        this.#isAppending = true;
        const startMs = this.#options.clock.monotonicMs();
        await this.#options.storage.append(items);
        this.#options.onStored?.(this.#options.clock.monotonicMs() - startMs, items);
        this.#isAppending = false;
        this.#setShortage(undefined);
        return true;
      } catch (error) {
        const shortage = shortageOf(error);
        if (shortage === undefined) throw error;
        if (shortage === 'descriptors' && retries < BRIEF_SHORTAGE.retries) delayMs = BRIEF_SHORTAGE.retryMs;
        else this.#setShortage(shortage);
        if (this.#isClosed) return false;
      }
      await new Promise<void>((resolve) => this.#options.clock.setTimer(delayMs, resolve));
      if (this.#isClosed) return false;
    }
  }

  #setShortage(shortage: Shortage | undefined): void {
    const before = this.#shortage;
    this.#shortage = shortage;
    if (shortage !== before) this.#options.onShortage(shortage, before);
  }
}

/** The size of each log entry among a batch's items. */
export function entrySizes(items: readonly WalItem[]): number[] {
  return items.flatMap((item) =>
    item.kind === 'entries' ? item.entries.map(({ data }) => data.length) : [],
  );
}
