/** Derives an exchange from a standard `Request`: on Workers, Bun and Deno, and wherever the app is mounted. */

import type { Context } from 'hono';
import { getRuntimeKey } from 'hono/adapter';
import { basePath, baseRoutePath } from 'hono/route';
import { Cancellation } from '../../shared/async/cancellation.ts';
import type { Exchange, NodeServer } from './exchange.ts';
import { hasNoBody, isBuffered, NO_BODY, toHeaders } from './message.ts';
import { kindOf } from './request-kind.ts';
import { onStreamEnd } from './streams.ts';
import { targetOfUrl } from './target.ts';

/** The bindings that each server passes as `c.env`. */
interface ServerBindings {
  /** @hono/node-server. */
  readonly incoming?: {
    readonly url?: string;
    readonly httpVersionMajor?: number;
    readonly socket?: {
      readonly remoteAddress?: string;
      readonly localAddress?: string;
      readonly server?: NodeServer;
    };
  };
  /** Deno. */
  readonly remoteAddr?: { readonly hostname?: string };
  /** Bun. */
  requestIP?(request: Request): { readonly address: string } | null;
}

export function openWebExchange(c: Context): Exchange {
  const request = c.req.raw;
  const bindings: ServerBindings = c.env ?? {};
  const server = bindings.incoming?.socket?.server;
  const gone = new Cancellation();
  if (request.signal.aborted) gone.cancel();
  else request.signal.addEventListener('abort', () => gone.cancel(), { once: true });
  const { prefix, target } = splitPrefix(request.url, mountOf(c).path, bindings.incoming?.url);
  const clientAddress = peerAddress(request, bindings)?.replace(/^::ffff:/, '') ?? '';
  const exchange: Exchange = {
    prefix,
    target,
    kind: kindOf(request.method, target),
    method: request.method,
    headers: headersOf(request),
    clientAddress,
    // Other runtimes do not tell, but a peer on loopback has connected to loopback.
    localAddress: bindings.incoming?.socket?.localAddress ?? clientAddress,
    protocol: '',
    embedding: server && { server, isHttp1: bindings.incoming?.httpVersionMajor === 1 },
    gone,
    body: NO_BODY,
    responseBytes: undefined,
    streamEnd: undefined,
    openBody: () => (request.bodyUsed ? cachedBody(c) : (request.body ?? undefined)),
    toResponse: (upstream) => {
      const { status } = upstream;
      const headers = toHeaders(upstream.headers);
      const location = headers.get('location');
      if (location?.startsWith('/')) headers.set('location', exchange.prefix + location);
      if (!isBuffered(upstream) && exchange.kind.isEndless) forbidBuffering(headers);
      const body = isBuffered(upstream)
        ? upstream.body
        : onStreamEnd(upstream.body, () => exchange.streamEnd?.cancel(), gone);
      // BodyInit excludes shared memory, which no body uses.
      return new Response(hasNoBody(status) ? null : (body as BodyInit), { status, headers });
    },
  };
  return exchange;
}

/**
 * Where the running handler's app is mounted: `/:team/registry` as a pattern, `/blue/registry` as a path.
 *
 * @throws Error if the context comes from another copy of Hono, which the route helpers cannot read
 */
export function mountOf(c: Context): { readonly pattern: string; readonly path: string } {
  try {
    return { pattern: baseRoutePath(c), path: basePath(c) };
  } catch (cause) {
    throw new Error(
      'The app and proconsul/gateway use different copies of Hono. Install Hono 4.13.19 or later and run `npm dedupe`.',
      { cause },
    );
  }
}

/** A `Request` that never crossed the network has its host only in the URL. */
function headersOf({ headers, url }: Request): string[] {
  const list = [...headers].flat();
  return headers.has('host') ? list : [...list, 'host', new URL(url).host];
}

/** Hono's `etag()` reads a whole body unless it has a tag, and `compress()` holds output back unless it is forbidden. */
function forbidBuffering(headers: Headers): void {
  headers.set('ETag', `W/"${crypto.randomUUID()}"`);
  if (!headers.get('Cache-Control')?.includes('no-transform'))
    headers.append('Cache-Control', 'no-transform');
}

/**
 * @param mountPath decoded, so only its number of segments applies to the URL
 * @param rawTarget the target before the server resolved dot segments, where it is exposed
 */
function splitPrefix(
  url: string,
  mountPath: string,
  rawTarget: string | undefined,
): Pick<Exchange, 'prefix' | 'target'> {
  const normalized = targetOfUrl(url);
  const [path = ''] = normalized.split('?', 1);
  const prefix = path.split('/', mountPath.replace(/\/$/, '').split('/').length).join('/');
  // The raw target does not apply if the application has rewritten the URL.
  const isRaw =
    rawTarget?.startsWith(`${prefix}/`) &&
    !rawTarget.includes('#') &&
    URL.parse(rawTarget, url)?.href === url;
  const rest = (isRaw && rawTarget ? rawTarget : normalized).slice(prefix.length);
  return { prefix, target: rest.startsWith('/') ? rest : `/${rest}` };
}

function peerAddress(request: Request, bindings: ServerBindings): string | undefined {
  // Anywhere else, a client could forge this header.
  if (getRuntimeKey() === 'workerd') return request.headers.get('cf-connecting-ip') ?? undefined;
  return (
    bindings.incoming?.socket?.remoteAddress ??
    bindings.remoteAddr?.hostname ??
    bindings.requestIP?.(request)?.address
  );
}

/** Hono keeps a body that the application's middleware has read. */
async function* cachedBody(c: Context): AsyncGenerator<Uint8Array> {
  yield new Uint8Array(await c.req.arrayBuffer());
}
