/** The response cache of an HTTP worker thread, in front of a simulated server. The thread's messages take no time. */

import { type CacheValidity, CacheValidityView } from '../../../node/cache/cache-validity.ts';
import type { Dispatcher } from '../../../node/http/dispatch.ts';
import { WireResponse } from '../../../node/http/message.ts';
import { VALIDITY_HEADER } from '../../../node/http/respond.ts';
import { type CachedResponse, ResponseCache } from '../../../node/http/workers/response-cache.ts';
import type { Clock } from '../../../shared/env.ts';
import { parseHeaders } from '../../../shared/wire/http.ts';
import type { Stream } from '../../../shared/wire/stream.ts';

export function withWorkerCache(
  main: Dispatcher,
  validity: CacheValidity,
  clock: Clock,
  onHit: () => void,
): Dispatcher {
  const cache = new ResponseCache(new CacheValidityView(validity.memory, wholeMs(clock)), clock);
  return {
    count: (hits) => main.count(hits),
    dispatch(incoming, response) {
      const { method, rawHeaders, url = '' } = incoming;
      if (method !== 'GET' || url.includes('index=')) return main.dispatch(incoming, response);
      const key = [method, url, ...rawHeaders].join('\n');
      const write = ({ body, headers, status }: CachedResponse) => {
        response.writeHead(status, [...headers]);
        response.end(body);
      };
      if (cache.serve(key, write)) return onHit();
      const keep = cache.prepareStore(key, url);
      // Simulated responses are small, so each arrives in one piece.
      const stream: Pick<Stream, 'send'> = {
        send(status, head, body) {
          const headers = parseHeaders(head);
          const at = headers.lastIndexOf(VALIDITY_HEADER);
          const [, stamp] = at === -1 ? [] : headers.splice(at, 2);
          const whole = { status, headers, body: Buffer.from(body) };
          if (stamp !== undefined) keep(whole, stamp);
          write(whole);
          relayed.closed(undefined);
        },
      };
      const relayed = new WireResponse(stream as Stream, method, true);
      main.dispatch(incoming, relayed);
    },
  };
}

/** The clock that a server's threads share. */
export function wholeMs(clock: Clock): () => number {
  return () => Math.trunc(clock.monotonicMs());
}
