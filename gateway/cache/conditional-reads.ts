/**
 * Conditional reads: the leader authorizes and evaluates a read as usual, but omits a response that the gateway already
 * holds. The digest covers the headers and the body, so neither the caller nor the index needs to be compared.
 */

import { LruCache } from '../../shared/collections/lru-cache.ts';
import { textHash } from '../../shared/collections/text-hash.ts';
import type { Timer } from '../../shared/env.ts';
import { compactBytes } from '../../shared/http/body.ts';
import { DIGEST_HEADER } from '../../shared/wire/http.ts';
import {
  type BufferedResponse,
  type HeaderList,
  headerOf,
  isBuffered,
  type UpstreamResponse,
  withoutHeaders,
} from '../http/message.ts';
import type { Layer, PoolRequest } from '../upstream/request.ts';
import { IDLE_MS, OVERHEAD_BYTES, SWEEP_MS, type Views, type ViewsOptions } from './views.ts';

/** The last response to a default read, which may be outdated, or meant for another token or URL. */
interface RetainedResponse {
  readonly digest: string;
  readonly response: BufferedResponse | undefined;
}

/** An LRU cache by the hash of the URL, in the room that views leave within their limits. */
export interface RetainedResponses {
  get(target: string): RetainedResponse | undefined;
  /** Keeps the response only while half of the views and three quarters of the bytes stay free. */
  set(target: string, retained: RetainedResponse): void;
  /** Evicts what no longer fits beside the views. Losing a retained response costs only a transfer. */
  trim(): void;
  size: Views['size'];
  /** Empties the cache and prevents new entries. */
  stop(): void;
}

/** A smaller body costs less to send than to retain. */
const MIN_BODY_BYTES = 2048;
/** Marks a read whose response is large, so that the next one asks for a digest. */
const WANTED: RetainedResponse = { digest: 'none', response: undefined };
const DIGEST: ReadonlySet<string> = new Set([DIGEST_HEADER.toLowerCase()]);

export function conditionalReads(cache: () => RetainedResponses): Layer {
  let lastHeaders: HeaderList = [];
  const retain = (target: string, received: UpstreamResponse): UpstreamResponse => {
    if (received.status !== 200 || !isBuffered(received)) return received;
    const digest = headerOf(received.headers, 'x-proconsul-digest');
    if (digest === undefined) {
      if (received.body.length >= MIN_BODY_BYTES) cache().set(target, WANTED);
      return received;
    }
    // Sharing equal strings among the retained responses saves memory, and CPU cache misses when one is sent.
    const headers = withoutHeaders(received.headers, DIGEST).map((text, i) =>
      lastHeaders[i] === text ? lastHeaders[i] : text,
    );
    lastHeaders = headers;
    const response = { status: 200, headers, body: compactBytes(received.body) };
    cache().set(target, { digest, response });
    return response;
  };
  return (next) => (request) => {
    if (!isRetainable(request)) return next(request);
    const { target } = request;
    const known = cache().get(target);
    return next(known === undefined ? request : { ...request, digest: known.digest }).then((received) =>
      received.status === 304 && known?.response !== undefined ? known.response : retain(target, received),
    );
  };
}

export function createRetainedResponses(
  views: Pick<Views, 'size'>,
  { maxViews, maxBytes, clock }: Pick<ViewsOptions, 'maxViews' | 'maxBytes' | 'clock'>,
): RetainedResponses {
  // The limit on the number of views changes with the pool, so `set` and `trim` enforce it.
  const entries = new LruCache<number, { readonly retained: RetainedResponse; usedMs: number }>(
    Number.POSITIVE_INFINITY,
    { maxBytes, bytesOf: ({ retained }) => bytesOf(retained) },
  );
  let sweeper: Timer | undefined;
  let isStopped = false;

  const totalCount = () => views.size().count + entries.size;
  const totalBytes = () => views.size().bytes + entries.calculatedSize;
  const trim = (): void => {
    while (entries.size > 0 && (totalCount() > maxViews() || totalBytes() > maxBytes)) entries.pop();
  };
  const sweep = (): void => {
    const nowMs = clock.monotonicMs();
    for (const [key, { usedMs }] of [...entries]) if (nowMs - usedMs > IDLE_MS) entries.delete(key);
    trim();
    sweeper = entries.size === 0 ? undefined : clock.setTimer(SWEEP_MS, sweep);
  };

  return {
    get: (target) => {
      const entry = entries.get(textHash(target));
      if (entry !== undefined) entry.usedMs = clock.monotonicMs();
      return entry?.retained;
    },
    set: (target, retained) => {
      const key = textHash(target);
      if (entries.peek(key)?.retained === retained) return;
      entries.delete(key);
      const hasRoom = totalCount() < maxViews() / 2 && totalBytes() + bytesOf(retained) <= maxBytes / 4;
      if (isStopped || !hasRoom) return;
      entries.set(key, { retained, usedMs: clock.monotonicMs() });
      sweeper ??= clock.setTimer(SWEEP_MS, sweep);
    },
    trim,
    size: () => ({ count: entries.size, bytes: entries.calculatedSize }),
    stop: () => {
      isStopped = true;
      sweeper?.cancel();
      entries.clear();
    },
  };
}

function bytesOf({ response }: RetainedResponse): number {
  return OVERHEAD_BYTES + (response?.body.length ?? 0);
}

/** A follower's headers change with each response, and a token does not belong in a key. */
function isRetainable({ kind }: PoolRequest): boolean {
  const isPromptLeaderRead = kind.isShareable && kind.prefer.kind === 'leader' && kind.blocking === undefined;
  return isPromptLeaderRead && kind.isStorable && !kind.hasTokenParameter;
}
