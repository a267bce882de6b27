/** Validates the caller's ACL token where the response would not otherwise reflect its revocation. */

import type { Context, MiddlewareHandler, Next } from 'hono';
import { ConsulError } from '../../shared/errors.ts';
import { exchangeOf, respond } from '../http/context.ts';
import type { Services } from '../services.ts';
import { kindOf } from '../upstream/request.ts';

/** For routes that respond from memory. Fails if no agent can validate the token. */
export function requireToken({ tokens }: Services): MiddlewareHandler {
  return async (c, next) => {
    const exchange = exchangeOf(c);
    const refusal = await tokens.refusal(exchange);
    return refusal === undefined ? next() : respond(exchange, refusal);
  };
}

/**
 * For `/v1/agent/*` in any spelling, because client agents cache tokens. Heartbeats are exempt: they are frequent and
 * disclose nothing. If validation is unavailable, the agent decides.
 */
export function validateAgentToken({ tokens }: Services): MiddlewareHandler {
  const validate = async (c: Context, next: Next) => {
    const exchange = exchangeOf(c);
    const refusal = await tokens.refusal(exchange).catch((error: unknown) => {
      if (!(error instanceof ConsulError)) throw error;
      return undefined;
    });
    return refusal === undefined ? next() : respond(exchange, refusal);
  };
  return (c, next) => {
    const { method, target } = exchangeOf(c);
    if (tokens.aclsEnabled() === false || !/^\/v1\/agent\/|%/.test(target)) return next();
    const { isAgentCall, isRead, replay } = kindOf(method, target);
    const isPublic = /^\/v1\/agent\/version(\?|$)/.test(target);
    return isAgentCall && !isPublic && (isRead || replay !== 'always') ? validate(c, next) : next();
  };
}
