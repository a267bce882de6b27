/** Keeps requests within the limit of a runtime whose `fetch` queues them, so that none waits behind a long one. */

import { type Clock, sleep } from '../../shared/env.ts';
import { ConsulError } from '../../shared/errors.ts';
import { boundedWaitMs } from '../../shared/http/foreign-index.ts';
import { headerOf, isBuffered, type UpstreamResponse } from '../http/message.ts';
import { onStreamEnd } from '../http/streams.ts';
import { splitTarget } from '../http/target.ts';
import { type Dispatch, type PoolRequest, withoutWait, withWait } from './request.ts';
import type { Transport } from './transport.ts';

/** How often a blocking query without a connection of its own reads again. */
const POLL_MS = 1000;
const MAX_FAN_OUT = 64;

/** The width of a fan-out. A request that the runtime queued could time out before it is sent. */
export function fanOutWidth({ maxConcurrency }: Pick<Transport, 'maxConcurrency'>): number {
  return Math.min(MAX_FAN_OUT, maxConcurrency ?? MAX_FAN_OUT);
}

/** The blocking queries that may wait upstream, of the requests that a process can have open. */
export function blockingShare(maxConcurrency: number): number {
  return Math.floor(maxConcurrency / 2);
}

/** For a limit per process (Bun). Leaves about a third of it to short requests. */
export function withinProcessLimit(next: Dispatch, maxConcurrency: number, clock: Clock): Dispatch {
  const poll = limitConcurrency(next, Math.ceil(maxConcurrency / 16));
  const block = holdOrPoll(next, poll, () => blockingShare(maxConcurrency), clock);
  const stream = limitStreams(next, Math.ceil(maxConcurrency / 8));
  return (request) => {
    const { blocking, delivery, isRead } = request.kind;
    if (blocking !== undefined) return block(request);
    return isRead && delivery === 'stream' ? stream(request) : next(request);
  };
}

/** For a limit per invocation (Workers), whose reads all start together. Create one for each invocation. */
export function withinInvocationLimit(next: Dispatch, maxConcurrency: number, clock: Clock): Dispatch {
  let open = 0;
  let mostOpen = 0;
  const limited = limitConcurrency(next, maxConcurrency);
  const maxHeld = () => (mostOpen <= maxConcurrency ? maxConcurrency : blockingShare(maxConcurrency));
  const block = holdOrPoll(limited, limited, maxHeld, clock);
  return (request) => {
    mostOpen = Math.max(mostOpen, ++open);
    return (request.kind.blocking === undefined ? limited : block)(request).finally(() => open--);
  };
}

/** Queues before an attempt's timeout starts. Admission control bounds the number of callers. */
function limitConcurrency(next: Dispatch, limit: number): Dispatch {
  const waiting: (() => void)[] = [];
  let running = 0;
  return async (request) => {
    if (running < limit) running++;
    else await new Promise<void>((resolve) => waiting.push(resolve));
    try {
      if (request.cancel.isCancelled) throw new ConsulError('shutting-down', 503, 'The client disconnected.');
      return await next(request);
    } finally {
      const successor = waiting.shift();
      if (successor === undefined) running--;
      else successor();
    }
  };
}

/** Sends blocking queries to `hold` while fewer than `maxHeld` wait there, and otherwise emulates them with `poll`. */
function holdOrPoll(hold: Dispatch, poll: Dispatch, maxHeld: () => number, clock: Clock): Dispatch {
  let held = 0;
  return async (request) => {
    const { seen, waitMs = 0 } = request.kind.blocking ?? {};
    const startMs = clock.monotonicMs();
    let dueMs = startMs + waitMs;
    while (held >= maxHeld()) {
      // Keeps the routing, which may name one agent.
      const response = await poll({
        ...withoutWait(request),
        kind: { ...request.kind, blocking: undefined },
      });
      dueMs =
        startMs + boundedWaitMs(waitMs, Number(seen), Number(headerOf(response.headers, 'x-consul-index')));
      const leftMs = dueMs - clock.monotonicMs();
      if (leftMs <= 0 || !isUnchanged(request, response)) return response;
      // The response is being discarded, so its errors are irrelevant.
      if (!isBuffered(response)) response.body.cancel().catch(() => undefined);
      await sleep(clock, Math.min(POLL_MS, leftMs));
    }
    held++;
    return hold(withWait(request, dueMs - clock.monotonicMs())).finally(() => held--);
  };
}

/** Whether an agent would have kept the blocking query waiting. */
function isUnchanged({ kind, target }: PoolRequest, { status, headers }: UpstreamResponse): boolean {
  if (kind.blocking === undefined || (status !== 200 && status !== 404)) return false;
  const { seen, seenHeader } = kind.blocking;
  const found = headerOf(headers, seenHeader);
  // The index of the event list is a hash.
  const isOrdered = seenHeader === 'x-consul-index' && splitTarget(target).path !== '/v1/event/list';
  return found === seen || (isOrdered && Number(found) < Number(seen));
}

const TOO_MANY_STREAMS =
  'Too many streams are open through this gateway. Raise BUN_CONFIG_MAX_HTTP_REQUESTS or add gateways.';

/** A stream occupies its connection until it ends, and cannot be polled. */
function limitStreams(next: Dispatch, limit: number): Dispatch {
  let open = 0;
  const end = () => void open--;
  return async (request) => {
    if (open >= limit) throw new ConsulError('rate-limited', 503, TOO_MANY_STREAMS);
    open++;
    let isStreaming = false;
    try {
      const response = await next(request);
      isStreaming = !isBuffered(response);
      return isBuffered(response) ? response : { ...response, body: onStreamEnd(response.body, end) };
    } finally {
      if (!isStreaming) end();
    }
  };
}
