/** Validates the caller's ACL token where the response would not otherwise reflect its revocation. */

import { ConsulError } from '../../shared/errors.ts';
import type { TokenValidator } from '../cache/token-validator.ts';
import { exchangeOf, respond, routedPathOf } from '../http/context.ts';
import type { Exchange } from '../http/exchange.ts';
import type { Wrapper } from '../http/route.ts';

/** For routes that respond from memory. Fails if no agent can validate the token. */
export function requireToken(tokens: TokenValidator): Wrapper {
  return (next) => async (c) => {
    const exchange = exchangeOf(c);
    const refusal = await tokens.refusal(exchange, true);
    return refusal === undefined ? next(c) : respond(exchange, refusal);
  };
}

/**
 * Applies to `/v1/agent/*`, because client agents cache tokens. Heartbeats are exempt: they are frequent and
 * disclose nothing. If validation is unavailable, the agent decides.
 */
export function validateAgentToken(tokens: TokenValidator): Wrapper {
  return (next) => (c) => {
    const exchange = exchangeOf(c);
    const isAgentPath = routedPathOf(exchange.target).startsWith('/v1/agent/');
    if (!isAgentPath || tokens.aclsEnabled() === false || isExempt(exchange)) return next(c);
    return tokens.refusal(exchange).then(
      (refusal) => (refusal === undefined ? next(c) : respond(exchange, refusal)),
      (error: unknown) => {
        if (!(error instanceof ConsulError)) throw error;
        return next(c);
      },
    );
  };
}

/**
 * Exempts the version, which needs no permission, and the PUT and POST operations that are declared `idempotent`
 * (`replay === 'always'`): heartbeats, rechecks and `connect/authorize`.
 */
function isExempt({ kind, target }: Exchange): boolean {
  const { isRead, replay } = kind;
  return isRead ? /^\/v1\/agent\/version(\?|$)/.test(target) : replay === 'always';
}
