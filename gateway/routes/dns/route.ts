/** DNS over HTTPS on `/dns-query` and `/resolve`, resolved with the caller's token. */

import type { DnsResolvers } from '../../cache/dns-resolvers.ts';
import { addressOf } from '../../http/caller.ts';
import { exchangeOf } from '../../http/context.ts';
import { headerOf } from '../../http/message.ts';
import type { Route } from '../../http/route.ts';
import type { Upstream } from '../../upstream/attempt.ts';
import { answerDohRequest, type DohRequest } from './doh.ts';

export function dnsOverHttps(resolvers: DnsResolvers, { settings, poller }: Upstream): Route {
  return async (c) => {
    const { method, target, headers, body, clientAddress } = exchangeOf(c);
    const request: DohRequest = {
      method,
      url: `http://gateway${target}`,
      headers: c.req.raw.headers,
      body: body.kind === 'none' ? null : body.kind === 'bytes' ? [body.bytes] : body.chunks,
    };
    const resolver = await resolvers.forToken(c.req.header('x-consul-token') ?? '');
    const allowedOrigin = headerOf(poller.commonHeaders(), 'access-control-allow-origin');
    const response = await answerDohRequest(
      request,
      resolver,
      addressOf(clientAddress, headers, settings.trustedProxies),
    );
    if (allowedOrigin !== undefined) response.headers.set('Access-Control-Allow-Origin', allowedOrigin);
    return response;
  };
}
