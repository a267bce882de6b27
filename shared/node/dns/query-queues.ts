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
/**
 * A turn that has emptied the buffer serves `FULL_READ` queries per address. In other turns, an address with at most that
 * many gets this number, and any other one per `PACE_MS`.
 */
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
  /** Since the buffer was last empty. */
  #burstReads = 0;
  readonly #maxBurst: number;
  #turnMs = 0;
  #turnEnd: NodeJS.Immediate | undefined;
  #poll: Timer | undefined;

  /** @param maxBurst the number of consecutive queries that may wait in the socket's buffer, ≥ 1 */
  constructor(
    clock: Clock,
    handler: Omit<QueryHandler, 'answer'>,
    serve: (query: Query) => void,
    maxBurst = FULL_READ,
  ) {
    this.#maxBurst = maxBurst;
    this.#clock = clock;
    this.#handler = handler;
    this.#serve = serve;
  }

  /** Serves the query at once, unless there is a backlog. */
  add(query: Query): void {
    if (this.#handler.isSharing?.() === false) {
      this.#serve(query);
      return;
    }
    this.#reads++;
    this.#schedule();
    if (
      this.#burstReads >= this.#maxBurst ||
      this.#queues.has(query.client) ||
      this.#handler.isBacklogged?.(query.client)
    )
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
    this.#burstReads = this.#reads >= FULL_READ ? this.#burstReads + this.#reads : 0;
    this.#reads = 0;
    if (this.#queues.size === 0) return;
    const nowMs = this.#clock.monotonicMs();
    const paced = Math.min(FULL_READ, Math.floor(nowMs / PACE_MS) - Math.floor(this.#turnMs / PACE_MS));
    this.#turnMs = nowMs;
    for (const [client, queue] of this.#queues) {
      const share = queue.entries.length <= FULL_READ ? SMALL_BATCH : paced;
      this.#serveFrom(client, queue, this.#burstReads > 0 ? share : FULL_READ, nowMs);
      if (queue.entries.length === 0) this.#queues.delete(client);
      else if (!this.#handler.isBacklogged?.(client)) this.#schedule();
      else this.#pollLater();
    }
  }

  #serveFrom(client: string, queue: Queue<Query>, count: number, nowMs: number): void {
    for (let served = 0; served < count && !this.#handler.isBacklogged?.(client);) {
      const entry = queue.entries.shift();
      if (entry === undefined) return;
      const bytes = entry.query.message.length + ENTRY_BYTES;
      queue.bytes -= bytes;
      this.#bytes -= bytes;
      if (nowMs - entry.sinceMs > MAX_WAIT_MS) this.#handler.dropped?.(client);
      else {
        this.#serve(entry.query);
        served++;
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
