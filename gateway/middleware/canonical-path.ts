/**
 * Agents decode `%2F` before routing and Hono does not, so `/v1/acl%2Ftokens` would skip an application's middleware
 * for `/v1/acl/*`. Such requests are redirected to the plain spelling.
 */

import type { MiddlewareHandler } from 'hono';
import { exchangeOf } from '../http/context.ts';

/** The first two segments only: later ones may be keys or IDs, which keep their escapes. */
const ESCAPED_SEPARATOR = /^(\/(?:v|%76)(?:1|%31)(?:\/[^/?]*?)?)%2f/i;

export function canonicalPath(): MiddlewareHandler {
  return async (c, next) => {
    const { prefix, target } = exchangeOf(c);
    const canonical = target.replace(ESCAPED_SEPARATOR, '$1/');
    return canonical === target ? next() : c.redirect(prefix + canonical, 308);
  };
}
