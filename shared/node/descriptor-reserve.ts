/** Keeps HTTP and DNS connections out of the file descriptors that the log, snapshots, checks, gossip and RPC need. */

import type { Socket } from 'node:net';
import { type Clock, realEnv } from '../env.ts';
import { type IdleConnection, IdleList } from './idle-list.ts';

/** An eighth of the limit, up to this number. Connections may borrow half of it while none can be closed. */
const MAX_RESERVE = 1024;
/**
 * Admitted in any case, so that an operator and Prometheus can still see what has used up the descriptors. It applies to
 * each thread, because the one that serves DNS cannot close the connections of the HTTP threads.
 */
const MIN_CONNECTIONS = 8;
/** A client that has paused for less than this is at work, and a close would race with its next request. */
export const MIN_IDLE_MS = 1000;
/** At `CEILING`, a connection that was never reused is closed at once if this many newer ones wait, so that a flood locks nobody out. */
export const CROWD = 32;

/** Positions in the state that threads share. The number of connections of each thread follows. */
const [MARK, CEILING, COUNTS] = [0, 1, 2];
const UNLIMITED = 2 ** 31 - 1;

export type ReserveEvent = 'closed' | 'refused';

/**
 * Above `MARK` connections in the process, each thread closes its idle ones. Above `CEILING`, it refuses a new one unless
 * it can close another.
 */
export class DescriptorReserve {
  onEvent: ((event: ReserveEvent) => void) | undefined;
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  /** The idle connections that have served several requests, and the other idle ones. */
  readonly #reused = new IdleList();
  readonly #fresh = new IdleList();
  readonly #release: (this: IdleConnection) => void;
  #state: Int32Array = Int32Array.of(UNLIMITED, UNLIMITED, 0);
  #slot = COUNTS;
  #isTrimDue = false;

  constructor(clock: Pick<Clock, 'monotonicMs'>) {
    this.#clock = clock;
    const release = (socket: IdleConnection): void => {
      this.unmarkIdle(socket);
      Atomics.sub(this.#state, this.#slot, 1);
    };
    // One listener serves all sockets.
    this.#release = function () {
      release(this);
    };
  }

  /** The admitted connections of all threads. */
  get connections(): number {
    let sum = 0;
    for (let slot = COUNTS; slot < this.#state.length; slot++) sum += Atomics.load(this.#state, slot);
    return sum;
  }

  /** @param others the open descriptors that are not admitted connections */
  resize(limit: number, others: number): void {
    const reserve = Math.min(MAX_RESERVE, limit / 8);
    const within = (connections: number) => Math.min(UNLIMITED, Math.max(MIN_CONNECTIONS, connections));
    Atomics.store(this.#state, MARK, within(limit - others - reserve));
    Atomics.store(this.#state, CEILING, within(limit - others - reserve / 2));
  }

  /** Counts a new connection, as an idle one, until it closes. @returns false if it has been refused and closed */
  admit(socket: Socket): boolean {
    const { connections } = this;
    const isFull = connections >= Atomics.load(this.#state, CEILING);
    if (isFull && !this.#closeOne(true) && Atomics.load(this.#state, this.#slot) >= MIN_CONNECTIONS) {
      // A response would keep the descriptor until the client has read it.
      socket.destroy();
      this.onEvent?.('refused');
      return false;
    }
    Atomics.add(this.#state, this.#slot, 1);
    socket.on('close', this.#release);
    this.markIdle(socket, 0);
    if (connections >= Atomics.load(this.#state, MARK)) this.trimSoon();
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
      const borrowable = Atomics.load(this.#state, CEILING) - Atomics.load(this.#state, MARK);
      for (let excess = this.#excess(); excess > 0 && this.#closeOne(excess > borrowable); ) excess--;
    });
  }

  /** Call on the main thread. @returns the state for `join` */
  share(threads: number): Int32Array {
    const bytes = (COUNTS + 1 + threads) * Int32Array.BYTES_PER_ELEMENT;
    const state = new Int32Array(new SharedArrayBuffer(bytes));
    state.set(this.#state.subarray(0, COUNTS + 1));
    this.#state = state;
    return state;
  }

  /** Call on a worker thread, before it listens. @param thread from 1 */
  join(state: Int32Array, thread: number): void {
    this.#state = state;
    this.#slot = COUNTS + thread;
  }

  /** Call on the main thread when a worker has ended, and its connections with it. */
  forget(thread: number): void {
    this.#state.fill(0, COUNTS + thread, COUNTS + thread + 1);
  }

  #excess(): number {
    return this.connections - Atomics.load(this.#state, MARK);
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

/** This thread's instance. It limits nothing before `watchDescriptors`. */
export const descriptorReserve = new DescriptorReserve(realEnv.clock);
