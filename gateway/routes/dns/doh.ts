/** DNS over HTTPS on `/dns-query` and `/resolve`: the shared resolver over lookups made with the caller's token. */

import { DEFAULT_DNS_CONFIG } from '../../../shared/dns/config.ts';
import { answerDohRequest } from '../../../shared/dns/doh.ts';
import { createResolver, type DnsResolver } from '../../../shared/dns/resolver.ts';
import type { Env } from '../../../shared/env.ts';
import type { Logger } from '../../../shared/log.ts';
import { createHttpLookups, type ReadThrough } from '../../cache/dns-lookups.ts';
import { expectBuffered } from '../../http/message.ts';
import { LruCache } from '../../lru-cache.ts';
import type { GatewaySettings } from '../../settings.ts';
import { type Dispatch, internalRead } from '../../upstream/request.ts';

export interface DohOptions {
  readonly ask: Dispatch;
  readonly settings: GatewaySettings;
  /** False where one request may not use another's unfinished work. */
  readonly sharesWork: boolean;
  readonly env: Env;
  readonly logger: Logger;
}

export type AnswerDoh = (request: Request, clientAddress: string) => Promise<Response>;

/** Tokens whose resolvers, with what these keep, stay in memory. */
const MAX_RESOLVERS = 64;
const MAX_KEPT_ANSWERS = 500;

export function createDoh({ ask, settings, sharesWork, env, logger }: DohOptions): AnswerDoh {
  const { altDomain, datacenter, dns, domain } = settings;
  const config = { ...DEFAULT_DNS_CONFIG, ...dns, altDomain, datacenter, domain, nodeName: 'gateway' };
  const read: ReadThrough = async (target, headers) =>
    expectBuffered(await ask(internalRead(target, headers)));
  const resolvers = new LruCache<string, DnsResolver>(MAX_RESOLVERS);
  return async (request, clientAddress) => {
    const token = request.headers.get('x-consul-token') ?? '';
    const lookups = () => createHttpLookups({ read, token, maxKept: MAX_KEPT_ANSWERS });
    const resolver =
      (sharesWork ? resolvers.get(token) : undefined) ??
      resolvers.set(token, createResolver(config, lookups(), { env, log: logger.named('dns') }));
    return answerDohRequest(request, resolver, clientAddress);
  };
}
