/** A server's global rate limits (`limits.request_limits`). */

import type { Env } from '../../shared/env.ts';
import { ConsulError } from '../../shared/errors.ts';
import type { Logger } from '../../shared/log.ts';
import type { Config } from '../config/config.ts';
import { defineMetric } from '../lib/metric-definitions.ts';
import type { Metrics } from '../lib/metrics.ts';
import { ENDPOINTS } from '../rpc/call-level.ts';
import { catalogRegister } from '../rpc/endpoints.ts';
import { RateLimiter } from '../rpc/rate-limiter.ts';

/** The burst size, in seconds at the configured rate. */
const BURST_S = 10;
/** Exempt, so that operators can repair an overloaded cluster. */
const EXEMPT = /^(?:Status\.|Operator\.)/;

export interface RequestLimitsOptions extends Pick<Config, 'requestLimits'> {
  readonly env: Env;
  readonly log: Logger;
  readonly metrics: Metrics;
  readonly isLeader: () => boolean;
}

const EXCEEDED = defineMetric(
  'counter',
  'rpc.rate_limit.exceeded',
  'calls',
  'RPCs that exceeded `limits.request_limits`, whether rejected or not.',
);

/**
 * @param syncArgs the arguments, if an agent sends the call to sync its own state
 * @throws ConsulError if an enforced limit is exceeded
 */
export type CountCall = (kind: 'read' | 'write', name: string, syncArgs?: unknown) => void;

export function createRequestLimits(options: RequestLimitsOptions): CountCall {
  const { mode, readRate, writeRate } = options.requestLimits;
  const exceeded = options.metrics.counter(EXCEEDED);
  if (mode === 'disabled') return () => undefined;
  const limiter = (perSecond: number) =>
    // Here a rate of 0 allows no calls, whereas the limiter would treat it as unlimited.
    new RateLimiter(
      { perSecond: perSecond === 0 ? Number.MIN_VALUE : perSecond, burst: Math.max(0, BURST_S * perSecond) },
      options.env.clock,
    );
  const limiters = { read: limiter(readRate), write: limiter(writeRate) };
  const log = options.log.named('rpc-rate-limit');
  return (kind, name, syncArgs) => {
    if (isExempt(name, syncArgs) || limiters[kind].allows()) return;
    exceeded.add();
    const isEnforced = mode === 'enforcing';
    log.debug('RPC exceeded allowed rate limit', {
      rpc: name,
      limit_type: `global/${kind}`,
      limit_enforced: isEnforced,
    });
    if (isEnforced) throw kind === 'write' && options.isLeader() ? leaderIsBusy() : serverIsBusy();
  };
}

function isExempt(name: string, syncArgs: unknown): boolean {
  // An agent sends the result of a check, also that of a heartbeat, as a registration without a service.
  if (name === catalogRegister.name) return syncArgs !== undefined && !Object(syncArgs).Service;
  return ENDPOINTS.get(name)?.isEssential === true || EXEMPT.test(name);
}

const serverIsBusy = () =>
  new ConsulError('rate-limited', 429, 'rate limit exceeded, try again later or against a different server');

const leaderIsBusy = () =>
  new ConsulError(
    'rate-limited',
    503,
    'rate limit exceeded for operation that can only be performed by the leader, try again later',
  );
