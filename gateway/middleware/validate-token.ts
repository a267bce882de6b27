/** Validates the caller's ACL token where the response would not otherwise reflect its revocation. */

import type { MiddlewareHandler } from 'hono';
import { ConsulError } from '../../shared/errors.ts';
import type { TokenValidator } from '../cache/token-validator.ts';
import { exchangeOf, respond } from '../http/context.ts';
import type { Exchange } from '../http/exchange.ts';
import { kindOf } from '../upstream/request.ts';

/** For routes that respond from memory. Fails if no agent can validate the token. */
export function requireToken(tokens: TokenValidator): MiddlewareHandler {
  return async (c, next) => {
    const exchange = exchangeOf(c);
    const refusal = await tokens.refusal(exchange, true);
    return refusal === undefined ? next() : respond(exchange, refusal);
  };
}

/**
 * For `/v1/agent/*`, because client agents cache tokens. Heartbeats are exempt: they are frequent and
 * disclose nothing. If validation is unavailable, the agent decides.
 */
export function validateAgentToken(tokens: TokenValidator): MiddlewareHandler {
  return async (c, next) => {
    const exchange = exchangeOf(c);
    if (tokens.aclsEnabled() === false || isExempt(exchange)) return next();
    const refusal = await tokens.refusal(exchange).catch((error: unknown) => {
      if (!(error instanceof ConsulError)) throw error;
      return undefined;
    });
    return refusal === undefined ? next() : respond(exchange, refusal);
  };
}

function isExempt({ method, target }: Exchange): boolean {
  const { isRead, replay } = kindOf(method, target);
  return isRead ? /^\/v1\/agent\/version(\?|$)/.test(target) : replay === 'always';
}
