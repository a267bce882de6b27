/** Admits a request once it has its turn and the pool is known, and accounts for it until its response has ended. */

import type { CallerTable } from '../../shared/callers/caller-table.ts';
import type { Logger } from '../../shared/log.ts';
import type { Gauge } from '../gauge.ts';
import { exchangeOf, respond } from '../http/context.ts';
import { textResponse, toHeaders } from '../http/message.ts';
import { callRoute, type Route, type Wrapper } from '../http/route.ts';
import type { Upstream } from '../upstream/attempt.ts';
import { CallerVisit, callerOf, hasRoom } from './caller-visit.ts';
import { errorHandler } from './error-handler.ts';

const OVERLOADED = textResponse(
  503,
  'The gateway has too many requests in progress. Raise GATEWAY_MAX_IN_FLIGHT (-max-in-flight) or add gateways.',
  ['Retry-After', '1'],
);
/** Never sent. The status is nginx's for this case, and appears in the access log. */
const CLIENT_GONE = textResponse(499, '');
/** The gateway may produce these itself. Without the agents' CORS headers a web page could not read them. */
const REFUSALS: ReadonlySet<number> = new Set([403, 413, 429, 502, 503, 504]);
const STATUS_CLASSES = ['other', '1xx', '2xx', '3xx', '4xx', '5xx'] as const;

interface Dependencies extends Upstream {
  readonly inFlight: Gauge;
  readonly callers: CallerTable | undefined;
  readonly logger: Logger;
  isDraining(): boolean;
}

export function admission({
  settings,
  inFlight,
  callers,
  poller,
  counters,
  isDraining,
  logger,
}: Dependencies): Wrapper {
  const errorResponse = errorHandler(logger);
  return (next) => {
    const whenPoolIsKnown: Route = (c) => poller.refreshIfStale()?.then(() => next(c)) ?? next(c);
    return (c) => {
      const exchange = exchangeOf(c);
      const caller = callers && callerOf(callers, exchange, settings.trustedProxies);
      if (caller !== undefined) caller.requests++;
      const isFull = !hasRoom(inFlight.total(), settings.maxInFlight, caller);
      const visit = isFull ? undefined : callers && caller && new CallerVisit(callers, caller, exchange);
      const share = inFlight.open();
      share.add(1);
      const complete = (response: Response): Response => {
        const { status } = response;
        const end = () => {
          share.add(-1);
          visit?.end(status);
        };
        if (exchange.streamEnd === undefined) end();
        else exchange.streamEnd.add(end);
        counters.requests.add(STATUS_CLASSES[Math.floor(status / 100)] ?? 'other');
        if (REFUSALS.has(status))
          for (const [name, value] of toHeaders(poller.commonHeaders()))
            if (!response.headers.has(name)) response.headers.set(name, value);
        if (isDraining()) response.headers.set('Connection', 'close');
        return response;
      };
      const pending = isFull
        ? Promise.resolve(respond(exchange, OVERLOADED))
        : (visit?.turn?.then((hasTurn) => (hasTurn ? whenPoolIsKnown(c) : respond(exchange, CLIENT_GONE))) ??
          callRoute(whenPoolIsKnown, c));
      return pending.then(complete, (error: unknown) => complete(errorResponse(error, c)));
    };
  };
}
