/** Counts the lookups that enter an agent or a gateway. */

import { makeRoom } from '../collections/steady-table.ts';
import { textHash } from '../collections/text-hash.ts';
import type { Clock, Timer } from '../env.ts';
import { MAX_FIELD_LENGTH } from '../model/consumers.ts';
import type { Client, Subject } from './lookup.ts';

/** About 500 bytes each. */
const MAX_TALLIES = 20_000;
/** A client that returns within this time is steady. */
export const STEADY_MS = 3_600_000;

/** Between requests the table and its code leave the CPU's caches, so lookups are counted in batches. */
const BATCH_SIZE = 256;
const BATCH_MS = 100;

export interface Tally extends Subject, Client {
  /** The lookups that have not been reported. */
  count: number;
  watchers: number;
  /** Monotonic times. */
  sinceMs: number;
  seenMs: number;
  reports: number;
  reportedWatchers: number;
  accessor: string | undefined;
}

export class LookupCounter {
  /** Set when a lookup is lost, and cleared when that has been reported. */
  hasDropped = false;
  /** Those that have used this agent since the last report. */
  readonly gateways = new Set<string>();
  /** All tallies, keyed by the JSON of their subject and client. */
  readonly #tallies = new Map<string, Tally>();
  /**
   * A cache in front of `#tallies`, keyed by `hashOf`, which saves building the JSON key. Hashes can collide, so
   * `isSame` verifies each hit. Cleared whenever `#tallies` loses an entry.
   */
  readonly #last = new Map<number, Tally>();
  readonly #clock: Clock;
  readonly #capacity: number;
  /**
   * The uncounted lookups as `[subject, client, subject, client, …]`, which saves allocating a pair for each.
   * Invariant: `#timer` is set while there are any.
   */
  #batch: (Subject | Client)[] = [];
  #timer: Timer | undefined;

  constructor(clock: Clock, capacity = MAX_TALLIES) {
    this.#clock = clock;
    this.#capacity = capacity;
  }

  count(subject: Subject, client: Client): void {
    if (this.#batch.push(subject, client) >= 2 * BATCH_SIZE) this.#flush();
    this.#timer ??= this.#flushLater();
  }

  /** Counts lookups at once, without batching. */
  add(subject: Subject, client: Client, times: number, nowMs = this.#clock.monotonicMs()): Tally {
    const last = this.#last.get(hashOf(subject, client));
    const tally = last !== undefined && isSame(last, subject, client) ? last : this.#find(subject, client);
    tally.count += times;
    tally.seenMs = nowMs;
    return tally;
  }

  /** Counts a blocking query or stream. @returns the function to call once when it ends */
  watch(subject: Subject, client: Client): () => void {
    const tally = this.add(subject, client, 1);
    tally.watchers++;
    return () => {
      tally.watchers--;
      tally.seenMs = this.#clock.monotonicMs();
    };
  }

  /** Forgets the idle tallies. @returns those with something to report, the oldest first */
  due(): Tally[] {
    this.#flush();
    this.#last.clear();
    const oldestMs = this.#clock.monotonicMs() - STEADY_MS;
    for (const [key, tally] of this.#tallies)
      if (!isDue(tally) && tally.seenMs < oldestMs) this.#tallies.delete(key);
    return [...this.#tallies.values().filter(isDue)];
  }

  /** Takes the figures that were sent, because the tally may have changed since. */
  reported(tally: Tally, count: number, watchers: number): void {
    tally.count -= count;
    tally.sinceMs = this.#clock.monotonicMs();
    tally.reportedWatchers = watchers;
    tally.reports++;
  }

  #flushLater(): Timer {
    return this.#clock.setTimer(BATCH_MS, () => {
      this.#timer = undefined;
      this.#flush();
    });
  }

  #flush(): void {
    const batch = this.#batch;
    const nowMs = this.#clock.monotonicMs();
    this.#batch = [];
    for (let i = 0; i < batch.length; i += 2) this.add(batch[i] as Subject, batch[i + 1] as Client, 1, nowMs);
  }

  /** A lookup that no report could hold gets a tally outside the table. */
  #find(subject: Subject, client: Client): Tally {
    const fields = [subject.name, subject.datacenter, client.address, client.token];
    const key = JSON.stringify([subject.kind, client.protocol, ...fields]);
    if (fields.some(({ length }) => length > MAX_FIELD_LENGTH)) {
      this.hasDropped = true;
      return newTally(key, 0);
    }
    const tally = this.#tallies.get(key) ?? this.#insert(key);
    this.#last.set(hashOf(subject, client), tally);
    return tally;
  }

  #insert(key: string): Tally {
    // An open watcher makes no further lookup that would bring it back.
    const evicted = makeRoom(this.#tallies, this.#capacity, (each) => each.reports > 1 || each.watchers > 0);
    if (evicted.length > 0) this.#last.clear();
    this.hasDropped ||= evicted.some(isDue);
    const tally = newTally(key, this.#clock.monotonicMs());
    this.#tallies.set(key, tally);
    return tally;
  }
}

/** Copies the fields out of the key, because a slice of the request would keep all of the request in memory. */
function newTally(key: string, sinceMs: number): Tally {
  const [kind, protocol, name, datacenter, address, token] = JSON.parse(key);
  const counts = { count: 0, watchers: 0, sinceMs, seenMs: sinceMs, reports: 0, reportedWatchers: 0 };
  return { kind, protocol, name, datacenter, address, token, accessor: undefined, ...counts };
}

/** Tokens are usually random, so two characters as the seed tell most apart without hashing the whole token. */
function hashOf({ name }: Subject, { address, token }: Client): number {
  const seed = token.length < 2 ? 0 : (token.charCodeAt(0) << 8) + token.charCodeAt(1);
  return textHash(address, textHash(name, seed));
}

function isSame(
  tally: Tally,
  { kind, name, datacenter }: Subject,
  { protocol, address, token }: Client,
): boolean {
  return (
    tally.name === name &&
    tally.address === address &&
    tally.token === token &&
    tally.protocol === protocol &&
    tally.kind === kind &&
    tally.datacenter === datacenter
  );
}

function isDue({ count, watchers, reportedWatchers }: Tally): boolean {
  return count > 0 || watchers > 0 || reportedWatchers > 0;
}
