/** Runs tasks that share a key one after the other, and all others concurrently. */

/** Invariant: `#last` has only keys of unfinished tasks, so the requests in flight bound its size. */
export class KeyedQueue {
  readonly #last = new Map<string, Promise<void>>();

  async run<T>(keys: readonly string[], task: () => Promise<T>): Promise<T> {
    const earlier = keys.map((key) => this.#last.get(key)).filter((last) => last !== undefined);
    const { promise, resolve } = Promise.withResolvers<void>();
    for (const key of keys) this.#last.set(key, promise);
    try {
      if (earlier.length > 0) await Promise.all(earlier);
      return await task();
    } finally {
      for (const key of keys) if (this.#last.get(key) === promise) this.#last.delete(key);
      resolve();
    }
  }
}
