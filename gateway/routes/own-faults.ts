/** Tells `doctor` about the faults that only this gateway can see: its rejected tokens, and agents that it has lost. */

import { repeat, type Timer } from '../../shared/env.ts';
import type { GatewayWarning } from '../../shared/model/gateway-warnings.ts';
import { readToken } from '../cache/token-validator.ts';
import { tokenOf } from '../http/caller.ts';
import { exchangeOf, respond } from '../http/context.ts';
import { credentials, jsonOf, textOf } from '../http/message.ts';
import type { Route } from '../http/route.ts';
import type { Upstream } from '../upstream/attempt.ts';
import { type Dispatch, internalRead } from '../upstream/request.ts';
import type { ReportWarning } from './warning-reports.ts';

const INTERVAL_MS = 10_000;
/** Outlasts the restart of an agent, and the creation of a new cluster's tokens. */
const MIN_FAILURES = 3;

/** Reports lasting faults to the leader. */
export function watchOwnFaults(
  live: Dispatch,
  { clock, pool, settings }: Upstream,
  report: ReportWarning,
): Timer {
  const failures = { token: 0, link: 0 };
  return repeat(clock, INTERVAL_MS, async () => {
    const hasBadToken = settings.dnsListen !== 'none' && (await isRejected(live, settings.dnsToken));
    // An agent that never responded may be closed to gateways on purpose.
    const hasLostAgent = pool.unreachable().some(({ hasResponded }) => hasResponded);
    failures.token = hasBadToken ? failures.token + 1 : 0;
    failures.link = hasLostAgent ? failures.link + 1 : 0;
    if (failures.token >= MIN_FAILURES) await report('dns-token-rejected');
    if (failures.link >= MIN_FAILURES) await report('agent-unreachable');
  });
}

/** Without a valid token the gateway cannot report to the leader, so it adds that fault to the leader's list itself. */
export function withOwnTokenWarning(
  { live, name, settings }: Upstream & { readonly live: Dispatch },
  proxy: Route,
): Route {
  return async (c) => {
    if (!(await isRejected(live, settings.token))) return proxy(c);
    const exchange = exchangeOf(c);
    const { headers, target } = exchange;
    const response = await live(internalRead(target, credentials(tokenOf(target, headers))));
    const listed = response.status === 200 && jsonOf(response);
    if (!Array.isArray(listed)) return respond(exchange, response);
    const own: GatewayWarning = { Kind: 'token-rejected', Gateway: name };
    const body = new TextEncoder().encode(JSON.stringify([...listed, own]));
    return respond(exchange, { status: 200, headers: ['Content-Type', 'application/json'], body });
  };
}

async function isRejected(live: Dispatch, token: string): Promise<boolean> {
  if (token === '') return false;
  // `doctor` reports unreachable servers by itself.
  const response = await readToken(live, token).catch(() => undefined);
  return response?.status === 403 && textOf(response).includes('ACL not found');
}
