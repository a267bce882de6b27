/**
 * Orders a listener's new connections, so that a storm does not lock out another client. Accepting a connection costs
 * far less than starting it, so accepting goes first, and the storm waits here instead of in the kernel.
 */

import { watchAcceptedConnections } from '../async/accepted-connections.ts';

/** More than the one connection that a turn accepts, so that the queue also drains if turns are long. */
const STARTS_PER_TURN = 2;
/** The queue yields to accepting for at most this much CPU time. Elapsed time would pass on a starved machine too. */
const MAX_YIELD_MS = 8;
/** With this many waiting, it no longer yields, which leaves further connections to the kernel's queue. */
const MAX_WAITING = 8192;
/** The plaintext connections of one address that start at once in a burst, which lasts while every turn accepts one. */
const PROMPT = 64;
const MAX_COUNTED_ADDRESSES = 1024;

/** @returns false if the client has given up */
type Start = () => boolean;

/** Calls back at the end of the turn by which a connection that is now queued will have been accepted. */
export type AwaitConnection = (callback: () => void) => void;

interface Address {
  readonly waiting: Start[];
  next: keyof typeof FOLLOWED_BY;
}

const FOLLOWED_BY = { 'in order': 'in order', oldest: 'newest', newest: 'oldest' } as const;

/** Invariant: no address has an empty queue, and the end of the turn is scheduled while there is an address or a burst. */
export class ConnectionQueue {
  readonly #hasAccepted = watchAcceptedConnections();
  /** In the order of their turns. */
  readonly #addresses = new Map<string, Address>();
  readonly #burst = new Map<string, number>();
  #waiting = 0;
  #isScheduled = false;
  #startedMs = Number.NEGATIVE_INFINITY;
  readonly #awaitConnection: AwaitConnection;

  constructor(awaitConnection: AwaitConnection = setImmediate) {
    this.#awaitConnection = awaitConnection;
  }

  /** An address's connections keep their order, because a client may send writes without waiting for the responses. */
  addPlain(address: string, start: Start): void {
    if (this.#burst.size >= MAX_COUNTED_ADDRESSES) this.#burst.clear();
    const count = (this.#burst.get(address) ?? 0) + 1;
    this.#burst.set(address, count);
    this.#schedule();
    // In a long burst, ordinary clients exceed `PROMPT` too, but open far fewer connections than are waiting.
    const isOrdinary = count <= Math.max(PROMPT, this.#waiting / 4);
    if (isOrdinary && !this.#addresses.has(address)) start();
    else this.#enqueue(address, start, 'in order');
  }

  /** Clients behind a load balancer share an address, so its oldest and newest connections take turns. */
  addTls(address: string, start: Start): void {
    this.#schedule();
    this.#enqueue(address, start, 'oldest');
  }

  #enqueue(key: string, start: Start, next: Address['next']): void {
    const address = this.#addresses.get(key) ?? { waiting: [], next };
    this.#addresses.set(key, address);
    address.waiting.push(start);
    this.#waiting++;
  }

  #schedule(): void {
    if (!this.#isScheduled) setImmediate(this.#endTurn);
    this.#isScheduled = true;
  }

  readonly #endTurn = (): void => {
    if (!this.#hasAccepted()) this.#burst.clear();
    else if (
      this.#waiting === 0 ||
      (this.#waiting < MAX_WAITING && cpuMs() - this.#startedMs < MAX_YIELD_MS)
    ) {
      this.#awaitConnection(this.#endTurn);
      return;
    }
    this.#isScheduled = false;
    if (this.#waiting === 0) return;
    for (let started = 0; started < STARTS_PER_TURN && this.#waiting > 0; ) if (this.#next()?.()) started++;
    this.#startedMs = cpuMs();
    if (this.#waiting > 0 || this.#burst.size > 0) this.#schedule();
  };

  /** Addresses take turns. */
  #next(): Start | undefined {
    for (const [key, address] of this.#addresses) {
      const start = address.next === 'newest' ? address.waiting.pop() : address.waiting.shift();
      address.next = FOLLOWED_BY[address.next];
      this.#addresses.delete(key);
      if (address.waiting.length > 0) this.#addresses.set(key, address);
      this.#waiting--;
      return start;
    }
    return undefined;
  }
}

function cpuMs(): number {
  const { system, user } = process.threadCpuUsage();
  return (system + user) / 1000;
}
