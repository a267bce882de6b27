/** Counts the lookups that enter an agent, a gateway or one of their threads. */

import type { Clock } from '../env.ts';
import { MAX_FIELD_LENGTH, MAX_REPORTED_GATEWAYS, type SeenGateway } from '../model/consumers.ts';
import type { Client, Subject } from './lookup.ts';
import { SteadyTable } from './steady-table.ts';

/** About 500 bytes each. */
const MAX_TALLIES = 20_000;
/** A client that returns within this time is steady. */
const MAX_IDLE_MS = 3_600_000;

export interface Tally extends Subject, Client {
  readonly key: string;
  /** The lookups that have not been reported. */
  count: number;
  watchers: number;
  /** Monotonic time. */
  seenMs: number;
  reports: number;
  reportedWatchers: number;
  accessor: string | undefined;
}

export class LookupCounter {
  /** Set when a lookup is lost, and cleared when that has been reported. */
  hasDropped = false;
  /** By name, since the last report. */
  readonly gateways = new Map<string, SeenGateway>();
  readonly #tallies: SteadyTable<Tally>;
  /** The latest tally by name and address, which saves building a key. Cleared whenever the table loses a tally. */
  readonly #last = new Map<string, Map<string, Tally>>();
  readonly #clock: Pick<Clock, 'monotonicMs'>;

  constructor(clock: Pick<Clock, 'monotonicMs'>, capacity = MAX_TALLIES) {
    this.#clock = clock;
    this.#tallies = new SteadyTable(capacity);
  }

  count(subject: Subject, client: Client, times = 1): Tally | undefined {
    const last = this.#last.get(subject.name)?.get(client.address);
    const tally = last !== undefined && isSame(last, subject, client) ? last : this.#find(subject, client);
    if (tally === undefined) return undefined;
    tally.count += times;
    tally.seenMs = this.#clock.monotonicMs();
    return tally;
  }

  /** Counts a blocking query or stream. @returns the function to call once when it ends */
  watch(subject: Subject, client: Client): () => void {
    const tally = this.count(subject, client);
    if (tally !== undefined) tally.watchers++;
    return () => {
      if (tally === undefined) return;
      tally.watchers--;
      tally.seenMs = this.#clock.monotonicMs();
    };
  }

  noteGateway(name: string, Kind: SeenGateway['Kind']): void {
    if (this.gateways.size < MAX_REPORTED_GATEWAYS) this.gateways.set(name, { Name: name, Kind });
  }

  /** Forgets the idle tallies. @returns those with something to report, the steady ones first */
  due(): Tally[] {
    this.#last.clear();
    const oldestMs = this.#clock.monotonicMs() - MAX_IDLE_MS;
    return this.#tallies.values().filter((tally) => {
      if (!isDue(tally) && tally.seenMs < oldestMs) this.#tallies.delete(tally.key);
      return isDue(tally);
    });
  }

  /** Takes the figures that were sent, because the tally may have changed since. */
  reported(tally: Tally, count: number, watchers: number): void {
    tally.count -= count;
    tally.reportedWatchers = watchers;
    if (++tally.reports > 1 || watchers > 0) this.#tallies.protect(tally.key);
  }

  #find({ kind, name, datacenter }: Subject, { protocol, address, token }: Client): Tally | undefined {
    const key = `${protocol}\n${kind}\n${datacenter}\n${address}\n${token}\n${name}`;
    const tally = this.#tallies.get(key) ?? this.#add(key, kind, protocol);
    if (tally === undefined) return undefined;
    this.#last.set(tally.name, (this.#last.get(name) ?? new Map<string, Tally>()).set(tally.address, tally));
    return tally;
  }

  #add(key: string, kind: Subject['kind'], protocol: Client['protocol']): Tally | undefined {
    // Slices of the key, because a slice of the request would keep all of the request in memory.
    const fields = key.split('\n');
    const [, , datacenter = '', address = '', token = '', name = ''] = fields;
    if (fields.length !== 6 || fields.some(({ length }) => length > MAX_FIELD_LENGTH)) {
      this.hasDropped = true;
      return undefined;
    }
    const counts = { count: 0, watchers: 0, seenMs: 0, reports: 0, reportedWatchers: 0, accessor: undefined };
    const tally: Tally = { key, kind, name, datacenter, protocol, address, token, ...counts };
    // An open watcher makes no further lookup that would bring it back.
    const evicted = this.#tallies.add(key, tally, ({ watchers }) => watchers > 0);
    if (evicted !== undefined) this.#last.clear();
    this.hasDropped ||= evicted !== undefined && isDue(evicted);
    return tally;
  }
}

function isSame(tally: Tally, { kind, datacenter }: Subject, { protocol, token }: Client): boolean {
  return (
    tally.token === token &&
    tally.protocol === protocol &&
    tally.kind === kind &&
    tally.datacenter === datacenter
  );
}

function isDue({ count, watchers, reportedWatchers }: Tally): boolean {
  return count > 0 || watchers > 0 || reportedWatchers > 0;
}
