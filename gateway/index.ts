/** `proconsul/gateway`. On Node the package resolves to adapters/node/index.ts, which has the same interface. */

import { embedGateway, variablesOf } from './adapters/embedded.ts';
import { webRuntime } from './adapters/web.ts';
import type { Gateway, GatewayOptions } from './api.ts';

export type { Gateway, GatewayOptions };

/**
 * Creates a gateway to serve or to mount in a Hono app. On Workers it may be called in the global scope.
 *
 * @throws Error naming an option or setting that is unknown, invalid or unavailable on this runtime
 * @example
 * const gateway = createGateway({ nodes: ['http://127.0.0.1:8500'] });
 * const app = new Hono().route('/registry', gateway.app);
 */
export function createGateway(options: GatewayOptions): Gateway {
  const variables = variablesOf(options, ['all']);
  return embedGateway(webRuntime(variables, options.fetch), variables);
}
