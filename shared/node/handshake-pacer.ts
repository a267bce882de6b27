/**
 * Orders the TLS handshakes of an HTTPS listener, so that a storm of connections does not lock out a new client.
 * Accepting costs a tenth of a handshake, so it goes first, and the storm waits here instead of in the kernel.
 */

import type { Socket } from 'node:net';
import { watchAcceptedConnections } from '../async/accepted-connections.ts';
import { parkSocket } from './parked-socket.ts';

/** More than the one connection that a turn accepts, so that the queue also drains if turns are long. */
const STARTS_PER_TURN = 2;
/** Handshakes yield to accepting for at most this much CPU time. Elapsed time would pass on a starved machine too. */
const MAX_YIELD_MS = 8;
/** With this many waiting, handshakes no longer yield, which leaves further connections to the kernel's queue. */
const MAX_WAITING = 8192;

/** @returns false if the client has given up */
type Start = () => boolean;

/** Calls back at the end of the turn by which a connection that is now queued will have been accepted. */
export type AwaitConnection = (callback: () => void) => void;

interface Address {
  readonly waiting: Start[];
  isNewestNext: boolean;
}

/** Invariant: no address has an empty queue, and the end of the turn is scheduled while there is an address. */
export class HandshakePacer {
  readonly #hasAccepted = watchAcceptedConnections();
  /** In the order of their turns. */
  readonly #addresses = new Map<string, Address>();
  #waiting = 0;
  #startedMs = Number.NEGATIVE_INFINITY;
  readonly #awaitConnection: AwaitConnection;

  constructor(awaitConnection: AwaitConnection = setImmediate) {
    this.#awaitConnection = awaitConnection;
  }

  /** Calls `start` with the received bytes unread, unless the client disconnects first. */
  add(socket: Socket, start: () => void): void {
    const unpark = parkSocket(socket);
    const key = socket.remoteAddress ?? '';
    const address = this.#addresses.get(key) ?? { waiting: [], isNewestNext: false };
    this.#addresses.set(key, address);
    address.waiting.push(() => {
      const isOpen = unpark();
      if (isOpen) start();
      return isOpen;
    });
    if (this.#waiting++ === 0) setImmediate(this.#endTurn);
  }

  readonly #endTurn = (): void => {
    const mayYield = this.#waiting < MAX_WAITING && cpuMs() - this.#startedMs < MAX_YIELD_MS;
    if (this.#hasAccepted() && mayYield) {
      this.#awaitConnection(this.#endTurn);
      return;
    }
    for (let started = 0; started < STARTS_PER_TURN && this.#waiting > 0; ) if (this.#next()?.()) started++;
    this.#startedMs = cpuMs();
    if (this.#waiting > 0) setImmediate(this.#endTurn);
  };

  /** Addresses take turns. Clients behind a load balancer share one, so its oldest and newest take turns too. */
  #next(): Start | undefined {
    for (const [key, address] of this.#addresses) {
      const start = address.isNewestNext ? address.waiting.pop() : address.waiting.shift();
      address.isNewestNext = !address.isNewestNext;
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
