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
  /** Follows the redirects that leave the services, if `fetch` is only for instances. */
  readonly outside: typeof fetch | undefined;
  /** @returns undefined unless the URL names a service */
  readonly routeOf: (url: URL) => Route | undefined;
}

interface InstanceResponse {
  /** The instance's URL, as the balancer has it. */
  readonly origin: string;
  readonly url: string;
  readonly response: Response;
}

/** RFC 9110, section 9.2.2. */
const IDEMPOTENT = /^(?:GET|HEAD|OPTIONS|PUT|DELETE)$/i;
const RETRIED_STATUSES = [502, 503, 504];
const REDIRECT_STATUSES = [301, 302, 303, 307, 308];
/** The limit of the Fetch standard. */
const MAX_REDIRECTS = 20;
const BODY_HEADERS = ['encoding', 'language', 'length', 'location', 'type'].map((name) => `content-${name}`);
const ORIGIN_HEADERS = ['authorization', 'proxy-authorization', 'cookie', 'host'];

/**
 * @param init a plain object; without `redirect`, only idempotent requests follow redirects
 * @param namedOrigin the origin by which the caller named the service; a redirect to it keeps the credentials
 */
export async function sendBalanced(
  route: Route,
  path: string,
  init: RequestInit,
  namedOrigin?: string,
): Promise<Response> {
  const { redirect = IDEMPOTENT.test(init.method ?? 'GET') ? 'follow' : 'manual' } = init;
  // `fetch` cannot resolve a service's name, and its errors do not tell which request of a chain failed. But
  // browsers hide redirects, and `integrity` would be checked against the redirect's body.
  const isLeftToFetch = init.integrity || globalThis.process?.versions?.node === undefined;
  if (redirect !== 'follow' || (isLeftToFetch && route.outside === undefined))
    return (await tryInstances(route, path, { ...init, redirect })).response;
  return followRedirects(route, path, { ...init, redirect: 'manual' }, namedOrigin);
}

/** The Fetch standard's "HTTP-redirect fetch". Once a redirect leaves the services, `fetch` follows the rest. */
async function followRedirects(
  route: Route,
  path: string,
  init: RequestInit,
  namedOrigin: string | undefined,
): Promise<Response> {
  let last = await tryInstances(route, path, init);
  for (let redirects = 0; ; redirects++) {
    const { origin, url, response } = last;
    const location = REDIRECT_STATUSES.includes(response.status) ? response.headers.get('location') : null;
    if (location === null) return redirects === 0 ? response : markRedirected(response);
    discard(response);
    if (redirects === MAX_REDIRECTS) throw new TypeError(`more than ${MAX_REDIRECTS} redirects`);
    const target = redirectTarget(location, url);
    const isSameInstance = target.origin === new URL(url).origin;
    init = redirectedInit(init, response.status, isSameInstance || target.origin === namedOrigin);
    const next = isSameInstance ? route : route.routeOf(target);
    if (next === undefined) {
      const { clock, timeoutMs } = route;
      const fetch = route.outside ?? route.fetch;
      const send = (signal: AbortSignal) => fetch(target.href, { ...init, redirect: 'follow', signal });
      return markRedirected(await withTimeout(clock, timeoutMs, init.signal, send));
    }
    if (!isSameInstance) [route, namedOrigin] = [next, target.origin];
    last = await tryInstances(
      route,
      target.pathname + target.search,
      init,
      isSameInstance ? origin : undefined,
    );
  }
}

/** @param first the instance to try first, instead of the balancer's choice */
async function tryInstances(
  { pool, clock, attempts, timeoutMs, fetch }: Route,
  path: string,
  init: RequestInit,
  first?: string,
): Promise<InstanceResponse> {
  const { balancer } = pool;
  const isIdempotent = IDEMPOTENT.test(init.method ?? 'GET');
  const isStreamed = isStream(init.body);
  await abortable(pool.instances(), init.signal);
  const tried: string[] = [];
  let origin = first ?? balancer.pick(clock.monotonicMs(), tried);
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
      if (!next) return { origin, url, response };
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

/** Headers that Node's `fetch` refuses only when sending, and responses that the request forbids. */
function isCallersFault(error: unknown): boolean {
  const { code, message } = Object(Object(error).cause);
  return (
    /^UND_ERR_(?:INVALID_ARG|NOT_SUPPORTED|REQ_CONTENT_LENGTH_MISMATCH)$/.test(code) ||
    message === 'unexpected redirect' ||
    message === 'integrity mismatch'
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

function redirectTarget(location: string, base: string): URL {
  // A header has one character per byte, which `URL` would encode as UTF-8 a second time.
  const escaped = location.replace(
    /[\x80-\xff]/g,
    (byte) => `%${byte.charCodeAt(0).toString(16).toUpperCase()}`,
  );
  const target = new URL(escaped, base);
  if (!/^https?:$/.test(target.protocol)) throw new TypeError(`cannot follow a redirect to ${target}`);
  return target;
}

function redirectedInit(init: RequestInit, status: number, isSameOrigin: boolean): RequestInit {
  if (status !== 303 && isStream(init.body))
    throw new TypeError('cannot follow a redirect with a streamed body');
  const method = init.method?.toUpperCase();
  const becomesGet = status === 303 ? method !== 'HEAD' : status < 303 && method === 'POST';
  const headers = new Headers(init.headers);
  if (becomesGet) for (const name of BODY_HEADERS) headers.delete(name);
  if (!isSameOrigin) for (const name of ORIGIN_HEADERS) headers.delete(name);
  return { ...init, headers, ...(becomesGet && { method: 'GET', body: null }) };
}

function markRedirected(response: Response): Response {
  const clone = response.clone.bind(response);
  return Object.defineProperties(response, {
    redirected: { value: true, configurable: true },
    clone: { value: () => markRedirected(clone()), configurable: true, writable: true },
  });
}

function discard(response: Response): void {
  // An error in the body of a discarded response is irrelevant.
  response.body?.cancel().catch(() => undefined);
}
