/**
 * Moves a backlog of UDP queries from the socket's buffer, where an overflow drops any client's queries, into one queue
 * per client address. Reading a query costs far less than answering it, so reading comes first.
 */

import type { QueryHandler } from '../../callers/fair-dns.ts';
import type { Clock, Timer } from '../../env.ts';

export interface QueuedQuery {
  readonly client: string;
  readonly message: Uint8Array;
}

interface Queue<Query> {
  readonly entries: { readonly query: Query; readonly sinceMs: number }[];
  bytes: number;
}

/** libuv reads at most this many datagrams per event-loop turn. After that many, the buffer probably holds more. */
const FULL_READ = 32;
/** The queries served per address in a turn that has emptied the buffer. */
const BATCH = 64;
/** Ends a batch of costly queries early. */
const SLICE_MS = 2;
/** In other turns, an address with at most `BATCH` queries gets this many, and any other one per `PACE_MS`. */
const SMALL_BATCH = 2;
const PACE_MS = 10;
/** One address may hold as much as remains free. */
const MAX_BYTES = 2 << 20;
const ENTRY_BYTES = 256;
/** Resolvers have sent an older query again, or given up. */
const MAX_WAIT_MS = 5000;

/** Invariant: no queue is empty, and while there is one, the end of a turn or a poll is scheduled. */
export class QueryQueues<Query extends QueuedQuery> {
  readonly #clock: Clock;
  readonly #handler: Omit<QueryHandler, 'answer'>;
  readonly #serve: (query: Query) => void;
  readonly #queues = new Map<string, Queue<Query>>();
  #bytes = 0;
  /** In this turn. */
  #reads = 0;
  #wasFull = false;
  #turnMs = 0;
  #turnEnd: NodeJS.Immediate | undefined;
  #poll: Timer | undefined;

  constructor(clock: Clock, handler: Omit<QueryHandler, 'answer'>, serve: (query: Query) => void) {
    this.#clock = clock;
    this.#handler = handler;
    this.#serve = serve;
  }

  /** Serves the query at once, unless there is a backlog. */
  add(query: Query): void {
    this.#reads++;
    this.#schedule();
    if (this.#wasFull || this.#queues.has(query.client) || this.#handler.isBacklogged?.(query.client))
      this.#enqueue(query);
    else this.#serve(query);
  }

  /** Drops all queries. */
  clear(): void {
    this.#queues.clear();
    this.#bytes = 0;
  }

  #enqueue(query: Query): void {
    const queue = this.#queues.get(query.client) ?? { entries: [], bytes: 0 };
    const bytes = query.message.length + ENTRY_BYTES;
    if (queue.bytes + bytes > MAX_BYTES - this.#bytes) {
      this.#handler.dropped?.(query.client);
      return;
    }
    if (queue.entries.push({ query, sinceMs: this.#clock.monotonicMs() }) === 1)
      this.#queues.set(query.client, queue);
    queue.bytes += bytes;
    this.#bytes += bytes;
  }

  #schedule(): void {
    this.#turnEnd ??= setImmediate(() => this.#endTurn());
  }

  #endTurn(): void {
    this.#turnEnd = undefined;
    this.#wasFull = this.#reads >= FULL_READ;
    this.#reads = 0;
    if (this.#queues.size === 0) return;
    const nowMs = this.#clock.monotonicMs();
    const paced = Math.min(BATCH, Math.floor(nowMs / PACE_MS) - Math.floor(this.#turnMs / PACE_MS));
    this.#turnMs = nowMs;
    for (const [client, queue] of this.#queues) {
      const share = queue.entries.length <= BATCH ? SMALL_BATCH : paced;
      this.#serveFrom(client, queue, this.#wasFull ? share : BATCH, nowMs);
      if (queue.entries.length === 0) this.#queues.delete(client);
      else if (!this.#handler.isBacklogged?.(client)) this.#schedule();
      else this.#pollLater();
    }
  }

  #serveFrom(client: string, queue: Queue<Query>, count: number, nowMs: number): void {
    for (let served = 0; served < count && !this.#handler.isBacklogged?.(client); ) {
      const entry = queue.entries.shift();
      if (entry === undefined) return;
      const bytes = entry.query.message.length + ENTRY_BYTES;
      queue.bytes -= bytes;
      this.#bytes -= bytes;
      if (nowMs - entry.sinceMs > MAX_WAIT_MS) this.#handler.dropped?.(client);
      else {
        this.#serve(entry.query);
        if (++served % 8 === 0 && this.#clock.monotonicMs() - nowMs > SLICE_MS) return;
      }
    }
  }

  #pollLater(): void {
    this.#poll ??= this.#clock.setTimer(1, () => {
      this.#poll = undefined;
      this.#schedule();
    });
  }
}
