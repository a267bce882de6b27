/** Consumes a gateway's change stream, resuming after disconnects without yielding duplicates. */

import { changedAt } from '../catalog/changed-at.ts';
import { pause } from '../env.ts';
import { renderJson } from '../formats/json.ts';
import { parseUint64Json } from '../formats/uint64-json.ts';
import type { Calls } from './calls.ts';
import { createBackoff } from './pacing.ts';
import { readEvents, type ServerSentEvent } from './server-sent-events.ts';
import { RequestError } from './transport.ts';
import { isRetryable, type WatchOptions } from './watch.ts';

/** The topics to subscribe to. At least one is required. */
export interface Topics {
  /** Services whose instances are watched. Values are of type `ServiceNode`. */
  readonly services?: readonly string[];
  /** Services whose instances and checks are watched. Values are of type `HealthEntry`. */
  readonly health?: readonly string[];
  /** Key prefixes. Values are of type `KvEntry`. */
  readonly keys?: readonly string[];
  /** The names of all services. Values are their tags. */
  readonly serviceNames?: boolean;
  /** With `health`: only instances whose checks all pass. */
  readonly passing?: boolean;
  /** With `services` and `health`: a filter expression. */
  readonly filter?: string;
  /** With `services` and `health`: only instances that have all of these tags. */
  readonly tags?: readonly string[];
}

export type ChangesOptions = Pick<
  WatchOptions,
  'signal' | 'datacenter' | 'consistency' | 'onRetry' | 'backoff'
>;

export interface ChangedEntry {
  /** An instance's `node/ID`, a KV key or a service name. */
  readonly key: string;
  readonly value: unknown;
}

/** `topic` is `service:NAME`, `health:NAME`, `kv:PREFIX` or `services`. `index` is that of the state after the change. */
export type Change =
  /** The initial state, yielded once per topic. */
  | {
      readonly kind: 'snapshot';
      readonly topic: string;
      readonly index: number;
      readonly entries: readonly ChangedEntry[];
    }
  | {
      readonly kind: 'put';
      readonly topic: string;
      readonly index: number;
      readonly key: string;
      readonly value: unknown;
    }
  | { readonly kind: 'delete'; readonly topic: string; readonly index: number; readonly key: string };

/** Gateways send a keepalive every 15 s. */
export const IDLE_TIMEOUT_MS = 40_000;

/**
 * Yields a snapshot of each topic, then its changes in order, until the caller leaves the loop or aborts
 * `signal`. Reconnects automatically and catches up on missed changes. Rapid changes to one entry may be
 * coalesced, but the final state is always delivered.
 *
 * @throws RequestError for non-retryable errors
 */
export async function* changes(
  calls: Calls,
  topics: Topics,
  { onRetry, backoff: delays, ...options }: ChangesOptions = {},
): AsyncGenerator<Change, void, void> {
  const isEnded = () => options.signal?.aborted === true;
  const state = new TopicState();
  let lastId = '';
  const backoff = createBackoff(calls.env, { ...calls.defaults.backoff, ...delays });
  while (!isEnded()) {
    const idleTimeout = startIdleTimeout(calls, options.signal);
    try {
      const query = { ...queryOf(topics), index: lastId === '' ? undefined : lastId };
      const read = { ...options, signal: idleTimeout.signal };
      const body = await calls.stream({ path: '/v1/watch', query, options: read });
      for await (const event of readEvents(body, idleTimeout.heard)) {
        backoff.reset();
        // Pause the idle timeout, so that a slow consumer does not trigger it.
        idleTimeout.rest();
        yield* state.changesOf(event);
        lastId = event.lastId;
        idleTimeout.heard();
      }
      if (isEnded()) return;
      throw new TypeError('the stream ended');
    } catch (error) {
      if (isEnded()) return;
      if (!isRetryable(error)) throw error;
      const delayMs = backoff.nextDelayMs();
      onRetry?.(error, delayMs);
      await pause(calls.env.clock, delayMs, options.signal);
    } finally {
      idleTimeout.end();
    }
  }
}

function queryOf({ services, health, keys, serviceNames, passing, filter, tags }: Topics) {
  return { service: services, health, kv: keys, services: serviceNames, passing, filter, tag: tags };
}

/** Aborts an idle connection, whose peer may have disappeared without closing it. */
function startIdleTimeout({ env: { clock } }: Calls, outer: AbortSignal | undefined) {
  const controller = new AbortController();
  const abort = () =>
    controller.abort(new DOMException('the stream exceeded its idle timeout', 'TimeoutError'));
  let timer = clock.setTimer(IDLE_TIMEOUT_MS, abort, true);
  return {
    signal: outer === undefined ? controller.signal : AbortSignal.any([controller.signal, outer]),
    heard: () => {
      timer.cancel();
      timer = clock.setTimer(IDLE_TIMEOUT_MS, abort, true);
    },
    rest: () => timer.cancel(),
    end: () => {
      timer.cancel();
      controller.abort();
    },
  };
}

/** The state yielded so far per topic. Used to diff later snapshots and to drop duplicates. */
class TopicState {
  readonly #topics = new Map<string, Map<string, string>>();

  *changesOf({ event, data }: ServerSentEvent): Generator<Change> {
    const payload = parseData(data);
    const { topic, index } = payload;
    if (event === 'refused')
      throw new RequestError('GET /v1/watch', payload.status, `${topic}: ${payload.reason}`);
    if (event === 'snapshot') return yield* this.#snapshot(topic, index, payload.entries);
    const entries = this.#topics.get(topic);
    if (entries === undefined) return;
    if (event === 'put') yield* put(entries, topic, index, payload.key, payload.value);
    if (event === 'delete' && entries.delete(payload.key))
      yield { kind: 'delete', topic, index, key: payload.key };
  }

  *#snapshot(topic: string, index: number, given: readonly ChangedEntry[]): Generator<Change> {
    const entries = this.#topics.get(topic);
    if (entries === undefined) {
      this.#topics.set(topic, new Map(given.map(({ key, value }) => [key, renderJson(value, false)])));
      return yield { kind: 'snapshot', topic, index, entries: given };
    }
    const present = new Set(given.map(({ key }) => key));
    const inOrder = given.toSorted((a, b) => changedAt(a.value) - changedAt(b.value));
    for (const { key, value } of inOrder) yield* put(entries, topic, index, key, value);
    for (const key of [...entries.keys()])
      if (!present.has(key) && entries.delete(key)) yield { kind: 'delete', topic, index, key };
  }
}

function* put(
  entries: Map<string, string>,
  topic: string,
  index: number,
  key: string,
  value: unknown,
): Generator<Change> {
  const json = renderJson(value, false);
  if (entries.get(key) === json) return;
  entries.set(key, json);
  yield { kind: 'put', topic, index, key, value };
}

interface EventPayload {
  readonly topic: string;
  readonly index: number;
  readonly key: string;
  readonly value: unknown;
  readonly entries: readonly ChangedEntry[];
  readonly status: number;
  readonly reason: string;
}

/** The payload is not validated here: the gateway's tests enforce its documented format. */
function parseData(data: string): EventPayload {
  const empty = { topic: '', index: 0, key: '', value: undefined, entries: [], status: 0, reason: '' };
  return { ...empty, ...(parseUint64Json(data) as Partial<EventPayload>) };
}
