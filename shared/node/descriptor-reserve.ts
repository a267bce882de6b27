/** Keeps HTTP and DNS connections out of the file descriptors that the log, snapshots, checks, gossip and RPC need. */

import type { Socket } from 'node:net';
import { type Clock, realEnv } from '../env.ts';
import { type IdleConnection, IdleList } from './idle-list.ts';

/** An eighth of the limit, up to this number. Connections may borrow half of it while none can be closed. */
const MAX_RESERVE = 1024;
/** Admitted in any case, so that an operator and Prometheus can still see what has used up the descriptors. */
const MIN_CONNECTIONS = 8;
/** A client that has paused for less than this is at work, and a close would race with its next request. */
export const MIN_IDLE_MS = 1000;
/** At the ceiling, a connection that was never reused is closed at once if this many newer ones wait, so that a flood cannot starve new clients. */
export const CROWD = 32;

export type ReserveEvent = 'closed' | 'refused';

/** Above `#mark` connections, idle ones are closed. Above `#ceiling`, a new one is refused unless another can be closed. */
export class DescriptorReserve {
  onEvent: ((event: ReserveEvent) => void) | undefined;
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  /** The idle connections that have served several requests, and the other idle ones. */
  readonly #reused = new IdleList();
  readonly #fresh = new IdleList();
  readonly #release: (this: IdleConnection) => void;
  #mark = Number.POSITIVE_INFINITY;
  #ceiling = Number.POSITIVE_INFINITY;
  #connections = 0;
  #isTrimDue = false;

  constructor(clock: Pick<Clock, 'monotonicMs'>) {
    this.#clock = clock;
    const release = (socket: IdleConnection): void => {
      this.unmarkIdle(socket);
      this.#connections--;
    };
    // One listener serves all sockets.
    this.#release = function () {
      release(this);
    };
  }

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
  }

  /** Counts a new connection, as an idle one, until it closes. @returns false if it has been refused and closed */
  admit(socket: Socket): boolean {
    const { connections } = this;
    const isFull = connections >= this.#ceiling;
    if (isFull && !this.#closeOne(true)) {
      // A response would keep the descriptor until the client has read it.
      socket.destroy();
      this.onEvent?.('refused');
      return false;
    }
    this.#connections++;
    socket.on('close', this.#release);
    this.markIdle(socket, 0);
    if (connections >= this.#mark) this.trimSoon();
    return true;
  }

  /** The connection has no request, not even a part of one. @param requests how many it has served */
  markIdle(connection: IdleConnection, requests: number): void {
    this.unmarkIdle(connection);
    (requests > 1 ? this.#reused : this.#fresh).append(connection, this.#clock.monotonicMs());
  }

  /** Also call it when the connection has closed. */
  unmarkIdle(connection: IdleConnection): void {
    this.#reused.delete(connection);
    this.#fresh.delete(connection);
  }

  /** Closes idle connections until the reserve is free, once this turn has read the requests that have arrived. */
  trimSoon(): void {
    if (this.#isTrimDue || this.#excess() <= 0) return;
    this.#isTrimDue = true;
    setImmediate(() => {
      this.#isTrimDue = false;
      const borrowable = this.#ceiling - this.#mark;
      for (let excess = this.#excess(); excess > 0 && this.#closeOne(excess > borrowable); ) excess--;
    });
  }

  #excess(): number {
    return this.connections - this.#mark;
  }

  /** Closes the connection that has been idle longest, or else, if the process is full, the oldest of a flood. */
  #closeOne(isFull: boolean): boolean {
    const [reused, fresh] = [firstClosable(this.#reused), firstClosable(this.#fresh)];
    const oldest = reused === undefined || (fresh && fresh.sinceMs <= reused.sinceMs) ? fresh : reused;
    const isIdle = oldest !== undefined && this.#clock.monotonicMs() - oldest.sinceMs >= MIN_IDLE_MS;
    const crowded = isFull && fresh !== undefined && fresh.newer >= CROWD ? fresh : undefined;
    const chosen = isIdle ? oldest : crowded;
    if (chosen === undefined) return false;
    this.unmarkIdle(chosen.connection);
    chosen.connection.destroy();
    this.onEvent?.('closed');
    return true;
  }
}

interface Closable {
  readonly connection: IdleConnection;
  readonly sinceMs: number;
  /** How many follow it in its list. */
  readonly newer: number;
}

function firstClosable(list: IdleList): Closable | undefined {
  let newer = list.size;
  for (const { connection, sinceMs } of list) {
    newer--;
    // Its request waits in our own queue, or the end of its response waits for a slow reader.
    if (connection.readableLength || connection.writableLength) continue;
    return { connection, sinceMs, newer };
  }
  return undefined;
}

/** Limits nothing before `watchDescriptors`. */
export const descriptorReserve = new DescriptorReserve(realEnv.clock);
