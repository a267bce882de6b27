/** The upstream watch of one topic for one token, shared by all of its streams. */

import type { Clock, Random } from '../../../shared/env.ts';
import { inBatches } from '../../cache/coalesce.ts';
import { follow, REREAD } from '../../cache/follow.ts';
import { type BufferedResponse, type HeaderList, textResponse } from '../../http/message.ts';
import type { Dispatch } from '../../upstream/request.ts';
import { isOverLimit } from '../../upstream/transport.ts';
import { History } from './history.ts';
import { type Topic, updateOf, upstreamTarget } from './topics.ts';

export interface FeedOptions {
  readonly dispatch: Dispatch;
  /** Maximum response body size. */
  readonly limitBytes: number;
  readonly clock: Clock;
  readonly random: Random;
}

/** How often the whole topic is read, which repairs a change that no delta carried. With jitter, under a minute. */
const REFRESH_MS = 55_000;
const MIN_WAIT_MS = 1000;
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

  constructor(topic: Topic, headers: HeaderList, options: FeedOptions) {
    const { clock } = options;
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
    this.close = follow({
      ...options,
      target: upstreamTarget(topic),
      headers,
      waitMs: () => Math.max(MIN_WAIT_MS, Math.ceil(refreshDueMs - clock.monotonicMs())),
      onResponse: ({ body }, index) => {
        const update = updateOf(topic.kind, body);
        if (update !== undefined && this.history.canApply(update)) {
          this.history.apply(index, update);
          if (update.delta === undefined) refreshDueMs = clock.monotonicMs() + REFRESH_MS;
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
}
