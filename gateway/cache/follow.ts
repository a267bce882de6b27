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
  readonly ask: Dispatch;
  /**
   * Longest wait of the next upstream question, > 0. It bounds for how long an agent cut off from the others is
   * believed.
   */
  readonly waitMs: () => number;
  /** Largest body that is followed, bytes. */
  readonly limitBytes: number;
  /** Every good answer, also those that say that nothing changed. */
  readonly onAnswer: (answer: BufferedResponse, index: number) => void;
  /** What may pass; it is tried again. */
  readonly onFailure: (error: ConsulError) => void;
  /** An answer that would only come again: a refusal, no index, too large, or no waiting. Nothing is asked after it. */
  readonly onRefusal: (answer: BufferedResponse) => void;
  readonly clock: Clock;
  readonly random: Random;
}

const FIRST_PAUSE_MS = 250;
const MAX_PAUSE_MS = 10_000;
/** A read that changes all the time is asked so often at most. */
const MIN_ROUND_MS = 20;
/** Answers without news, long before the wait is over, after which the agent counts as not waiting on this. */
const MAX_HASTY = 3;

/** @returns stops following; nothing is told after it */
export function follow(options: FollowOptions): () => void {
  const { clock, random, headers, limitBytes } = options;
  let cancel = new Cancellation();
  let timer: Timer | undefined;
  let isStopped = false;
  /** 0: the next question doesn't wait. */
  let index = 0;
  let isDoubted = false;
  /** In a row. What is asked after one doesn't wait: what was known may have become old meanwhile. */
  let failures = 0;
  let hasty = 0;

  const stop = () => {
    isStopped = true;
    timer?.cancel();
    cancel.cancel();
  };
  const refuse = (answer: BufferedResponse) => {
    stop();
    options.onRefusal(answer);
    return 0;
  };
  /** @returns milliseconds until the next question */
  const round = async (): Promise<number> => {
    const startMs = clock.monotonicMs();
    const waitMs = options.waitMs();
    const target = isDoubted ? leaderTarget(options.target) : options.target;
    const isBlockingQuery = index > 0 && failures === 0 && !isDoubted;
    const wait = isBlockingQuery ? `${target.includes('?') ? '&' : '?'}index=${index}&wait=${waitMs}ms` : '';
    cancel = new Cancellation();
    const answer = await whole(await options.ask(internalRead(target + wait, headers, cancel)), limitBytes);
    if (isStopped) return 0;
    const found = indexOf(answer);
    if (answer.status >= 500 || answer.status === 429) throw failed(answer);
    if (found === undefined || (answer.status !== 200 && answer.status !== 404)) return refuse(answer);
    const tookMs = clock.monotonicMs() - startMs;
    hasty = isBlockingQuery && found === index && tookMs <= waitMs / 2 ? hasty + 1 : 0;
    if (hasty > MAX_HASTY) return refuse(answer);
    failures = 0;
    // Another agent knows less, or the state was replaced. The leader can tell.
    isDoubted = found < index && !isDoubted && mayBeStale(target);
    if (isDoubted) return 0;
    index = found;
    options.onAnswer(answer, index);
    return hasty > 0 ? FIRST_PAUSE_MS : Math.max(0, MIN_ROUND_MS - tookMs);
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
async function whole(answer: UpstreamResponse, limitBytes: number): Promise<BufferedResponse> {
  const body = await collect(answer.body, limitBytes);
  if (body instanceof Uint8Array && body.length <= limitBytes) return { ...answer, body };
  if (!(body instanceof Uint8Array)) body.cancel().catch(() => undefined);
  return textResponse(413, `The answer is larger than ${limitBytes} bytes, too large to be followed.`);
}

/** The index of an answer, undefined when it has none. */
export function indexOf({ headers }: UpstreamResponse): number | undefined {
  const text = headerOf(headers, 'x-consul-index');
  return text !== undefined && /^\d{1,16}$/.test(text) ? Number(text) : undefined;
}
