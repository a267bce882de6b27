/** `proconsul/worker`: the gateway as a Cloudflare Worker, configured by its variables. */

import type { ExecutionContext } from 'hono';
import type { Gateway, GatewayOptions } from '../../api.ts';
import { isRecord } from '../../http/message.ts';
import { parseSettings, SettingsError, type Variables } from '../../settings.ts';
import { embedGateway } from '../embedded.ts';
import { webRuntime } from '../web.ts';

/** Bindings are the same for all requests of an isolate, so the first request creates the gateway. */
let gateway: Gateway | undefined;

export default {
  fetch(request: Request, bindings: object, context?: ExecutionContext): Response | Promise<Response> {
    try {
      gateway ??= start(bindings);
    } catch (error) {
      if (!(error instanceof SettingsError)) throw error;
      return new Response(`The gateway is not configured. ${error.message}`, { status: 500 });
    }
    return gateway.app.fetch(request, bindings, context);
  },
};

function start(bindings: object): Gateway {
  const variables = variablesOf(bindings);
  // The Worker has no use for Redis, so not even an invalid URL stops the start.
  const used = { ...variables, REDIS_URL: undefined };
  const { vpcBinding } = parseSettings(used);
  const fetch = vpcBinding === '' ? undefined : fetchOf(bindings, vpcBinding);
  return embedGateway(webRuntime(used, fetch), variables, 'worker');
}

/** @throws SettingsError, because the global `fetch` would send tokens to whatever has those addresses elsewhere */
function fetchOf(bindings: object, name: string): NonNullable<GatewayOptions['fetch']> {
  const binding: unknown = Reflect.get(bindings, name);
  if (!hasFetch(binding))
    throw new SettingsError(
      `GATEWAY_VPC_BINDING names ${JSON.stringify(name)}, but the Worker has no such network binding. Add it to [[vpc_networks]] in wrangler.toml.`,
    );
  return (url, init) => binding.fetch(url, init);
}

function hasFetch(value: unknown): value is { fetch: NonNullable<GatewayOptions['fetch']> } {
  return typeof Object(value).fetch === 'function';
}

/** Wrangler passes numbers, booleans, arrays and tables as JSON values. */
function variablesOf(bindings: object): Variables {
  const textOf = (value: unknown) => (isRecord(value) ? JSON.stringify(value) : String(value ?? ''));
  const settings = Object.entries(bindings).filter(
    ([name, value]) => /^(GATEWAY_|OTEL_|REDIS_URL$)/.test(name) && !hasFetch(value),
  );
  return Object.fromEntries(settings.map(([name, value]) => [name, textOf(value)]));
}
