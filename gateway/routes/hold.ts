/** `GET /v1/agent/service/hold/:id`: stays open, and has the instance rechecked when its caller disconnects. */

import type { Context } from 'hono';
import { Cancellation } from '../../shared/async/cancellation.ts';
import {
  EVENT_STREAM_HEADERS,
  HeldRequests,
  HOLD_PREFIX,
  KEEPALIVE_MS,
  MAX_AGE_MS,
} from '../../shared/http/held-requests.ts';
import { exchangeOf, executionContextOf, respond } from '../http/context.ts';
import type { Exchange } from '../http/exchange.ts';
import { discard, NO_BODY, textResponse, type UpstreamResponse } from '../http/message.ts';
import type { Wrapper } from '../http/route.ts';
import { splitTarget, withQuery } from '../http/target.ts';
import { EmbeddingServers, mayCloseUnnoticed, withoutKeepAlive } from './embedding-servers.ts';
import { AddressLimit, type AddressLimitOptions } from './held-addresses.ts';
import { type AgentCallDependencies, agentCalls } from './proxy.ts';
import { openStream, type Stream } from './watch/stream.ts';

export interface Holds {
  /** Passes on a request that only resembles a held one. */
  readonly route: Wrapper;
  size(): number;
  /** Ends all held requests without a recheck, and refuses new ones. */
  stop(): void;
}

/** Rechecks in progress at once, after callers have disconnected together. */
const MAX_RECHECKS = 64;
/** After this time a recheck is not retried and stops counting, so that one silent agent cannot delay the others. */
const RECHECK_LIMIT_MS = 1000;

const STOPPING = textResponse(503, 'The gateway is stopping.');
const TOO_MANY = textResponse(
  503,
  'The gateway has too many held requests. Raise GATEWAY_MAX_IN_FLIGHT (-max-in-flight) or add gateways.',
);
const TOO_MANY_FROM_ADDRESS = textResponse(
  429,
  'Too many held requests from this address. Raise GATEWAY_MAX_HELD_PER_ADDRESS (-max-held-per-address).',
);

export function createHolds(dependencies: AgentCallDependencies & AddressLimitOptions): Holds {
  const { clock, logger, settings, isLongRunning } = dependencies;
  const callAgent = agentCalls(dependencies);
  const shared = new HeldRequests(dependencies, mayCloseUnnoticed() ? KEEPALIVE_MS : MAX_AGE_MS);
  const servers = new EmbeddingServers(clock);
  const addresses = new AddressLimit(dependencies);
  /** Callers whose recheck is yet to be sent. They count toward the limit, which therefore bounds this queue. */
  const disconnected: Exchange[] = [];
  let rechecks = 0;
  let isStopped = false;

  const recheck = (caller: Exchange, hold: 'opened' | 'closed', gone: Cancellation) => {
    const target = `/v1/agent/service/recheck/${caller.target.slice(HOLD_PREFIX.length)}`;
    const { clientAddress, headers } = caller;
    const request = { method: 'PUT', clientAddress, headers, body: NO_BODY, gone };
    return callAgent({ ...request, target: withQuery(target, 'hold', hold) });
  };

  const reportClosed = (caller: Exchange) =>
    new Promise<void>((resolve) => {
      const limit = new Cancellation();
      const timer = clock.setTimer(RECHECK_LIMIT_MS, () => limit.cancel());
      limit.add(resolve);
      // A lost recheck only leaves the instance to its checks.
      void recheck(caller, 'closed', limit)
        .then(discard, (error: unknown) => logger.debug('recheck failed', { error: String(error) }))
        .finally(() => {
          timer.cancel();
          resolve();
        });
    });

  const sendQueued = async () => {
    rechecks++;
    for (let caller = disconnected.shift(); caller !== undefined; caller = disconnected.shift())
      await reportClosed(caller);
    rechecks--;
  };

  const hold = (caller: Exchange): Stream => {
    const stream = openHeld(shared, (hasDisconnected) => {
      addresses.delete(caller.clientAddress);
      leaveServer?.();
      if (!hasDisconnected) return;
      disconnected.push(caller);
      if (rechecks < MAX_RECHECKS) void sendQueued();
    });
    const leaveServer = servers.add(caller, stream);
    return stream;
  };

  /** On Workers a stream and its timer belong to their request. */
  const holdAlone = (caller: Exchange, c: Context): Stream =>
    openHeld(new HeldRequests(dependencies), (hasDisconnected) => {
      if (!hasDisconnected) return;
      const reported = reportClosed(caller);
      executionContextOf(c)?.waitUntil(reported);
    });

  const refusal = (caller: Exchange) => {
    if (isStopped || servers.isClosing(caller)) return STOPPING;
    return shared.size + disconnected.length >= settings.maxInFlight ? TOO_MANY : undefined;
  };

  /** @returns the response that replaces the stream, if any */
  const authorize = async (caller: Exchange): Promise<UpstreamResponse | undefined> => {
    if (!(await addresses.hasRoom(caller.clientAddress))) return TOO_MANY_FROM_ADDRESS;
    const response = await recheck(caller, 'opened', caller.gone);
    if (response.status === 200) return discard(response);
    if (response.status !== 404 && response.status !== 405) return response;
    discard(response);
    // The caller may want the service whose ID begins with `hold/`. With the slash escaped, no agent holds the request.
    const { method, clientAddress, headers, body, gone } = caller;
    const target = caller.target.replace('/hold/', '/hold%2F');
    return callAgent({ method, target, clientAddress, headers, body, gone });
  };

  return {
    route: (next) => async (c) => {
      const caller = exchangeOf(c);
      if (!isHold(caller)) return next(c);
      let refused = refusal(caller) ?? (await authorize(caller));
      if (refused === undefined && isLongRunning) {
        refused = (await addresses.add(caller.clientAddress)) ? refusal(caller) : TOO_MANY_FROM_ADDRESS;
        if (refused !== undefined) addresses.delete(caller.clientAddress);
      }
      if (refused !== undefined) return withoutKeepAlive(caller, respond(caller, refused));
      const { body } = isLongRunning ? hold(caller) : holdAlone(caller, c);
      const response = respond(caller, { status: 200, headers: EVENT_STREAM_HEADERS, body });
      // Held requests have a limit of their own, so admission control does not follow the stream.
      caller.streamEnd = undefined;
      return withoutKeepAlive(caller, response);
    },
    size: () => shared.size,
    stop: () => {
      isStopped = true;
      for (const stream of shared.all()) stream.end();
    },
  };
}

/** Keeps a stream in `requests` until the gateway ends it or its caller disconnects. */
function openHeld(requests: HeldRequests, onEnd: (hasDisconnected: boolean) => void): Stream {
  let isEnding = false;
  const stream = openStream('', [], () => {
    requests.delete(held);
    onEnd(!isEnding);
  });
  const held: Stream = {
    ...stream,
    end: () => {
      isEnding = true;
      stream.end();
    },
  };
  requests.add(held);
  return held;
}

function isHold({ method, target }: Exchange): boolean {
  const { path = HOLD_PREFIX } = splitTarget(target);
  return method === 'GET' && target.startsWith(HOLD_PREFIX) && path !== HOLD_PREFIX;
}
