/**
 * Empties the kernel's accept queue before serving an address that fills it. libuv accepts one connection per event-loop
 * turn, so another client's new connection would otherwise wait for thousands of requests to be served.
 */

/** The connections of one address that start at once in a burst, which lasts while every turn accepts one. */
const PROMPT = 64;
/** Per address, in a turn that accepts none. */
const BATCH = 4;
/** Beyond it, each new connection starts the oldest one of its address. */
const MAX_DEFERRED = 8192;
const MAX_ADDRESSES = 1024;

export interface Startable {
  start(): void;
}

/** Invariant: no list in `#deferred` is empty, and the end of a turn is scheduled while there is a burst or a list. */
export class ConnectionBursts {
  readonly #counts = new Map<string, number>();
  readonly #deferred = new Map<string, Startable[]>();
  #deferredCount = 0;
  #hasAccepted = false;
  #turnEnd: NodeJS.Immediate | undefined;

  accepted(address: string, connection: Startable): void {
    this.#hasAccepted = true;
    this.#turnEnd ??= setImmediate(this.#endTurn);
    if (this.#counts.size >= MAX_ADDRESSES) this.#counts.clear();
    const count = (this.#counts.get(address) ?? 0) + 1;
    this.#counts.set(address, count);
    const list = this.#deferred.get(address) ?? [];
    if (count <= PROMPT && list.length === 0) {
      connection.start();
      return;
    }
    list.push(connection);
    this.#deferred.set(address, list);
    if (++this.#deferredCount > MAX_DEFERRED) this.#start(address, list, 1);
  }

  readonly #endTurn = (): void => {
    const isBurst = this.#hasAccepted;
    this.#hasAccepted = false;
    if (!isBurst) this.#counts.clear();
    for (const [address, list] of this.#deferred)
      if (!isBurst || this.#isMinor(list)) this.#start(address, list, BATCH);
    this.#turnEnd = isBurst || this.#deferred.size > 0 ? setImmediate(this.#endTurn) : undefined;
  };

  /** In a long burst, ordinary clients also exceed `PROMPT`. */
  #isMinor(list: readonly Startable[]): boolean {
    return list.length * PROMPT < this.#deferredCount;
  }

  #start(address: string, list: Startable[], count: number): void {
    const started = list.splice(0, count);
    this.#deferredCount -= started.length;
    if (list.length === 0) this.#deferred.delete(address);
    for (const connection of started) connection.start();
  }
}
