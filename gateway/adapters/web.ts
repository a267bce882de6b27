/** The runtime that reaches the agents with `fetch`: on Workers, Bun and Deno, and wherever the application provides one. */

import { getRuntimeKey } from 'hono/adapter';
import { parseIp } from '../../shared/formats/ip.ts';
import type { GatewayOptions } from '../api.ts';
import type { Runtime } from '../services.ts';
import { parseSettings, type Variables } from '../settings.ts';
import { agentsOnly } from '../upstream/agents-only.ts';
import { createFetchTransport } from '../upstream/fetch-transport.ts';
import { embeddedRuntime } from './embedded.ts';

/** These runtimes cut a silent upstream request, Workers after about 100 s. */
const DEFAULTS: Variables = { GATEWAY_MAX_UPSTREAM_WAIT: '25s' };
/** An isolate has 128 MB. */
const WORKERS_UPLOAD_BUDGET_BYTES = 32 * 1024 * 1024;
/** The subrequests of one invocation that may wait for response headers. */
const WORKERS_CONCURRENCY = 6;
const BUN_CONCURRENCY = 256;

/**
 * @param fetch replaces the global one for requests to agents
 * @throws SettingsError
 */
export function webRuntime(variables: Variables, fetch?: GatewayOptions['fetch']): Runtime {
  const isLongRunning = ['bun', 'deno', 'node'].includes(getRuntimeKey());
  const settings = parseSettings(variables, [], isLongRunning ? DEFAULTS : workersDefaults(variables));
  const runtime = embeddedRuntime(settings);
  const transport = createFetchTransport({
    ...settings,
    fetch,
    clock: runtime.env.clock,
    maxConcurrency: isLongRunning ? bunConcurrency() : WORKERS_CONCURRENCY,
  });
  return {
    ...runtime,
    isLongRunning,
    transport: fetch === undefined ? transport : agentsOnly(transport, settings.nodes),
  };
}

/** The `fetch` calls that a Bun process may have open. Undefined on other runtimes. */
function bunConcurrency(): number | undefined {
  if (getRuntimeKey() !== 'bun') return undefined;
  const { Bun } = globalThis as { Bun?: { env: Variables } };
  const configured = Number(Bun?.env.BUN_CONFIG_MAX_HTTP_REQUESTS);
  // Bun keeps its default if the value is invalid.
  return Number.isInteger(configured) && configured > 0 && configured <= 65_535
    ? configured
    : BUN_CONCURRENCY;
}

/** Agents advertise IP addresses. A Worker that is given host names either cannot fetch those, or lacks certificates for them. */
function workersDefaults(variables: Variables): Variables {
  const isIp = (url: string) => parseIp(new URL(url).hostname.replace(/^\[|\]$/g, '')) !== undefined;
  return {
    ...DEFAULTS,
    GATEWAY_DISCOVERY: String(parseSettings(variables).nodes.every(isIp)),
    GATEWAY_UPLOAD_BUDGET: String(WORKERS_UPLOAD_BUDGET_BYTES),
  };
}
