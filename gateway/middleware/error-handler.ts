/** Turns a thrown error into a response. */

import type { Context } from 'hono';
import { ConsulError, messageOf } from '../../shared/errors.ts';
import type { Logger } from '../../shared/log.ts';
import { exchangeOf, respond } from '../http/context.ts';
import { textResponse } from '../http/message.ts';
import { maskedPath } from '../http/secrets.ts';

const FAILED = textResponse(500, 'Internal gateway error. See the gateway log for details.');

export function errorHandler(logger: Logger): (error: unknown, c: Context) => Response {
  return (error, c) => {
    // An HTTPException from the application's middleware, such as `basicAuth`.
    if (error instanceof Error && 'getResponse' in error && typeof error.getResponse === 'function')
      return error.getResponse();
    const exchange = exchangeOf(c);
    if (error instanceof ConsulError) return respond(exchange, textResponse(error.status, error.message));
    const [path = ''] = exchange.target.split('?', 1);
    logger.error('request failed', { error: messageOf(error), path: maskedPath(path) });
    return respond(exchange, FAILED);
  };
}
