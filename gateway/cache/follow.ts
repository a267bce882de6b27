/** Watches a read with a blocking-query loop, reports each response and retries failures with backoff. */

import { collect } from '../../shared/body.ts';
import type { Clock, Random, Timer } from '../../shared/env.ts';
import { ConsulError } from '../../shared/errors.ts';
import { Cancellation } from '../http/cancellation.ts';
import {
  type BufferedResponse,
  type HeaderList,
  headerOf,
  textResponse,
  type UpstreamResponse,
} from '../http/message.ts';
import { type Dispatch, internalRead } from '../upstream/request.ts';
import { leaderTarget, mayBeStale } from './cache-key.ts';

export interface FollowOptions {
  readonly target: string;
  readonly headers: HeaderList;
  /** Must bypass the gateway's caches. */
  readonly dispatch: Dispatch;
  /** The wait of the next blocking query, > 0. Bounds how long data from a partitioned agent is trusted. */
  readonly waitMs: () => number;
  /** Maximum response body size. */
  readonly limitBytes: number;
  /** Pauses after each response in proportion to its size, for at most half the wait. Default: no pause. */
  readonly maxBytesPerSecond?: number | undefined;
  /** Called for every successful response, including unchanged ones. */
  readonly onResponse: (response: BufferedResponse, index: number) => void;
  /** Called for a transient error, which is retried. */
  readonly onFailure: (error: ConsulError) => void;
  /**
   * Called when the read cannot be watched: it was rejected, has no index, is too large or does not block.
   * The loop then stops.
   */
  readonly onRefusal: (response: BufferedResponse) => void;
  readonly clock: Clock;
  readonly random: Random;
}

const INITIAL_BACKOFF_MS = 250;
const MAX_BACKOFF_MS = 10_000;
/** Minimum interval between requests for rapidly changing data. */
const MIN_ROUND_MS = 20;
/** After more early, unchanged responses than this, the endpoint is considered non-blocking. */
const MAX_EARLY_RETURNS = 3;

/** @returns a stop function, after which no callback runs */
export function follow(options: FollowOptions): () => void {
  const { clock, random, headers, limitBytes } = options;
  let cancel = new Cancellation();
  let timer: Timer | undefined;
  let isStopped = false;
  /** At 0 the next request does not block. */
  let index = 0;
  let needsLeader = false;
  /** Consecutive failures. A retry does not block, because the last response may have become stale. */
  let failures = 0;
  let earlyReturns = 0;
  /** The last pause for `maxBytesPerSecond`. It shortens the next wait, so that responses stay as frequent. */
  let pacedMs = 0;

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
  /** @returns milliseconds until the next request */
  const round = async (): Promise<number> => {
    const startMs = clock.monotonicMs();
    const waitMs = Math.max(1, options.waitMs() - pacedMs);
    const target = needsLeader ? leaderTarget(options.target) : options.target;
    const isBlockingQuery = index > 0 && failures === 0 && !needsLeader;
    const wait = isBlockingQuery ? `${target.includes('?') ? '&' : '?'}index=${index}&wait=${waitMs}ms` : '';
    cancel = new Cancellation();
    const response = await bufferResponse(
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
    // A lower index means a lagging agent or a restore. A read from the leader settles which.
    needsLeader = found < index && !needsLeader && mayBeStale(target);
    if (needsLeader) return 0;
    index = found;
    options.onResponse(response, index);
    const transferMs =
      (1000 * response.body.length) / (options.maxBytesPerSecond ?? Number.POSITIVE_INFINITY);
    pacedMs = Math.floor(Math.min(transferMs, options.waitMs() / 2));
    return Math.max(pacedMs, earlyReturns > 0 ? INITIAL_BACKOFF_MS : MIN_ROUND_MS - tookMs);
  };
  const run = async (): Promise<void> => {
    while (!isStopped) {
      const pauseMs = await round().catch((error: unknown) => {
        if (isStopped) return 0;
        options.onFailure(
          error instanceof ConsulError ? error : new ConsulError('no-servers', 503, String(error)),
        );
        return Math.min(MAX_BACKOFF_MS, INITIAL_BACKOFF_MS * 2 ** failures++) * (0.8 + 0.4 * random.next());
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

/** Truncates the error body, and reports only the status if it is compressed. */
function failed({ status, headers, body }: BufferedResponse): ConsulError {
  const isText = headerOf(headers, 'content-encoding') === undefined;
  const text = isText ? new TextDecoder().decode(body.subarray(0, 4096)) : `status ${status}`;
  return new ConsulError('internal', Math.max(400, status), text);
}

/** @returns 413 beyond `limitBytes` */
async function bufferResponse(response: UpstreamResponse, limitBytes: number): Promise<BufferedResponse> {
  const body = await collect(response.body, limitBytes);
  if (body instanceof Uint8Array && body.length <= limitBytes) return { ...response, body };
  if (!(body instanceof Uint8Array)) body.cancel().catch(() => undefined);
  return textResponse(413, `The response exceeds ${limitBytes} bytes and cannot be watched.`);
}

/** Returns the response's `X-Consul-Index`, if any. */
export function indexOf({ headers }: UpstreamResponse): number | undefined {
  const text = headerOf(headers, 'x-consul-index');
  return text !== undefined && /^\d{1,16}$/.test(text) ? Number(text) : undefined;
}
