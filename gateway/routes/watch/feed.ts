/** The upstream watch of one topic for one token, shared by all of its streams. */

import type { Clock, Random } from '../../../shared/env.ts';
import { parseUint64Json } from '../../../shared/formats/uint64-json.ts';
import { inBatches } from '../../cache/coalesce.ts';
import { follow, REREAD } from '../../cache/follow.ts';
import { buffered } from '../../http/buffering.ts';
import { type ListMemory, MAX_SMALL_BYTES, receiveList, withinSmallSize } from '../../http/list-memory.ts';
import {
  type BufferedResponse,
  EMPTY,
  type HeaderList,
  textResponse,
  type UpstreamResponse,
} from '../../http/message.ts';
import type { Dispatch } from '../../upstream/request.ts';
import { isOverLimit } from '../../upstream/transport.ts';
import { entryBytes, History } from './history.ts';
import { type Entry, entryOf, listUpdate, type Topic, updateOf, upstreamTarget } from './topics.ts';

export interface FeedOptions {
  readonly dispatch: Dispatch;
  readonly memory: ListMemory;
  readonly clock: Clock;
  readonly random: Random;
}

/** How often the whole topic is read, which repairs a change that no delta carried. With jitter, under a minute. */
const REFRESH_MS = 55_000;
/** The same for a large topic, whose complete read costs as much as thousands of changes. */
const LARGE_REFRESH_MS = 240_000;
const MIN_WAIT_MS = 1000;
const LARGE_BYTES = 2 * MAX_SMALL_BYTES;
const BOUNDS = { maxBatches: 1000, maxBytes: 512 * 1024 };

export class Feed {
  readonly topic: Topic;
  readonly history: History;
  /** The error response to the last upstream request, if it failed. */
  problem: BufferedResponse | undefined;
  /** Agents rejected the read, and the feed has stopped. */
  isRefused = false;
  /** The Workers invocation has used up its subrequests, and the feed has stopped. */
  isExhausted = false;
  /** Number of open or opening streams, and the monotonic time at which the last one closed. */
  users = 0;
  idleSinceMs = 0;
  /** Called after each upstream response, in batches. */
  readonly listeners = new Set<() => void>();
  readonly close: () => void;
  readonly #clock: Clock;
  /** The bytes that a large topic has charged to the memory limit. */
  #chargedBytes = 0;

  constructor(topic: Topic, headers: HeaderList, options: FeedOptions) {
    const { clock, memory } = options;
    this.topic = topic;
    this.history = new History(topic.name, BOUNDS);
    this.#clock = clock;
    const notify = (problem: BufferedResponse | undefined) => {
      this.problem = problem;
      inBatches([...this.listeners], (listener) => listener(), clock);
    };
    const refuse = (response: BufferedResponse) => {
      this.isRefused = true;
      notify(response);
    };
    let needsWhole = true;
    let refreshDueMs = 0;
    const charge = (bytes: number) => {
      memory.add(bytes - this.#chargedBytes);
      this.#chargedBytes = bytes;
    };
    this.close = () => {
      stop();
      charge(0);
    };
    const stop = follow({
      ...options,
      dispatch: async (request) => this.#receive(await options.dispatch(request), memory),
      limitBytes: Number.POSITIVE_INFINITY,
      target: upstreamTarget(topic),
      headers,
      waitMs: () =>
        Math.max(MIN_WAIT_MS, Math.min(REFRESH_MS, Math.ceil(refreshDueMs - clock.monotonicMs()))),
      onResponse: ({ body, list }, index) => {
        // `#receive` has made the items.
        const update = list ? listUpdate(list.items as Entry[], list.envelope) : updateOf(topic.kind, body);
        if (update !== undefined && this.history.canApply(update)) {
          this.history.apply(index, update);
          const isLarge = this.history.bytes > LARGE_BYTES;
          const isNew = this.#chargedBytes === 0;
          charge(isLarge ? this.history.bytes : 0);
          if (isLarge && (isNew || update.delta === undefined) && memory.isExceeded()) {
            this.close();
            const { status, message } = memory.refusal(topic.name);
            return refuse(textResponse(status, message));
          }
          if (update.delta === undefined)
            refreshDueMs = clock.monotonicMs() + (isLarge ? LARGE_REFRESH_MS : REFRESH_MS);
          needsWhole = clock.monotonicMs() >= refreshDueMs;
          notify(undefined);
          return needsWhole ? REREAD : undefined;
        }
        if (update === undefined || needsWhole) {
          this.close();
          return refuse(textResponse(502, `The agent's response for ${topic.name} is not valid.`));
        }
        // The permissions have changed, so the delta does not apply.
        needsWhole = true;
        return REREAD;
      },
      onFailure: (error) => {
        this.isExhausted = isOverLimit(error);
        if (this.isExhausted) this.close();
        notify(textResponse(error.status, error.message));
      },
      onRefusal: refuse,
    });
  }

  /** The size of a topic that does not count against the memory limit. */
  get smallBytes(): number {
    return this.history.bytes - this.#chargedBytes;
  }

  /** Whether the last upstream request succeeded. */
  get isLive(): boolean {
    return this.problem === undefined && this.history.seq > 0;
  }

  /** Resolves when the condition is true, or after `limitMs`. */
  until(condition: () => boolean, limitMs: number): Promise<void> {
    return new Promise((resolve) => {
      const done = () => {
        this.listeners.delete(check);
        limit.cancel();
        resolve();
      };
      const check = () => {
        if (condition()) done();
      };
      const limit = this.#clock.setTimer(limitMs, done);
      this.listeners.add(check);
      check();
    });
  }

  /** Parses a large list as it arrives. Its unchanged entries take no further memory. */
  async #receive(received: UpstreamResponse, memory: ListMemory): Promise<BufferedResponse> {
    const { kind, name } = this.topic;
    const response = await withinSmallSize(received);
    if (!response.isLarge || kind === 'services') return buffered(response, name, memory);
    const { items, envelope, receivedBytes } = await receiveList(response.body, memory, name, (charge) => ({
      parse: parseUint64Json,
      keep: (value: unknown): Entry | undefined => {
        const entry = entryOf(kind, value);
        const known = entry && this.history.jsonOf(entry.key);
        if (known !== undefined && known === entry?.json) return { ...entry, json: known };
        if (entry !== undefined) charge(entryBytes(entry.key, entry.json));
        return entry;
      },
    }));
    const entries = items.filter((entry) => entry !== undefined);
    const resentBytes = envelope === undefined ? receivedBytes : 0;
    return { ...response, body: EMPTY, list: { items: entries, envelope, resentBytes, isKept: false } };
  }
}
