/** A topic's current state and recent changes, from which clients can resume. */

import type { Update } from './topics.ts';

/** The changes derived from one upstream response. */
export interface Batch {
  /** Sequence number of the resulting state. */
  readonly seq: number;
  /** The range of indexes at which that state was observed. */
  readonly fromIndex: number;
  toIndex: number;
  /** All events except the last, and the last event, without IDs. */
  readonly head: string;
  readonly last: string;
  /** The encoding for the most recent event ID, which most streams share. */
  rendered: { readonly id: string; readonly bytes: Uint8Array } | undefined;
}

export interface HistoryBounds {
  readonly maxBatches: number;
  /** Total size of the retained events. */
  readonly maxBytes: number;
}

const PIECE_LENGTH = 128 * 1024;

/**
 * Invariant: `#batches` have consecutive sequence numbers, ending with the current state's. A reader at `n`
 * can resume if `n` is current or batch `n + 1` is retained.
 */
export class History {
  readonly #topic: string;
  readonly #bounds: HistoryBounds;
  readonly #state = new Map<string, string>();
  #visibility: string | undefined;
  #batches: Batch[] = [];
  #seq = 0;
  #historyBytes = 0;
  #stateBytes = 0;

  constructor(topic: string, bounds: HistoryBounds) {
    this.#topic = topic;
    this.#bounds = bounds;
  }

  /** Sequence number of the current state; 0 before the first response. */
  get seq(): number {
    return this.#seq;
  }

  /** Index of the current state; 0 before the first response. */
  get index(): number {
    return this.#batches.at(-1)?.toIndex ?? 0;
  }

  get bytes(): number {
    return this.#stateBytes + this.#historyBytes;
  }

  /** Whether the update is complete, or a delta from the current state. */
  canApply({ delta, visibility }: Update): boolean {
    return delta === undefined || (delta.sinceIndex === this.index && visibility === this.#visibility);
  }

  /** Applies an update for which `canApply` is true. */
  apply(index: number, { entries, delta, visibility }: Update): void {
    const removed = new Set(delta?.keys ?? this.#state.keys());
    const puts: { at: number; text: string }[] = [];
    for (const { key, json, changedAt } of new Map(entries.map((entry) => [entry.key, entry])).values()) {
      removed.delete(key);
      if (this.#store(key, json) && this.#seq > 0)
        puts.push({ at: changedAt, text: event('put', this.#topic, index, key, json) });
    }
    const events = puts.sort((a, b) => a.at - b.at).map(({ text }) => text);
    for (const key of removed)
      if (this.#store(key, undefined)) events.push(event('delete', this.#topic, index, key, undefined));
    this.#visibility = visibility;
    const present = this.#batches.at(-1);
    // A lower index means a restore, after which earlier indexes no longer identify a state.
    const isReplaced = present !== undefined && index < present.toIndex;
    if (events.length === 0 && present !== undefined && !isReplaced) {
      present.toIndex = index;
      return;
    }
    if (isReplaced) for (const batch of this.#batches) batch.toIndex = batch.fromIndex - 1;
    this.#push(index, events);
  }

  /**
   * A refresh can change the state without changing the index. The reader may then have seen only the first one.
   *
   * @returns the sequence number of the first state at this index, or undefined if it is not in the history
   */
  seqOf(index: number): number | undefined {
    return this.#batches.find(({ fromIndex, toIndex }) => fromIndex <= index && index <= toIndex)?.seq;
  }

  /** Returns the batch after `seq`, `present` if `seq` is current, or `lost` if the batch was evicted. */
  after(seq: number): Batch | 'present' | 'lost' {
    if (seq === this.#seq) return 'present';
    const first = this.#batches[0];
    if (first === undefined || seq + 1 < first.seq || seq > this.#seq) return 'lost';
    return this.#batches[seq + 1 - first.seq] ?? 'lost';
  }

  jsonOf(key: string): string | undefined {
    return this.#state.get(key);
  }

  /** The current state as one event. Later changes do not affect the pieces. */
  snapshot(id: string): Iterator<string, void> {
    const head = `{"topic":${JSON.stringify(this.#topic)},"index":${this.index},"entries":[`;
    return snapshotPieces(
      `id: ${id}\nevent: snapshot\ndata: ${head}`,
      [...this.#state.keys()],
      [...this.#state.values()],
    );
  }

  /** Sets or removes an entry. @returns whether that changed it */
  #store(key: string, json: string | undefined): boolean {
    const before = this.#state.get(key);
    if (json === before) return false;
    if (json === undefined) this.#state.delete(key);
    else this.#state.set(key, json);
    this.#stateBytes += entryBytes(key, json) - entryBytes(key, before);
    return true;
  }

  #push(index: number, events: readonly string[]): void {
    const last = events.at(-1) ?? '';
    const head = events.slice(0, -1).join('');
    this.#seq++;
    this.#batches.push({ seq: this.#seq, fromIndex: index, toIndex: index, head, last, rendered: undefined });
    this.#historyBytes += head.length + last.length;
    while (
      this.#batches.length > this.#bounds.maxBatches ||
      (this.#historyBytes > this.#bounds.maxBytes && this.#batches.length > 1)
    ) {
      const evicted = this.#batches.shift();
      this.#historyBytes -= (evicted?.head.length ?? 0) + (evicted?.last.length ?? 0);
    }
  }
}

function* snapshotPieces(
  head: string,
  keys: readonly string[],
  values: readonly string[],
): Generator<string, void> {
  let text = head;
  for (const [at, key] of keys.entries()) {
    text += `${at === 0 ? '' : ','}{"key":${JSON.stringify(key)},"value":${values[at]}}`;
    if (text.length < PIECE_LENGTH) continue;
    yield text;
    text = '';
  }
  yield `${text}]}\n\n`;
}

export function entryBytes(key: string, json: string | undefined): number {
  return json === undefined ? 0 : key.length + json.length + 64;
}

function event(
  kind: 'put' | 'delete',
  topic: string,
  index: number,
  key: string,
  json: string | undefined,
): string {
  const value = json === undefined ? '' : `,"value":${json}`;
  const head = `{"topic":${JSON.stringify(topic)},"key":${JSON.stringify(key)},"index":${index}`;
  return `event: ${kind}\ndata: ${head}${value}}\n\n`;
}

const encoder = new TextEncoder();

/**
 * Encodes a batch. Only the last event has the ID, so a client that disconnects mid-batch receives all of it
 * again.
 */
export function batchBytes(batch: Batch, id: string): Uint8Array {
  if (batch.rendered?.id !== id)
    batch.rendered = {
      id,
      bytes: encoder.encode(batch.last === '' ? `id: ${id}\n\n` : `${batch.head}id: ${id}\n${batch.last}`),
    };
  return batch.rendered.bytes;
}
