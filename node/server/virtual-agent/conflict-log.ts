/** Logs replacements and refusals, whose responses scripts ignore, and remembers those that repeat for `doctor`. */

import { type RateLimit, TokenBucket } from '../../../shared/async/token-bucket.ts';
import { LruCache } from '../../../shared/collections/lru-cache.ts';
import type { Clock } from '../../../shared/env.ts';
import type { Logger } from '../../../shared/log.ts';
import { CONFLICT_TEXTS, type IdConflict } from '../../../shared/model/id-conflicts.ts';
import { type Caller, has, reading } from '../../acl/caller.ts';
import type { Incident } from './incidents.ts';

const REPEATS = 3;
const WINDOW_MS = 3_600_000;
const MAX_ENTRIES = 1024;
const MAX_CALLERS = 4;
const MAX_ID_LENGTH = 256;
const LINES: RateLimit = { burst: 100, perSecond: 1 };
/** One caller's loop must not use up the lines of the others. */
const LINES_PER_ENTRY: RateLimit = { burst: 5, perSecond: 1 / 60 };

interface Entry {
  readonly conflict: IdConflict;
  readonly services: readonly string[];
  /** The latest `REPEATS` occurrences, oldest first. */
  readonly timesMs: readonly number[];
  readonly lines: TokenBucket;
}

/** Invariant: `#omitted` counts the incidents since the last line. */
export class ConflictLog {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  readonly #log: Pick<Logger, 'warn'>;
  readonly #entries = new LruCache<string, Entry>(MAX_ENTRIES);
  readonly #lines = new TokenBucket(LINES);
  #omitted = 0;

  constructor(clock: Pick<Clock, 'monotonicMs'>, log: Pick<Logger, 'warn'>) {
    this.#clock = clock;
    this.#log = log;
  }

  add({ caller, former, id, kind, reason, services }: Incident): void {
    const nowMs = this.#clock.monotonicMs();
    const ID = shortened(id);
    const key = JSON.stringify([reason, kind, ID, services]);
    const known = this.#entries.get(key);
    const before = known && nowMs - (known.timesMs.at(-1) ?? 0) < WINDOW_MS ? known : undefined;
    const others = before?.conflict.Callers.filter((each) => each !== caller) ?? [];
    const Callers = [...others, shortened(caller)].filter(Boolean).slice(-MAX_CALLERS);
    const { lines } = this.#entries.put(key, {
      conflict: { Reason: reason, Kind: kind, ID, Count: (before?.conflict.Count ?? 0) + 1, Callers },
      services,
      timesMs: [...(before?.timesMs ?? []), nowMs].slice(-REPEATS),
      lines: before?.lines ?? new TokenBucket(LINES_PER_ENTRY),
    });
    if (lines.take(nowMs) === 0 || this.#lines.take(nowMs) === 0) {
      this.#omitted++;
      return;
    }
    this.#log.warn(CONFLICT_TEXTS[reason], {
      kind,
      id: ID,
      caller,
      reason,
      ...(former !== undefined && { former_address: shortened(former) }),
      ...(this.#omitted > 0 && { omitted: this.#omitted }),
    });
    this.#omitted = 0;
  }

  /** The most frequent come first. */
  repeated(reader: Caller): IdConflict[] {
    const sinceMs = this.#clock.monotonicMs() - WINDOW_MS;
    return [...this.#entries.values()]
      .filter(({ timesMs }) => timesMs.filter((atMs) => atMs > sinceMs).length >= REPEATS)
      .filter(({ services }) => services.every((name) => has(reader, reading('service', name))))
      .map(({ conflict }) => conflict)
      .sort((a, b) => b.Count - a.Count);
  }
}

/** Copies the characters, because a slice would keep the whole text in memory. */
function shortened(text: string): string {
  return text.length > MAX_ID_LENGTH ? [...text.slice(0, MAX_ID_LENGTH), '…'].join('') : text;
}
