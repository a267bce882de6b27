/** Batches a follower's linearizable reads into one ReadIndex request per turn. */

interface Batch {
  readonly id: number;
  readonly sentAtMs: number;
  readonly contexts: readonly number[];
}

/** Maximum unconfirmed batches. Reached only if the leader is unresponsive. */
const MAX_BATCHES = 1024;

/** Invariant: a context is in `#waiting` or in one of `#inFlight`, which ascends by id and by time. */
export class RemoteReads {
  #waiting: number[] = [];
  #inFlight: Batch[] = [];
  #nextId = 1;

  get isEmpty(): boolean {
    return this.#waiting.length === 0 && this.#inFlight.length === 0;
  }

  /** @returns false if too many batches are in flight */
  add(context: number): boolean {
    if (this.#inFlight.length >= MAX_BATCHES) return false;
    this.#waiting.push(context);
    return true;
  }

  /** Batches the waiting reads. Returns the batch ID, or undefined if no reads are waiting. */
  takeBatch(nowMs: number): number | undefined {
    if (this.#waiting.length === 0) return undefined;
    const id = this.#nextId++;
    this.#inFlight.push({ id, sentAtMs: nowMs, contexts: this.#waiting });
    this.#waiting = [];
    return id;
  }

  /** Removes a confirmed batch and returns its contexts, or none if it was abandoned. */
  confirmed(id: number): readonly number[] {
    const at = this.#inFlight.findIndex((batch) => batch.id === id);
    return at === -1 ? [] : (this.#inFlight.splice(at, 1)[0]?.contexts ?? []);
  }

  /** Abandons the batches sent before `beforeMs` and returns their contexts. */
  takeOverdue(beforeMs: number): readonly number[] {
    const overdue = this.#inFlight.filter((batch) => batch.sentAtMs < beforeMs);
    if (overdue.length > 0) this.#inFlight = this.#inFlight.slice(overdue.length);
    return overdue.flatMap((batch) => batch.contexts);
  }

  /** Abandons all reads and returns their contexts. */
  takeAll(): readonly number[] {
    const all = [...this.#inFlight.flatMap((batch) => batch.contexts), ...this.#waiting];
    this.#inFlight = [];
    this.#waiting = [];
    return all;
  }
}
