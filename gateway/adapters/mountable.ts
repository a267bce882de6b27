/**
 * The Hono app that applications serve or mount. It has a single route, which passes the request to the gateway's own
 * app, so the gateway's routing does not depend on the host's router or prefix.
 */

import { type Context, Hono } from 'hono';
import { cloneRawRequest } from 'hono/request';
import { TrieRouter } from 'hono/router/trie-router';
import { executionContextOf } from '../http/context.ts';
import { EXCHANGE } from '../http/exchange.ts';
import { mountOf, openWebExchange } from '../http/web-exchange.ts';

export function mountable(gateway: Hono): Hono {
  const serve = (c: Context) =>
    gateway.fetch(c.req.raw, { [EXCHANGE]: openWebExchange(c) }, executionContextOf(c));
  // Unlike the default router, this one accepts middleware after its first request.
  const app = new Hono({ router: new TrieRouter() });

  // Hono runs handlers in registration order, so middleware that the application adds to `app` comes after the route
  // below. To run it first, the request passes through a wrapper that mounts `app` in front of `serve`.
  const wrappers = new Map<string, Hono>();
  /** The host's context, for a request that is entering a wrapper. */
  const hosts = new WeakMap<Request, Context>();
  const serveAfterMiddleware = async (c: Context) => {
    const { pattern } = mountOf(c);
    const key = `${app.routes.length} ${pattern}`;
    const wrapper =
      wrappers.get(key) ??
      new Hono({ getPath: (request) => hosts.get(request)?.req.path ?? '/' })
        .basePath(pattern)
        .route('/', app)
        .all('*', serve);
    wrappers.set(key, wrapper);
    const request = c.req.raw.bodyUsed ? await cloneRawRequest(c.req) : c.req.raw;
    hosts.set(request, c);
    return wrapper.fetch(request, c.env, executionContextOf(c));
  };

  return app.use(async (c, next) => {
    const host = hosts.get(c.req.raw);
    if (host === undefined) return app.routes.length === 1 ? serve(c) : serveAfterMiddleware(c);
    hosts.delete(c.req.raw);
    copyVariables(host, c);
    await next();
    copyVariables(c, host);
    return c.res;
  });
}

function copyVariables(from: Context, to: Context): void {
  for (const [name, value] of Object.entries(from.var)) to.set(name, value);
}
