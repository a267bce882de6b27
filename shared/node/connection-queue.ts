/**
 * Orders a listener's new connections, so that a storm does not lock out another client. Accepting a connection costs
 * far less than starting it, so accepting goes first, and the storm waits here instead of in the kernel.
 */

import { watchAcceptedConnections } from '../async/accepted-connections.ts';

/** More than the one connection that a turn accepts, so that the queue also drains if turns are long. */
const STARTS_PER_TURN = 2;
/** The queue yields to accepting for at most this much CPU time. Elapsed time would pass on a starved machine too. */
const MAX_YIELD_MS = 8;
/** A burst of more turns is a storm. */
const STORM_TURNS = 64;
/** The handshakes that have started can use all of `MAX_YIELD_MS` for their later steps. */
const STORM_YIELD_MS = 64;
/** The CPU time for which a burst has these priorities. Accepting a full queue of the kernel takes about half. */
const MAX_PRIORITY_MS = 2000;
/** With this many waiting, it no longer yields, which leaves further connections to the kernel's queue. */
const MAX_WAITING = 8192;
/** The plaintext connections of one address that start at once in a burst, which lasts while every turn accepts one. */
const PROMPT = 64;
const MAX_COUNTED_ADDRESSES = 1024;
/** Per address. Further programs share a lane, so that a client with varying messages cannot bury the newest connection. */
const MAX_LANES = 8;
const SHARED_LANE = 0;

/** @returns false if the client has given up */
type Start = () => boolean;

/** Calls back at the end of the turn by which a connection that is now queued will have been accepted. */
export type AwaitConnection = (callback: () => void) => void;

/** The waiting connections of one program at one address. */
interface Lane {
  readonly waiting: Start[];
  next: keyof typeof FOLLOWED_BY;
}

const FOLLOWED_BY = { 'in order': 'in order', oldest: 'newest', newest: 'oldest' } as const;

/** The queues whose burst has priority, and the work that waits until there is none. */
const accepting = new Set<ConnectionQueue>();
const deferred: (() => void)[] = [];

/** Runs a batch of one connection's backlog, unless it would slow down accepting a burst. */
export function afterAccepting(batch: () => void): void {
  if (accepting.size === 0) batch();
  else deferred.push(batch);
}

/** Invariant: no address or lane is empty, and the end of the turn is scheduled while there is an address or a burst. */
export class ConnectionQueue {
  readonly #hasAccepted = watchAcceptedConnections();
  /** In the order of their turns. */
  readonly #addresses = new Map<string, Map<number, Lane>>();
  readonly #burst = new Map<string, number>();
  #burstTurns = 0;
  #burstStartMs = 0;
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
    else this.#enqueue(address, SHARED_LANE, start, 'in order');
  }

  /**
   * Clients behind a load balancer share an address, so its programs take turns, and each one's oldest and newest connections.
   *
   * @param hello the start of the first TLS record, whose length usually differs between programs
   */
  addTls(address: string, start: Start, hello: Buffer): void {
    this.#schedule();
    this.#enqueue(address, hello.length < 5 ? SHARED_LANE : hello.readUInt16BE(3), start, 'oldest');
  }

  #enqueue(address: string, program: number, start: Start, next: Lane['next']): void {
    const lanes = this.#addresses.get(address) ?? new Map<number, Lane>();
    const key = lanes.has(program) || lanes.size < MAX_LANES ? program : SHARED_LANE;
    const lane = lanes.get(key) ?? { waiting: [], next };
    this.#addresses.set(address, lanes.set(key, lane));
    lane.waiting.push(start);
    this.#waiting++;
  }

  #schedule(): void {
    if (!this.#isScheduled) setImmediate(this.#endTurn);
    this.#isScheduled = true;
  }

  readonly #endTurn = (): void => {
    if (!this.#hasAccepted()) {
      this.#burst.clear();
      this.#burstTurns = 0;
    } else if (this.#burstTurns++ === 0) this.#burstStartMs = cpuMs();
    const mayYield = this.#burstTurns > 0 && this.#waiting > 0 && this.#waiting < MAX_WAITING;
    // Probes that only connect prolong a burst without joining the queue.
    const fillsQueue = this.#waiting >= this.#burstTurns / 4;
    const hasPriority = mayYield && fillsQueue && cpuMs() - this.#burstStartMs < MAX_PRIORITY_MS;
    const yieldMs = hasPriority && this.#burstTurns > STORM_TURNS ? STORM_YIELD_MS : MAX_YIELD_MS;
    this.#setPriority(hasPriority);
    if ((this.#burstTurns > 0 && this.#waiting === 0) || (mayYield && cpuMs() - this.#startedMs < yieldMs)) {
      this.#awaitConnection(this.#endTurn);
      return;
    }
    this.#isScheduled = false;
    if (this.#waiting === 0) return;
    for (let started = 0; started < STARTS_PER_TURN && this.#waiting > 0; ) if (this.#next()?.()) started++;
    this.#startedMs = cpuMs();
    if (this.#waiting > 0 || this.#burstTurns > 0) this.#schedule();
  };

  #setPriority(hasPriority: boolean): void {
    if (hasPriority) accepting.add(this);
    else if (accepting.delete(this) && accepting.size === 0)
      for (const batch of deferred.splice(0)) setImmediate(batch);
  }

  /** Addresses take turns, and so do the lanes of each. */
  #next(): Start | undefined {
    for (const [address, lanes] of this.#addresses)
      for (const [key, lane] of lanes) {
        const start = lane.next === 'newest' ? lane.waiting.pop() : lane.waiting.shift();
        lane.next = FOLLOWED_BY[lane.next];
        lanes.delete(key);
        if (lane.waiting.length > 0) lanes.set(key, lane);
        this.#addresses.delete(address);
        if (lanes.size > 0) this.#addresses.set(address, lanes);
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
