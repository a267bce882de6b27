/**
 * The gateway's one way to say that an answer is not wanted any more. An `AbortSignal` says the same for 15 times the
 * time and three times the memory, and tens of thousands of these wait at once.
 */

type Listener = () => void;

/** Nearly always one listens at a time: one listener needs no set. */
export class Cancellation {
  isCancelled = false;
  #listeners: Listener | Set<Listener> | undefined;

  /** Listens; called at once when it is cancelled already. */
  add(listener: Listener): void {
    const now = this.#listeners;
    if (this.isCancelled) listener();
    else if (now === undefined) this.#listeners = listener;
    else if (now instanceof Set) now.add(listener);
    else this.#listeners = new Set([now, listener]);
  }

  remove(listener: Listener): void {
    const now = this.#listeners;
    if (now === listener) this.#listeners = undefined;
    else if (now instanceof Set) now.delete(listener);
  }

  /** Tells everyone who listens, once. */
  cancel(): void {
    if (this.isCancelled) return;
    this.isCancelled = true;
    const now = this.#listeners;
    this.#listeners = undefined;
    for (const listener of now instanceof Set ? now : now === undefined ? [] : [now]) listener();
  }
}
