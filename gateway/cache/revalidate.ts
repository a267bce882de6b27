/**
 * Conditional reads: the leader authorizes and evaluates a read as usual, but omits a response that the gateway already
 * holds. The digest covers the headers and the body, so neither the caller nor the index needs to be compared.
 */

import { compactBytes } from '../../shared/body.ts';
import { DIGEST_HEADER } from '../../shared/wire/http.ts';
import { headerOf, isBuffered, type UpstreamResponse, withoutHeaders } from '../http/message.ts';
import type { Layer, PoolRequest } from '../upstream/request.ts';
import type { RetainedResponse, Views } from './views.ts';

/** A smaller body costs less to send than to retain. */
const MIN_BODY_BYTES = 2048;
/** Marks a read whose response is large, so that the next one asks for a digest. */
const WANTED: RetainedResponse = { digest: 'none', response: undefined };
const DIGEST: ReadonlySet<string> = new Set([DIGEST_HEADER.toLowerCase()]);

export function revalidating(views: () => Pick<Views, 'retain' | 'retained'>): Layer {
  const retain = (target: string, received: UpstreamResponse): UpstreamResponse => {
    if (received.status !== 200 || !isBuffered(received)) return received;
    const digest = headerOf(received.headers, 'x-proconsul-digest');
    if (digest === undefined) {
      if (received.body.length >= MIN_BODY_BYTES) views().retain(target, WANTED);
      return received;
    }
    const headers = withoutHeaders(received.headers, DIGEST);
    const response = { status: 200, headers, body: compactBytes(received.body) };
    views().retain(target, { digest, response });
    return response;
  };
  return (next) => (request) => {
    if (!isRetainable(request)) return next(request);
    const { target } = request;
    const known = views().retained(target);
    return next(known === undefined ? request : { ...request, digest: known.digest }).then((received) =>
      received.status === 304 && known?.response !== undefined ? known.response : retain(target, received),
    );
  };
}

/** A follower's headers change with each response, and a token does not belong in a key. */
function isRetainable({ kind, target }: PoolRequest): boolean {
  const isPromptLeaderRead = kind.isShareable && kind.prefer.kind === 'leader' && kind.blocking === undefined;
  return isPromptLeaderRead && kind.isStorable && !target.includes('token=');
}
