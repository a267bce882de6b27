/**
 * A `Request` and a `Response` that create their native counterparts on first use, as @hono/node-server's do. Creating
 * them eagerly costs about as much as the rest of a proxied read, and `Headers` loses the case of names.
 *
 * Only the standalone gateway uses them, so third-party middleware never meets these limits:
 *
 * - They lack the native internal state, so `new Request(request)` and `fetch(request)` throw. Pass `request.clone()`.
 * - Routes forward the `Exchange`, so a change to the request's headers does not reach the agent.
 * - An invalid method or status throws on first use, not on creation.
 * - `clone` and `blob` see the response's headers as they were when the native one was created. `partsOf` sees all
 *   changes.
 * - `partsOf` returns a buffered body even after it has been read.
 */

import type { Exchange } from '../../http/exchange.ts';
import {
  EMPTY,
  type HeaderList,
  hasNoBody,
  headerOf,
  toHeaders,
  type UpstreamResponse,
} from '../../http/message.ts';

const NATIVE = Symbol('native');

/** @param body the complete body, if there is one */
export function lazyRequest(exchange: Exchange, body: Uint8Array | undefined): Request {
  // `delegate` supplies the remaining members.
  return new LazyRequest(exchange, body) as unknown as Request;
}

export function lazyResponse(upstream: UpstreamResponse): Response {
  // `delegate` supplies the remaining members.
  return new LazyResponse(upstream) as unknown as Response;
}

export function isLazy(response: Response): boolean {
  return response instanceof LazyResponse;
}

/** The status, headers and body to send, including the changes that middleware has made. */
export function partsOf(response: Response): UpstreamResponse {
  if (response instanceof LazyResponse) return response.parts();
  const head = { status: response.status, headers: [...response.headers].flat() };
  return response.body === null ? { ...head, body: EMPTY } : { ...head, body: response.body };
}

class LazyRequest {
  readonly #exchange: Exchange;
  readonly #body: Uint8Array | undefined;
  #native: Request | undefined;

  constructor(exchange: Exchange, body: Uint8Array | undefined) {
    this.#exchange = exchange;
    this.#body = body;
  }

  get method(): string {
    return this.#exchange.method;
  }

  get [NATIVE](): Request {
    if (this.#native !== undefined) return this.#native;
    const { method, target, headers, gone } = this.#exchange;
    const origin = URL.parse(`http://${headerOf(headers, 'host')}`)?.origin ?? 'http://localhost';
    const disconnect = new AbortController();
    gone.add(() => disconnect.abort());
    const body = this.#body === undefined ? null : new Uint8Array(this.#body);
    this.#native = new Request(origin + target, {
      method,
      headers: toHeaders(headers),
      body,
      signal: disconnect.signal,
    });
    return this.#native;
  }
}

class LazyResponse {
  readonly #upstream: UpstreamResponse;
  #headers: Headers | undefined;
  #native: Response | undefined;

  constructor(upstream: UpstreamResponse) {
    this.#upstream = upstream;
  }

  get status(): number {
    return this.#upstream.status;
  }

  get headers(): Headers {
    this.#headers ??= toHeaders(this.#upstream.headers);
    return this.#headers;
  }

  get [NATIVE](): Response {
    const { status, body } = this.#upstream;
    // BodyInit excludes shared memory, which no body uses.
    this.#native ??= new Response(hasNoBody(status) ? null : (body as BodyInit), {
      status,
      headers: this.headers,
    });
    return this.#native;
  }

  parts(): UpstreamResponse {
    const upstream = this.#upstream;
    if (this.#headers === undefined) return upstream;
    const headers = withOriginalCase(this.#headers, upstream.headers);
    // `clone` replaces the native response's stream.
    const body = upstream.body instanceof Uint8Array ? undefined : this.#native?.body;
    return body ? { status: upstream.status, headers, body } : { ...upstream, headers };
  }
}

delegate(LazyRequest.prototype, Request.prototype);
delegate(LazyResponse.prototype, Response.prototype);

/** Makes `lazy` inherit from `native`, and forwards each member that it lacks to the native object. */
function delegate(lazy: object, native: object): void {
  for (const name of Object.getOwnPropertyNames(native)) {
    if (Object.hasOwn(lazy, name)) continue;
    Object.defineProperty(lazy, name, {
      get(this: { readonly [NATIVE]: object }) {
        const value: unknown = Reflect.get(this[NATIVE], name);
        return typeof value === 'function' ? value.bind(this[NATIVE]) : value;
      },
    });
  }
  Object.setPrototypeOf(lazy, native);
}

function withOriginalCase(headers: Headers, original: HeaderList): HeaderList {
  const names = new Map(original.filter((_, i) => i % 2 === 0).map((name) => [name.toLowerCase(), name]));
  const capitalized = (name: string) => name.replace(/\b[a-z]/g, (letter) => letter.toUpperCase());
  return [...headers].flatMap(([name, value]) => [names.get(name) ?? capitalized(name), value]);
}
