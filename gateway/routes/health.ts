/** `/health`, `/ready` and `/metrics`. */

import type { Handler } from 'hono';
import { BINDING_ERROR } from '../../shared/http/binding-errors.ts';
import { UPGRADE_SERVERS, VIRTUAL_AGENT_LEVEL } from '../../shared/http/virtual-agent.ts';
import {
  CERTIFICATE_ERROR_HEADER,
  DISCOVERY_HEADER,
  TIME_HEADER,
} from '../../shared/model/gateway-status.ts';
import type { MetricFamily } from '../../shared/telemetry/telemetry-export.ts';
import type { TokenValidator } from '../cache/token-validator.ts';
import { tokenOf } from '../http/caller.ts';
import { exchangeOf, respond } from '../http/context.ts';
import { textResponse } from '../http/message.ts';
import type { Route } from '../http/route.ts';
import { hashed } from '../http/secrets.ts';
import { renderMetrics } from '../telemetry/metrics.ts';
import type { Upstream } from '../upstream/attempt.ts';
import type { PoolNode } from '../upstream/node-pool.ts';
import { TOKEN_REJECTED } from '../upstream/pool-poller.ts';
import { VIRTUAL_AGENT_AUDIENCE } from './virtual-agent/to-leader.ts';

/** Adds the metrics of the other processes behind the same port. @returns undefined if they are unknown */
export type TotalMetrics = (own: readonly MetricFamily[]) => Promise<readonly MetricFamily[] | undefined>;

interface Dependencies extends Upstream {
  readonly tokens: TokenValidator;
  readonly totalMetrics?: TotalMetrics | undefined;
  readonly certificateLeftMs?: (() => number) | undefined;
  metrics(): readonly MetricFamily[];
  isDraining(): boolean;
}

const DENIED = textResponse(403, "Permission denied: token lacks permission 'operator:read'");
const UNDECIDED = textResponse(
  503,
  "No server is available to authorize this token. The gateway's own token (GATEWAY_TOKEN) needs none.",
);
/** Prometheus would take a partial sum for a restart. */
const NO_TOTAL = textResponse(
  503,
  "The gateway's primary process did not respond with the metrics of all processes.",
);

export const health: Handler = (c) => c.text('ok\n');

export function ready(services: Dependencies): Handler {
  const { poller, pool, clock, isDraining } = services;
  return async (c) => {
    if (!services.settings.discovery) c.header(DISCOVERY_HEADER, 'false');
    if (isDraining()) return c.text('draining\n', 503);
    await poller.refreshIfStale();
    const isReady = poller.hasLeader() && pool.usable(clock.monotonicMs()).length > 0;
    c.header(TIME_HEADER, String(Math.floor(clock.nowMs())));
    if (isReady) return isOutdated(services) ? c.text(`${UPGRADE_SERVERS}\n`, 503) : c.text('ready\n');
    c.header(CERTIFICATE_ERROR_HEADER, certificateError(services));
    const reason = poller.isTokenRejected()
      ? TOKEN_REJECTED
      : (poller.connectionLimitError() ?? bindingError(services));
    return c.text(`${reason ?? 'no leader is known'}\n`, 503);
  };
}

/** Whether the cluster is too old for the virtual agent. Client agents matter only if the gateway may use no other. */
function isOutdated({ poller, pool }: Dependencies): boolean {
  if (poller.backend().kind === 'consul') return false;
  const isOldServer = ({ isAlive, level, role }: PoolNode) =>
    isAlive && role === 'server' && level > 0 && level < VIRTUAL_AGENT_LEVEL;
  const isBelow =
    (poller.clusterLevel() ?? VIRTUAL_AGENT_LEVEL) < VIRTUAL_AGENT_LEVEL || pool.some(isOldServer);
  return isBelow || !pool.some((node) => pool.isIn(VIRTUAL_AGENT_AUDIENCE, node));
}

/** Why the agents' latest polls failed. Empty if an agent responds. */
function pollErrors({ pool }: Dependencies): readonly string[] {
  // Not every client agent is polled.
  const polled = pool.nodes().filter(({ pollError, role }) => pollError !== '' || role === 'server');
  const errors = polled.map(({ pollError }) => pollError);
  return errors.includes('') ? [] : errors;
}

function bindingError(services: Dependencies): string | undefined {
  return pollErrors(services).find((error) => error.startsWith(BINDING_ERROR));
}

/** Undefined if an agent responds, or if no certificate's dates explain why none does. */
function certificateError(services: Dependencies): string | undefined {
  const [errors, { certificateLeftMs }] = [pollErrors(services), services];
  if (errors.length === 0) return undefined;
  // An agent that rejects the gateway's certificate may just close the connection.
  if ((certificateLeftMs?.() ?? 1) <= 0) return 'certificate has expired';
  return /certificate (?:has expired|is not yet valid)/.exec(errors.join())?.[0];
}

/** Requires the gateway's own token, `operator:read`, or `agent:read` on the name `gateway`. */
export function metrics(services: Dependencies): Route {
  const { token } = services.settings;
  return async (c) => {
    const exchange = exchangeOf(c);
    // Comparing hashes avoids a timing side channel.
    const isOwn = token !== '' && hashed(tokenOf(exchange.target, exchange.headers)) === hashed(token);
    const mayRead = isOwn || (await services.tokens.isOperator(exchange));
    if (!mayRead) return respond(exchange, mayRead === undefined ? UNDECIDED : DENIED);
    // Until an agent has responded, only the gateway's token shows that the cluster has ACLs.
    if (!isOwn && token !== '' && services.tokens.aclsEnabled() === undefined)
      return respond(exchange, UNDECIDED);
    const own = services.metrics();
    const total = services.totalMetrics ? await services.totalMetrics(own) : own;
    if (total === undefined) return respond(exchange, NO_TOTAL);
    return c.body(renderMetrics(total), 200, { 'Content-Type': 'text/plain; version=0.0.4; charset=utf-8' });
  };
}
