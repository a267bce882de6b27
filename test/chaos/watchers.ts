/** Watchers that use blocking queries and resume from their last index after any failure. */

import { eventually } from '../../shared/testing/eventually.ts';
import type { WatchEvent, WatchView } from '../checkers/watch.ts';
import { pace } from '../timing.ts';
import type { Outcome } from './exchange.ts';
import { type KvEntry, WATCHED_PREFIX, type Workload } from './kv-clients.ts';
import type { Watch } from './run-history.ts';
import { serviceRecord, WATCHED_SERVICE } from './service-clients.ts';

const WAIT_SECONDS = 5;
/** Allows for the wait time, the server's jitter of up to 1/16, and a leader election. */
const RESPONSE_TIMEOUT_MS = 20_000;

interface WatchTarget {
  readonly path: string;
  /** Returns undefined for an error response. */
  viewOf(status: number, text: string): WatchView | undefined;
}

const WATCHED: readonly WatchTarget[] = [
  { path: `/v1/kv/${WATCHED_PREFIX}?recurse`, viewOf: keysView },
  { path: `/v1/kv/${WATCHED_PREFIX}0`, viewOf: keysView },
  { path: `/v1/health/service/${WATCHED_SERVICE}`, viewOf: serviceView },
];

/** All watchers of one path. */
export class WatchGroup {
  readonly #watchTarget: WatchTarget;
  readonly #workload: Workload;
  readonly #events = new Map<string, WatchEvent[]>();
  readonly #end = new AbortController();
  readonly #running: Promise<void>[] = [];

  constructor(workload: Workload, watchTarget: WatchTarget, watchers: number) {
    this.#workload = workload;
    this.#watchTarget = watchTarget;
    for (let number = 0; number < watchers; number++) this.#running.push(this.#watch(number));
  }

  /**
   * Waits until all watchers agree with a consistent read or the timeout elapses, then stops them. The
   * workload must have stopped, but writes with an unknown outcome may still take effect.
   */
  async finish(timeoutMs: number): Promise<Watch> {
    const until = performance.now() + timeoutMs;
    const { final } = await eventually(async () => {
      const final = await this.#read();
      return (this.#haveAllSeen(final) || performance.now() > until) && { final };
    }, 'the watchers to see the final state');
    this.end();
    await Promise.all(this.#running);
    return { target: this.#watchTarget.path, watchers: Object.fromEntries(this.#events), final: final ?? {} };
  }

  end(): void {
    this.#end.abort();
  }

  #haveAllSeen(final: WatchView | undefined): boolean {
    const wanted = JSON.stringify(final);
    return [...this.#events.values()].every((events) => JSON.stringify(events.at(-1)?.view) === wanted);
  }

  async #read(): Promise<WatchView | undefined> {
    const { target, timeoutMs } = this.#workload;
    const { path } = this.#watchTarget;
    const consistent = `${path}${path.includes('?') ? '&' : '?'}consistent`;
    const outcome = await target.send({ method: 'GET', path: consistent, timeoutMs });
    return outcome.kind === 'answered' ? this.#watchTarget.viewOf(outcome.status, outcome.text) : undefined;
  }

  async #watch(number: number): Promise<void> {
    const { recorder } = this.#workload;
    const events: WatchEvent[] = [];
    this.#events.set(`watcher ${number}`, events);
    let server = number;
    while (!this.#end.signal.aborted) {
      const lastIndex = events.at(-1)?.index ?? 0;
      const startedAt = recorder.now();
      const outcome = await this.#query(server, lastIndex);
      if (this.#end.signal.aborted) return;
      const view =
        outcome.kind === 'answered' ? this.#watchTarget.viewOf(outcome.status, outcome.text) : undefined;
      if (outcome.kind === 'answered' && view !== undefined) {
        const isTimeUp = outcome.index === lastIndex && recorder.now() - startedAt >= WAIT_SECONDS * 1000;
        if (!isTimeUp) events.push({ index: outcome.index, view });
        else if (JSON.stringify(view) !== JSON.stringify(events.at(-1)?.view)) {
          events.push({ index: outcome.index, view });
        }
      } else {
        if (outcome.kind !== 'answered') recorder.note(outcome);
        server++;
        await pace(100);
      }
    }
  }

  #query(server: number, index: number): Promise<Outcome> {
    const { path } = this.#watchTarget;
    const query = `${path.includes('?') ? '&' : '?'}index=${index}&wait=${WAIT_SECONDS}s`;
    return this.#workload.target.sendTo(server, {
      method: 'GET',
      path: `${path}${index === 0 ? '' : query}`,
      timeoutMs: RESPONSE_TIMEOUT_MS,
      signal: this.#end.signal,
    });
  }
}

export function startWatchGroups(workload: Workload, watchers: number): WatchGroup[] {
  return WATCHED.map((watchTarget) => new WatchGroup(workload, watchTarget, watchers));
}

function keysView(status: number, text: string): WatchView | undefined {
  if (status === 404) return {};
  if (status !== 200) return undefined;
  const entries = JSON.parse(text) as KvEntry[];
  return Object.fromEntries(
    entries.map(({ Key, Value, ModifyIndex }) => [Key, { modifyIndex: ModifyIndex, value: Value ?? '' }]),
  );
}

function serviceView(status: number, text: string): WatchView | undefined {
  if (status !== 200) return undefined;
  const { value, modifyIndex } = serviceRecord(text);
  return value === null ? {} : { service: { modifyIndex, value } };
}
