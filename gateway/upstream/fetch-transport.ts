/** The transport over `fetch`: Cloudflare Workers and other Web runtimes. */

import type { Clock } from '../../shared/env.ts';
import { BINDING_ERROR, unsentByBinding } from '../../shared/http/binding-errors.ts';
import { type Body, collect } from '../../shared/http/body.ts';
import { EMPTY, type RequestBody, toHeaders, type UpstreamResponse } from '../http/message.ts';
import { allHeaders, type Transport, UpstreamError, type UpstreamRequest } from './transport.ts';

/** Agents set it on every response, except for Consul before 1.9. */
const AGENT_HEADER = 'x-consul-default-acl-policy';
const MAX_BINDING_ERROR_BYTES = 1024;

export interface FetchTransportOptions {
  /** Maximum size of a buffered response. */
  readonly responseLimitBytes: number;
  readonly clock: Clock;
  readonly maxConcurrency?: number | undefined;
  /** Default: the global `fetch`. */
  readonly fetch?: ((url: string, init: RequestInit) => Promise<Response>) | undefined;
}

/**
 * `fetch` does not report whether a failed request was sent, so every failure that does not name a refusal is
 * 'broken'. Fewer writes can be retried than on Node, but none is retried unsafely.
 */
export function createFetchTransport(options: FetchTransportOptions): Transport {
  const call = options.fetch ?? ((input: string, init: RequestInit) => fetch(input, init));
  const bypassesCache = supportsCacheOption();
  return {
    send: async (baseUrl, request) => {
      const attempt = startAttempt(request, options.clock);
      let response: Response | undefined;
      try {
        const init = requestInit(request, attempt.signal);
        response = await call(baseUrl + request.target, bypassesCache ? { ...init, ...NO_STORE } : init);
        if (isEdgeError(response)) {
          await response.body?.cancel();
          throw new Error(`status ${response.status} from a proxy in front of the agent`);
        }
        let body: Body = response.body ?? EMPTY;
        // Under `wrangler dev`, a binding responds with the error that it would otherwise throw.
        if (response.status === 500 && !response.headers.has(AGENT_HEADER)) {
          body = await collect(body, MAX_BINDING_ERROR_BYTES);
          const text = body instanceof Uint8Array ? new TextDecoder().decode(body) : '';
          if (text.startsWith(BINDING_ERROR)) {
            response = undefined;
            throw new Error(text.trim());
          }
        }
        const shouldBuffer = request.delivery === 'whole';
        return {
          status: response.status,
          headers: headersOf(response),
          body: shouldBuffer ? await collect(body, options.responseLimitBytes) : body,
        } as UpstreamResponse;
      } catch (error) {
        throw attempt.failure() ?? classify(error, response !== undefined);
      } finally {
        attempt.end();
      }
    },
    maxConcurrency: options.maxConcurrency,
    forget: () => undefined,
    close: () => Promise.resolve(),
  };
}

/** A Worker's `fetch` reads through Cloudflare's cache, whose key does not include the token. */
const NO_STORE = { cache: 'no-store' } as const;

function supportsCacheOption(): boolean {
  try {
    new Request('http://localhost/', NO_STORE);
    return true;
  } catch {
    // Workers with a compatibility date before 2024-11-11 reject the option.
    return false;
  }
}

interface Attempt {
  readonly signal: AbortSignal;
  failure(): UpstreamError | undefined;
  end(): void;
}

function startAttempt(request: UpstreamRequest, clock: Clock): Attempt {
  const controller = new AbortController();
  let failure: UpstreamError | undefined;
  const abort = (reason: UpstreamError) => {
    failure ??= reason;
    controller.abort(reason);
  };
  request.onStart?.(abort);
  const timer =
    request.timeoutMs === 0
      ? undefined
      : clock.setTimer(request.timeoutMs, () => abort(new UpstreamError('timeout', 'response timed out')));
  return { signal: controller.signal, failure: () => failure, end: () => timer?.cancel() };
}

function requestInit(request: UpstreamRequest, signal: AbortSignal): RequestInit {
  const headers = toHeaders(allHeaders(request));
  // `fetch` would decompress the response anyway.
  headers.set('accept-encoding', 'identity');
  const init: RequestInit & { duplex: 'half' } = {
    duplex: 'half',
    method: request.method,
    headers,
    redirect: 'manual',
    signal,
  };
  const body = bodyOf(request.body);
  return body === null ? init : { ...init, body };
}

function bodyOf(body: RequestBody): BodyInit | null {
  if (body.kind === 'none') return null;
  // TypeScript's lib keeps ArrayBuffer and SharedArrayBuffer apart; no body here is ever shared memory.
  if (body.kind === 'bytes') return body.bytes as BodyInit;
  const stream = streamOf(body.chunks);
  // Consul enforces its size limits only on a declared length, which Workers take from this kind of stream.
  const { FixedLengthStream } = globalThis as { FixedLengthStream?: new (length: number) => TransformStream };
  return FixedLengthStream && body.length !== undefined
    ? stream.pipeThrough(new FixedLengthStream(body.length))
    : stream;
}

function streamOf(chunks: AsyncIterable<Uint8Array>): ReadableStream<Uint8Array> {
  const iterator = chunks[Symbol.asyncIterator]();
  return new ReadableStream({
    pull: async (sink) => {
      const part = await iterator.next();
      if (part.done) sink.close();
      else sink.enqueue(part.value);
    },
    cancel: async () => {
      await iterator.return?.();
    },
  });
}

/** `fetch` has decoded the body, so the headers that describe its encoding no longer apply. */
function headersOf({ headers }: Response): string[] {
  const outdated = headers.has('content-encoding') ? ['content-encoding', 'content-length'] : [];
  return [...headers].filter(([name]) => !outdated.includes(name)).flat();
}

/** Cloudflare's edge and tunnels report an unreachable origin with a response of their own. */
function isEdgeError({ status, headers }: Response): boolean {
  return (status >= 520 && status <= 530) || (status === 502 && !headers.has(AGENT_HEADER));
}

function classify(error: unknown, hasResponse: boolean): UpstreamError {
  const text = error instanceof Error ? causeChain(error) : String(error);
  if (hasResponse) return new UpstreamError('broken', text, error);
  const unsent = unsentByBinding(text);
  if (unsent !== undefined)
    return new UpstreamError(
      unsent.isPlatformLimit ? 'connection-limit' : 'not-sent',
      `${text}. ${unsent.remedy}`,
      error,
    );
  if (/too many subrequests/i.test(text)) return new UpstreamError('over-limit', text, error);
  const isRefused = /ECONNREFUSED|ENOTFOUND|EAI_AGAIN|connection ?refused/i.test(text);
  return new UpstreamError(isRefused ? 'not-sent' : 'broken', text, error);
}

function causeChain(error: Error): string {
  const cause = error.cause instanceof Error ? `: ${causeChain(error.cause)}` : '';
  const code = 'code' in error ? ` (${String(error.code)})` : '';
  return `${error.message}${code}${cause}`;
}
