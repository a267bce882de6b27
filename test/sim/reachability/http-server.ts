/** The keep-alive connections of a simulated application with an HTTP check. */

import { type Clock, until } from '../../../shared/env.ts';

const KEEP_ALIVE_MS = 5000;

export class HttpServer {
  /** How long idle connections have kept a serial server from its other clients. */
  blockedMs = 0;
  readonly #isSerial: boolean;
  readonly #open = new Set<PromiseWithResolvers<void>>();

  /** @param isSerial it serves one connection at a time */
  constructor(isSerial: boolean) {
    this.#isSerial = isSerial;
  }

  /** Settles when the connection has ended. */
  async serve(clock: Clock, signal: AbortSignal, responded: () => void): Promise<void> {
    while (this.#isSerial && this.#open.size > 0)
      await Promise.all([...this.#open].map(({ promise }) => promise));
    const connection = Promise.withResolvers<void>();
    const startMs = clock.monotonicMs();
    const listen = (closed: () => void) => {
      void connection.promise.then(closed);
      return () => undefined;
    };
    this.#open.add(connection);
    responded();
    await until(clock, KEEP_ALIVE_MS, listen, signal).catch(() => undefined);
    this.#open.delete(connection);
    connection.resolve();
    if (this.#isSerial) this.blockedMs += clock.monotonicMs() - startMs;
  }

  closeAll(): void {
    for (const { resolve } of this.#open) resolve();
  }
}
