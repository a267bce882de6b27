/** Sends one HTTP request to a service, retrying on other instances where that is safe. */

import type { Clock } from '../env.ts';
import { InstanceUnavailableError, isUnsent, NoHealthyInstanceError } from './errors.ts';
import { isStream } from './fetch-arguments.ts';
import type { InstancePool } from './instance-pool.ts';
import { abortable, type Timeout, withTimeout } from './resource.ts';

export interface Route {
  readonly pool: InstancePool;
  readonly clock: Clock;
  readonly attempts: number;
  readonly timeoutMs: number;
  readonly fetch: typeof fetch;
}

/** RFC 9110, section 9.2.2. */
const IDEMPOTENT = /^(?:GET|HEAD|OPTIONS|PUT|DELETE)$/i;
const RETRIED_STATUSES = [502, 503, 504];
const REDIRECT_STATUSES = [301, 302, 303, 307, 308];
const BODY_HEADERS = ['encoding', 'language', 'length', 'location', 'type'].map((name) => `content-${name}`);
const ORIGIN_HEADERS = ['authorization', 'proxy-authorization', 'cookie', 'host'];

/** @param init a plain object; without `redirect`, only idempotent requests follow redirects */
export async function sendBalanced(route: Route, path: string, init: RequestInit): Promise<Response> {
  const isIdempotent = IDEMPOTENT.test(init.method ?? 'GET');
  const { redirect = isIdempotent ? 'follow' : 'manual' } = init;
  // After a redirect, a refused connection no longer proves that the request was not processed. So the first
  // response is inspected here, except in browsers, which hide redirects.
  const followsLater =
    redirect === 'follow' && !isIdempotent && globalThis.process?.versions?.node !== undefined;
  const { url, response } = await tryInstances(route, path, {
    ...init,
    redirect: followsLater ? 'manual' : redirect,
  });
  return followsLater ? followRedirect(route, url, init, response) : response;
}

async function tryInstances(
  { pool, clock, attempts, timeoutMs, fetch }: Route,
  path: string,
  init: RequestInit,
): Promise<{ url: string; response: Response }> {
  const { balancer } = pool;
  const isIdempotent = IDEMPOTENT.test(init.method ?? 'GET');
  const isStreamed = isStream(init.body);
  await abortable(pool.instances(), init.signal);
  const tried: string[] = [];
  let origin = balancer.pick(clock.monotonicMs(), tried);
  if (origin === undefined) throw new NoHealthyInstanceError(pool.name);
  for (;;) {
    const url: string = origin + path;
    const mayRetry: boolean = tried.push(origin) < attempts && !isStreamed;
    let upload: Upload | undefined;
    try {
      const response = await withTimeout(clock, timeoutMs, init.signal, (signal, timeout) => {
        if (isStreamed) upload = trackUpload(init.body, timeout);
        return fetch(url, { ...init, signal, ...(upload && { body: upload.body, duplex: 'half' }) });
      });
      balancer.report(clock.monotonicMs(), origin, response.status >= 500 ? 'server-error' : 'success');
      const next: string | false | undefined =
        mayRetry &&
        isIdempotent &&
        RETRIED_STATUSES.includes(response.status) &&
        balancer.pick(clock.monotonicMs(), tried);
      if (!next) return { url, response };
      discard(response);
      origin = next;
    } catch (error) {
      init.signal?.throwIfAborted();
      // Invalid arguments are not the instance's fault. The constructor throws for most of them.
      new Request(url, isStreamed ? { ...init, body: '' } : init);
      if ((isStreamed && upload?.isIntact !== true) || isCallersFault(error)) throw error;
      balancer.report(clock.monotonicMs(), origin, 'no-response');
      if (!mayRetry || !(isIdempotent || (init.redirect !== 'follow' && isUnsent(error))))
        throw new InstanceUnavailableError(pool.name, origin, error);
      // The same instance may only have closed an idle connection.
      origin = balancer.pick(clock.monotonicMs(), tried) ?? origin;
    }
  }
}

/** Headers that Node's `fetch` refuses only when sending, and redirects that the request forbids. */
function isCallersFault(error: unknown): boolean {
  const { code, message } = Object(Object(error).cause);
  return (
    /^UND_ERR_(?:INVALID_ARG|NOT_SUPPORTED|REQ_CONTENT_LENGTH_MISMATCH)$/.test(code) ||
    message === 'unexpected redirect'
  );
}

interface Upload {
  readonly body: ReadableStream;
  /** False once the caller's stream has failed. */
  isIntact: boolean;
}

/** Restarts the timeout with each chunk, and suspends it while the caller's stream has nothing to send. */
function trackUpload(source: RequestInit['body'], timeout: Timeout): Upload {
  const reader = (new Response(source).body ?? new Blob().stream()).getReader();
  const pull = async (controller: ReadableStreamDefaultController) => {
    timeout.suspend();
    const { done, value } = await reader.read().catch((error: unknown) => {
      upload.isIntact = false;
      throw error;
    });
    timeout.restart();
    if (done) controller.close();
    else controller.enqueue(value);
  };
  const body = new ReadableStream({ pull, cancel: (reason) => reader.cancel(reason) }, { highWaterMark: 0 });
  const upload = { body, isIntact: true };
  return upload;
}

/** Takes the first step of the Fetch standard's "HTTP-redirect fetch", and leaves later ones to `fetch`. */
async function followRedirect(
  { clock, timeoutMs, fetch }: Route,
  url: string,
  init: RequestInit,
  response: Response,
): Promise<Response> {
  const { status } = response;
  const location = REDIRECT_STATUSES.includes(status) ? response.headers.get('location') : null;
  if (location === null) return response;
  discard(response);
  const target = new URL(location, url);
  if (!/^https?:$/.test(target.protocol)) throw new TypeError(`cannot follow a redirect to ${target}`);
  if (status !== 303 && isStream(init.body))
    throw new TypeError('cannot follow a redirect with a streamed body');
  const becomesGet = status === 303 || (status < 303 && init.method?.toUpperCase() === 'POST');
  const headers = new Headers(init.headers);
  if (becomesGet) for (const name of BODY_HEADERS) headers.delete(name);
  if (target.origin !== new URL(url).origin) for (const name of ORIGIN_HEADERS) headers.delete(name);
  const next = { ...init, headers, ...(becomesGet && { method: 'GET', body: null }) };
  const final = await withTimeout(clock, timeoutMs, init.signal, (signal) =>
    fetch(target.href, { ...next, signal }),
  );
  return Object.defineProperty(final, 'redirected', { value: true });
}

function discard(response: Response): void {
  // An error in the body of a response that nobody reads is irrelevant.
  response.body?.cancel().catch(() => undefined);
}
