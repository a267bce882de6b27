/** Follows one read: asks, waits with the index of the last answer, tells each answer, tries again what failed. */

import { collect } from '../../shared/body.ts';
import type { Clock, Random, Timer } from '../../shared/env.ts';
import { ConsulError } from '../../shared/errors.ts';
import {
  type BufferedResponse,
  type HeaderList,
  headerOf,
  textResponse,
  type UpstreamResponse,
} from '../http/message.ts';
import { Cancellation } from '../upstream/cancellation.ts';
import { type Dispatch, internalRead } from '../upstream/request.ts';
import { leaderTarget, mayBeStale } from './cache-key.ts';

export interface FollowOptions {
  readonly target: string;
  readonly headers: HeaderList;
  /** Never answers from a memory of the gateway's own. */
  readonly dispatch: Dispatch;
  /**
   * Longest wait of the next upstream question, > 0. It bounds for how long an agent cut off from the others is
   * believed.
   */
  readonly waitMs: () => number;
  /** Largest body that is followed, bytes. */
  readonly limitBytes: number;
  /** Every good answer, also those that say that nothing changed. */
  readonly onResponse: (response: BufferedResponse, index: number) => void;
  /** What may pass; it is tried again. */
  readonly onFailure: (error: ConsulError) => void;
  /** An answer that would only come again: a refusal, no index, too large, or no waiting. Nothing is asked after it. */
  readonly onRefusal: (response: BufferedResponse) => void;
  readonly clock: Clock;
  readonly random: Random;
}

const FIRST_PAUSE_MS = 250;
const MAX_PAUSE_MS = 10_000;
/** A read that changes all the time is asked so often at most. */
const MIN_ROUND_MS = 20;
/** Answers without news, long before the wait is over, after which the agent counts as not waiting on this. */
const MAX_EARLY_RETURNS = 3;

/** @returns stops following; nothing is told after it */
export function follow(options: FollowOptions): () => void {
  const { clock, random, headers, limitBytes } = options;
  let cancel = new Cancellation();
  let timer: Timer | undefined;
  let isStopped = false;
  /** 0: the next question doesn't wait. */
  let index = 0;
  let needsLeader = false;
  /** In a row. What is asked after one doesn't wait: what was known may have become old meanwhile. */
  let failures = 0;
  let earlyReturns = 0;

  const stop = () => {
    isStopped = true;
    timer?.cancel();
    cancel.cancel();
  };
  const refuse = (response: BufferedResponse) => {
    stop();
    options.onRefusal(response);
    return 0;
  };
  /** @returns milliseconds until the next question */
  const round = async (): Promise<number> => {
    const startMs = clock.monotonicMs();
    const waitMs = options.waitMs();
    const target = needsLeader ? leaderTarget(options.target) : options.target;
    const isBlockingQuery = index > 0 && failures === 0 && !needsLeader;
    const wait = isBlockingQuery ? `${target.includes('?') ? '&' : '?'}index=${index}&wait=${waitMs}ms` : '';
    cancel = new Cancellation();
    const response = await whole(
      await options.dispatch(internalRead(target + wait, headers, cancel)),
      limitBytes,
    );
    if (isStopped) return 0;
    const found = indexOf(response);
    if (response.status >= 500 || response.status === 429) throw failed(response);
    if (found === undefined || (response.status !== 200 && response.status !== 404)) return refuse(response);
    const tookMs = clock.monotonicMs() - startMs;
    earlyReturns = isBlockingQuery && found === index && tookMs <= waitMs / 2 ? earlyReturns + 1 : 0;
    if (earlyReturns > MAX_EARLY_RETURNS) return refuse(response);
    failures = 0;
    // Another agent knows less, or the state was replaced. The leader can tell.
    needsLeader = found < index && !needsLeader && mayBeStale(target);
    if (needsLeader) return 0;
    index = found;
    options.onResponse(response, index);
    return earlyReturns > 0 ? FIRST_PAUSE_MS : Math.max(0, MIN_ROUND_MS - tookMs);
  };
  const run = async (): Promise<void> => {
    while (!isStopped) {
      const pauseMs = await round().catch((error: unknown) => {
        if (isStopped) return 0;
        options.onFailure(
          error instanceof ConsulError ? error : new ConsulError('no-servers', 503, String(error)),
        );
        return Math.min(MAX_PAUSE_MS, FIRST_PAUSE_MS * 2 ** failures++) * (0.8 + 0.4 * random.next());
      });
      if (pauseMs > 0 && !isStopped)
        await new Promise<void>((resolve) => {
          timer = clock.setTimer(pauseMs, resolve);
        });
    }
  };
  void run();
  return stop;
}

/** Errors' texts are short; a compressed one is told by its status alone. */
function failed({ status, headers, body }: BufferedResponse): ConsulError {
  const isText = headerOf(headers, 'content-encoding') === undefined;
  const text = isText ? new TextDecoder().decode(body.subarray(0, 4096)) : `status ${status}`;
  return new ConsulError('internal', Math.max(400, status), text);
}

/** @returns 413 beyond `limitBytes` */
async function whole(response: UpstreamResponse, limitBytes: number): Promise<BufferedResponse> {
  const body = await collect(response.body, limitBytes);
  if (body instanceof Uint8Array && body.length <= limitBytes) return { ...response, body };
  if (!(body instanceof Uint8Array)) body.cancel().catch(() => undefined);
  return textResponse(413, `The answer is larger than ${limitBytes} bytes, too large to be followed.`);
}

/** The index of an answer, undefined when it has none. */
export function indexOf({ headers }: UpstreamResponse): number | undefined {
  const text = headerOf(headers, 'x-consul-index');
  return text !== undefined && /^\d{1,16}$/.test(text) ? Number(text) : undefined;
}
