/** Watches a read with a blocking-query loop, reports each response and retries failures with backoff. */

import type { Backoff } from '../../shared/async/backoff.ts';
import { type Round, runBlockingLoop } from '../../shared/async/blocking-loop.ts';
import { Cancellation } from '../../shared/async/cancellation.ts';
import type { Clock, Random } from '../../shared/env.ts';
import { ConsulError } from '../../shared/errors.ts';
import { collect } from '../../shared/http/body.ts';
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
  /** Called for every successful response, including unchanged ones. It may return `REREAD`. */
  readonly onResponse: (response: BufferedResponse, index: number) => unknown;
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

/** Requests a read without `?index`, whose response is still checked against the last index. */
export const REREAD = Symbol('reread');

interface Reply {
  readonly response: BufferedResponse;
  readonly waitMs: number;
  readonly tookMs: number;
}

const BACKOFF: Backoff = { initialMs: 250, maxMs: 10_000, jitter: [0.8, 1.2] };
/** Minimum interval between requests for rapidly changing data. */
const MIN_ROUND_MS = 20;
/** Consul sends a whole list for every change, which would otherwise keep it and the gateway busy. */
const LIST_BYTES_PER_SECOND = 16 * 1024 * 1024;
/** After more early, unchanged responses than this, the endpoint is considered non-blocking. */
const MAX_EARLY_RETURNS = 3;
/** A response that took longer has blocked, if only for the agent's `max_query_time`. */
const MAX_EARLY_MS = 900;

/** @returns a stop function, after which no callback runs */
export function follow(options: FollowOptions): () => void {
  const { clock, random, headers, limitBytes } = options;
  const stopped = new AbortController();
  let cancel = new Cancellation();
  /** The index of the last reported response. */
  let index = 0;
  let needsLeader = false;
  let earlyReturns = 0;
  /** The last pause for `maxBytesPerSecond`. It shortens the next wait, so that responses stay as frequent. */
  let pacedMs = 0;

  const stop = () => {
    stopped.abort();
    cancel.cancel();
  };
  const refuse = (response: BufferedResponse): Round<number> => {
    stop();
    options.onRefusal(response);
    return { index: undefined };
  };
  const query = async (minIndex = 0): Promise<Reply> => {
    const startMs = clock.monotonicMs();
    const waitMs = Math.max(1, options.waitMs() - pacedMs);
    const target = needsLeader ? leaderTarget(options.target) : options.target;
    const wait = minIndex > 0 ? `${target.includes('?') ? '&' : '?'}index=${minIndex}&wait=${waitMs}ms` : '';
    cancel = new Cancellation();
    const response = await bufferResponse(
      await options.dispatch(internalRead(target + wait, headers, cancel)),
      limitBytes,
    );
    return { response, waitMs, tookMs: clock.monotonicMs() - startMs };
  };
  const onReply = ({ response, waitMs, tookMs }: Reply, minIndex = 0): Round<number> => {
    const found = indexOf(response);
    if (response.status >= 500 || response.status === 429) throw failed(response);
    if (found === undefined || (response.status !== 200 && response.status !== 404)) return refuse(response);
    const isEarly = tookMs <= Math.min(waitMs / 2, MAX_EARLY_MS);
    earlyReturns = minIndex > 0 && found === index && isEarly ? earlyReturns + 1 : 0;
    if (earlyReturns > MAX_EARLY_RETURNS) return refuse(response);
    // A lower index means a lagging agent or a restore. A read from the leader settles which.
    needsLeader = found < index && !needsLeader && mayBeStale(options.target);
    if (needsLeader) return { index: undefined };
    index = found;
    if (options.onResponse(response, index) === REREAD) return { index: undefined };
    const { body, list } = response;
    const isResent = list !== undefined && minIndex > 0;
    const bytesPerSecond =
      options.maxBytesPerSecond ?? (isResent ? LIST_BYTES_PER_SECOND : Number.POSITIVE_INFINITY);
    const transferMs = (1000 * (list?.resentBytes ?? body.length)) / bytesPerSecond;
    pacedMs = Math.floor(Math.min(transferMs, options.waitMs() / 2));
    return {
      index,
      pauseMs: Math.max(pacedMs, earlyReturns > 0 ? BACKOFF.initialMs : MIN_ROUND_MS - tookMs),
    };
  };
  const onFailure = (error: unknown) =>
    options.onFailure(
      error instanceof ConsulError ? error : new ConsulError('no-servers', 503, String(error)),
    );
  void runBlockingLoop(
    { clock, random },
    { query, onReply, onFailure, backoff: BACKOFF, signal: stopped.signal },
  );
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
