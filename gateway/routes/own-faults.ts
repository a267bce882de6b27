/** Finds the faults that only this gateway can see, for its member report. */

import { repeat, type Timer } from '../../shared/env.ts';
import {
  CERTIFICATE_WARNING_MS,
  type ConditionKind,
  DESCRIPTOR_WARNING_SHARE,
} from '../../shared/members/conditions.ts';
import type { GatewayCondition, ReportedCondition } from '../../shared/model/member-report.ts';
import { recentLosses } from '../../shared/telemetry/recent-losses.ts';
import { readToken } from '../cache/token-validator.ts';
import { tokenOf } from '../http/caller.ts';
import { exchangeOf, respond } from '../http/context.ts';
import { credentials, isUnknownToken, jsonOf } from '../http/message.ts';
import type { Route } from '../http/route.ts';
import { reportRequest } from '../telemetry/member-reports.ts';
import type { Upstream } from '../upstream/attempt.ts';
import { type Dispatch, internalRead } from '../upstream/request.ts';

const INTERVAL_MS = 10_000;
/** Outlasts the restart of an agent, and the creation of a new cluster's tokens. */
const MIN_FAILURES = 3;
const PROBE_LIMITS = { retryForMs: 1000, limitMs: 3000 };

export interface OwnFaults extends Timer {
  readonly current: () => ReportedCondition[];
}

export function watchOwnFaults(
  live: Dispatch,
  { clock, counters, pool, settings }: Upstream,
  certificateLeftMs = (): number => Number.POSITIVE_INFINITY,
  descriptors?: () => { readonly open: number; readonly limit: number } | undefined,
): OwnFaults {
  const failures = new Map<ConditionKind, number>();
  const note = (kind: ConditionKind, isFailing: boolean): void => {
    failures.set(kind, isFailing ? (failures.get(kind) ?? 0) + 1 : 0);
  };
  const hasLostLines = recentLosses(() => counters.lostLines.get('dropped'), clock);
  const probes = repeat(clock, INTERVAL_MS, async () => {
    note('dns-token-rejected', settings.dnsListen !== 'none' && (await isRejected(live, settings.dnsToken)));
    note(
      'certificate-refused',
      pool.unreachable().some((node) => node.refusesCertificate && !node.hasResponded),
    );
    const responded = pool
      .unreachable()
      .flatMap((node) => (node.refusesCertificate && !node.hasResponded ? [] : node.hasResponded));
    note('agent-unreachable', responded.includes(true));
    // Such an agent may be closed to gateways on purpose.
    note('agent-never-reached', responded.includes(false));
  });
  const current = (): ReportedCondition[] => {
    const kinds = [...failures].flatMap(([kind, count]) => (count >= MIN_FAILURES ? kind : []));
    const leftMs = certificateLeftMs();
    if (leftMs < CERTIFICATE_WARNING_MS) kinds.push(leftMs > 0 ? 'certificate-ends' : 'certificate-ended');
    const use = descriptors?.();
    if (use !== undefined && use.open >= DESCRIPTOR_WARNING_SHARE * use.limit) kinds.push('descriptors-low');
    if (hasLostLines()) kinds.push('log-lines-lost');
    return kinds.map((kind) => ({ kind }));
  };
  return { ...probes, current };
}

/** A gateway whose token the leader refuses cannot report that, so it adds the fault to the leader's list itself. */
export function withOwnTokenWarning(
  { live, name, poller, settings }: Upstream & { readonly live: Dispatch },
  proxy: Route,
): Route {
  return async (c) => {
    if (poller.backend().kind === 'consul') return proxy(c);
    const exchange = exchangeOf(c);
    const { gone, headers, target } = exchange;
    const response = await live({
      ...internalRead(target, credentials(tokenOf(target, headers))),
      cancel: gone,
    });
    const listed = response.status === 200 && jsonOf(response);
    if (!Array.isArray(listed)) return respond(exchange, response);
    // An empty report changes nothing. `doctor` reports unreachable servers by itself.
    const probe = await live({ ...reportRequest({ name }, settings.token), ...PROBE_LIMITS }).catch(
      () => undefined,
    );
    if (probe?.status !== 403) return respond(exchange, response);
    const own: GatewayCondition = {
      Kind: isUnknownToken(probe) ? 'token-rejected' : 'token-denied',
      Gateway: name,
    };
    const body = new TextEncoder().encode(JSON.stringify([...listed, own]));
    return respond(exchange, { status: 200, headers: ['Content-Type', 'application/json'], body });
  };
}

async function isRejected(live: Dispatch, token: string): Promise<boolean> {
  if (token === '') return false;
  // `doctor` reports unreachable servers by itself.
  const response = await readToken(live, token).catch(() => undefined);
  return response !== undefined && isUnknownToken(response);
}
