/** Keeps HTTP and DNS connections out of the file descriptors that the log, snapshots, checks, gossip and RPC need. */

import { type Clock, realEnv } from '../env.ts';
import { MIN_IDLE_MS } from '../load/limits.ts';

/** An eighth of the limit, up to this number. While no connection can be closed, one address may borrow half of it, and others a quarter more. */
const MAX_RESERVE = 1024;
/** Admitted in any case, so that an operator and Prometheus can still see what has used up the descriptors. */
const MIN_CONNECTIONS = 8;
/** At the ceiling, a connection that was never reused is closed at once if this many newer ones wait, so that a flood cannot starve new clients. */
export const CROWD = 32;

export type ReserveEvent = 'closed' | 'refused';

/** A connection. Only the reserve changes its links. */
export interface ReserveEntry {
  readonly served: number;
  readonly idleSinceMs: number;
  /** False if it holds an incomplete request. */
  readonly isIdle: boolean;
  readonly isClosable: boolean;
  older: ReserveEntry | undefined;
  newer: ReserveEntry | undefined;
  destroy(): void;
}

/**
 * The head of a ring of idle connections, oldest first. Every request moves its connection, and a `Set` keeps deleted entries in
 * their bucket: beside 20,000 idle connections, that would cost one busy client 150 µs per request.
 */
function emptyRing(): ReserveEntry {
  const head: ReserveEntry = {
    served: 0,
    idleSinceMs: 0,
    isIdle: false,
    isClosable: false,
    older: undefined,
    newer: undefined,
    destroy() {},
  };
  head.older = head.newer = head;
  return head;
}

function* closableIn(ring: ReserveEntry): Generator<ReserveEntry> {
  for (let entry = ring.newer; entry !== undefined && entry !== ring; entry = entry.newer)
    if (entry.isClosable) yield entry;
}

/** Above `#mark` connections, idle ones are closed. Above `#ceiling`, a new one is refused unless another can be closed. */
export class DescriptorReserve {
  onEvent: ((event: ReserveEvent) => void) | undefined;
  #clock: Pick<Clock, 'monotonicMs'> = realEnv.clock;
  /** The idle connections that have served several requests, and the other idle ones. */
  readonly #reused = emptyRing();
  readonly #fresh = emptyRing();
  readonly #incomplete = emptyRing();
  #mark = Number.POSITIVE_INFINITY;
  #ceiling = Number.POSITIVE_INFINITY;
  /** Above the ceiling, for the addresses that have under half of the connections. */
  #spare = 0;
  #connections = 0;
  readonly #byAddress = new Map<string, number>();
  #isTrimDue = false;

  /** The admitted connections. */
  get connections(): number {
    return this.#connections;
  }

  /** @param others the open descriptors that are not admitted connections */
  resize(limit: number, others: number): void {
    const reserve = Math.min(MAX_RESERVE, limit / 8);
    const within = (connections: number) => Math.max(MIN_CONNECTIONS, Math.floor(connections));
    this.#mark = within(limit - others - reserve);
    this.#ceiling = within(limit - others - reserve / 2);
    this.#spare = (this.#ceiling - this.#mark) / 2;
  }

  /**
   * Counts a new connection until `release`. A refused one gets no response, which would keep its descriptor until it is read.
   *
   * @param clock that of the connections' `idleSinceMs`
   */
  admit(clock: Pick<Clock, 'monotonicMs'>, address: string): boolean {
    this.#clock = clock;
    const own = this.#byAddress.get(address) ?? 0;
    const excess = this.#connections - this.#ceiling;
    const isLight = 2 * own < this.#connections;
    // The address with most connections must not get all spare descriptors by replacing idle connections.
    const fits =
      excess < (isLight ? this.#spare : 0) ||
      ((isLight || excess <= this.#spare / 2) && this.#closeOne(true));
    if (fits) {
      this.#connections++;
      this.#byAddress.set(address, own + 1);
    } else this.onEvent?.('refused');
    this.trimSoon();
    return fits;
  }

  release(address: string): void {
    const own = this.#byAddress.get(address) ?? 1;
    if (own > 1) this.#byAddress.set(address, own - 1);
    else this.#byAddress.delete(address);
    this.#connections--;
  }

  /** Appends a connection that has become idle, or has only an incomplete request. */
  list(entry: ReserveEntry): void {
    const ring = !entry.isIdle ? this.#incomplete : entry.served > 1 ? this.#reused : this.#fresh;
    const newest = ring.older ?? ring;
    entry.older = newest;
    entry.newer = ring;
    newest.newer = ring.older = entry;
  }

  /** Ignores a connection that is not listed. */
  unlist(entry: ReserveEntry): void {
    const { newer, older } = entry;
    if (newer === undefined || older === undefined) return;
    older.newer = newer;
    newer.older = older;
    entry.older = entry.newer = undefined;
  }

  /** Closes idle connections until the reserve is free, once this turn has read the requests that have arrived. */
  trimSoon(): void {
    if (this.#isTrimDue || this.#connections <= this.#mark) return;
    this.#isTrimDue = true;
    setImmediate(() => {
      this.#isTrimDue = false;
      const borrowable = this.#ceiling - this.#mark;
      for (let excess = this.#connections - this.#mark; excess > 0 && this.#closeOne(excess > borrowable);)
        excess--;
    });
  }

  /** Closes the connection that has been idle longest. A full process also gives up the oldest of a flood, even with an incomplete request. */
  #closeOne(isFull: boolean): boolean {
    const [[reused], [fresh]] = [closableIn(this.#reused), closableIn(this.#fresh)];
    const oldest =
      reused === undefined || (fresh && fresh.idleSinceMs <= reused.idleSinceMs) ? fresh : reused;
    const chosen =
      this.#ifOld(oldest) ??
      (isFull ? (this.#ofFlood(this.#fresh) ?? this.#ofFlood(this.#incomplete)) : undefined);
    if (chosen === undefined) return false;
    this.unlist(chosen);
    chosen.destroy();
    this.onEvent?.('closed');
    return true;
  }

  #ofFlood(ring: ReserveEntry): ReserveEntry | undefined {
    const [oldest, ...crowd] = closableIn(ring).take(CROWD + 1);
    return crowd.length === CROWD ? oldest : undefined;
  }

  #ifOld(entry: ReserveEntry | undefined): ReserveEntry | undefined {
    return entry && this.#clock.monotonicMs() - entry.idleSinceMs >= MIN_IDLE_MS ? entry : undefined;
  }
}

/** Limits nothing before `watchDescriptors`. */
export const descriptorReserve = new DescriptorReserve();
