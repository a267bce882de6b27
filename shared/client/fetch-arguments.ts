/** Converts the arguments of `fetch` to a plain `init` that can be sent more than once, and to other implementations. */

import { type Clock, realEnv } from '../env.ts';
import { abortable, withTimeout } from './resource.ts';

/** These are getters on a `Request`, which spreading would drop. */
const FIELDS = [
  'method',
  'headers',
  'signal',
  'redirect',
  'cache',
  'credentials',
  'integrity',
  'keepalive',
  'referrer',
  'referrerPolicy',
] as const;
/** A `Request` exposes every body as a stream. One that ends within both limits is treated as being in memory. */
const MAX_BUFFERED_BYTES = 1024 * 1024;
const MAX_BUFFERING_MS = 100;

/**
 * Adapts another implementation of `fetch`, such as undici's, to the client's `fetch` options.
 *
 * @param options added to each request
 * @example
 * import { Agent, fetch } from 'undici';
 * const dispatcher = new Agent({ connect: { ca, servername: 'orders.service.consul' } });
 * client.service('orders', { protocol: 'https', fetch: adaptFetch(fetch, { dispatcher }) });
 */
export function adaptFetch<Init extends object>(
  fetch: (url: string, init?: Init) => Promise<{ readonly status: number; readonly body: unknown }>,
  options?: Partial<Init>,
): typeof globalThis.fetch {
  return async (input, given) => {
    const url = urlOf(input);
    let init = await plainInit(realEnv.clock, input, given);
    if (init.body instanceof FormData) {
      // Implementations recognize only their own FormData class.
      const encoded = new Request(url, init);
      init = { ...init, headers: encoded.headers, body: await encoded.arrayBuffer() };
    }
    // Both sides follow the Fetch standard, but declare it with unrelated types.
    const response = (await fetch(url, { ...options, ...init } as Init)) as Response;
    if (Response.prototype === Object.getPrototypeOf(response)) return response;
    // Frameworks test for the global class.
    const { status, statusText, headers, body, redirected } = response;
    return Object.defineProperties(new Response(body, { status, statusText, headers: [...headers] }), {
      url: { value: response.url },
      redirected: { value: redirected },
    });
  };
}

export function urlOf(input: string | URL | Request): string {
  return isRequest(input) ? input.url : String(input);
}

/** Merges the arguments as `fetch` does. Either can be a `Request`. Nonstandard options of `init` are kept. */
export async function plainInit(
  clock: Clock,
  input: string | URL | Request,
  given: RequestInit | undefined,
): Promise<RequestInit> {
  const init: RequestInit = { ...(!isRequest(given) && given), ...fieldsOf(input), ...fieldsOf(given) };
  const source = [given, input].find((each) => (isRequest(each) ? hasBody(each) : Object(each).body != null));
  if (source === undefined) return init;
  const body = isRequest(source) ? await readBody(clock, source, init.signal) : Object(source).body;
  return { ...init, body, ...(isRequest(source) && isStream(body) && { duplex: 'half' }) };
}

export function isStream(body: unknown): boolean {
  return body instanceof ReadableStream || Symbol.asyncIterator in Object(body);
}

/** Does not use `instanceof`, because server frameworks bring their own class. */
function isRequest(value: unknown): value is Request {
  const { url, clone } = Object(value);
  return typeof url === 'string' && typeof clone === 'function';
}

/** Firefox has no `Request.body`. */
function hasBody({ body, method }: Request): boolean {
  return body === undefined ? method !== 'GET' && method !== 'HEAD' : body !== null;
}

function fieldsOf(source: unknown): RequestInit {
  const fields = FIELDS.map((name) => [name, Object(source)[name]]);
  return Object.fromEntries(fields.filter(([, value]) => value !== undefined));
}

/** @returns a body that can be retried and has a length, or a stream if it is large or still arriving */
async function readBody(
  clock: Clock,
  request: Request,
  parent: AbortSignal | null | undefined,
): Promise<BodyInit> {
  // `arrayBuffer` also gives the standard error for a body that was already read.
  if (!request.body || request.bodyUsed) return request.arrayBuffer();
  const reader = request.body.getReader();
  const chunks: Uint8Array<ArrayBuffer>[] = [];
  let next = reader.read();
  const isComplete = await withTimeout(clock, MAX_BUFFERING_MS, parent, async (signal) => {
    for (let bytes = 0; ; next = reader.read()) {
      const result = await abortable(next, signal).catch((error: unknown) =>
        signal.aborted ? undefined : Promise.reject(error),
      );
      if (result?.done) return true;
      if (result === undefined || bytes > MAX_BUFFERED_BYTES) return false;
      bytes += result.value.byteLength;
      chunks.push(result.value);
    }
  });
  if (isComplete) return new Blob(chunks);
  return new ReadableStream({
    start(controller) {
      for (const chunk of chunks.splice(0)) controller.enqueue(chunk);
    },
    async pull(controller) {
      const { done, value } = await next;
      if (done) return controller.close();
      controller.enqueue(value);
      next = reader.read();
      // The next pull, if there is one, receives the error.
      next.catch(() => undefined);
    },
    cancel: (reason) => reader.cancel(reason),
  });
}
