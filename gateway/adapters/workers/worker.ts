/** `proconsul/worker`: the gateway as a Cloudflare Worker, configured by its variables. */

import type { ExecutionContext } from 'hono';
import type { Gateway } from '../../api.ts';
import { isRecord } from '../../http/message.ts';
import { SettingsError, type Variables } from '../../settings.ts';
import { embedGateway } from '../embedded.ts';
import { webRuntime } from '../web.ts';

/** Bindings are the same for all requests of an isolate, so the first request creates the gateway. */
let gateway: Gateway | undefined;

export default {
  fetch(request: Request, bindings: object, context?: ExecutionContext): Response | Promise<Response> {
    try {
      gateway ??= start(variablesOf(bindings));
    } catch (error) {
      if (!(error instanceof SettingsError)) throw error;
      return new Response(`The gateway is not configured. ${error.message}`, { status: 500 });
    }
    return gateway.app.fetch(request, bindings, context);
  },
};

function start(variables: Variables): Gateway {
  // The Worker has no use for it, so not even an invalid value stops the start.
  return embedGateway(webRuntime({ ...variables, REDIS_URL: undefined }), variables, 'worker');
}

/** Wrangler passes numbers, booleans, arrays and tables as JSON values. */
function variablesOf(bindings: object): Variables {
  const textOf = (value: unknown) => (isRecord(value) ? JSON.stringify(value) : String(value ?? ''));
  const settings = Object.entries(bindings).filter(([name]) => /^(GATEWAY_|OTEL_|REDIS_URL$)/.test(name));
  return Object.fromEntries(settings.map(([name, value]) => [name, textOf(value)]));
}
