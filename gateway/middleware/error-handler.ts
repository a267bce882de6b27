/** Turns a thrown error into a response. */

import type { Context } from 'hono';
import { ConsulError, messageOf } from '../../shared/errors.ts';
import { maskedPath } from '../../shared/http/secret-paths.ts';
import type { Logger } from '../../shared/log.ts';
import { exchangeOf, respond } from '../http/context.ts';
import type { Exchange } from '../http/exchange.ts';
import { textResponse } from '../http/message.ts';

const FAILED = textResponse(500, 'Internal gateway error. See the gateway log for details.');

export function errorHandler(logger: Logger): (error: unknown, c: Context) => Response {
  const toResponse = errorResponder(logger);
  return (error, c) => toResponse(error, exchangeOf(c));
}

export function errorResponder(logger: Logger): (error: unknown, exchange: Exchange) => Response {
  return (error, exchange) => {
    // An HTTPException from the application's middleware, such as `basicAuth`.
    if (error instanceof Error && 'getResponse' in error && typeof error.getResponse === 'function')
      return error.getResponse();
    if (error instanceof ConsulError) return respond(exchange, textResponse(error.status, error.message));
    const [path = ''] = exchange.target.split('?', 1);
    logger.error('request failed', { error: messageOf(error), path: maskedPath(path) });
    return respond(exchange, FAILED);
  };
}
