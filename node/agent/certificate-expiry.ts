/** Warns about expiring certificates and exports the remaining time as a gauge. */

import type { Clock, Timer } from '../../shared/env.ts';
import type { Logger } from '../../shared/log.ts';
import { defineMetric, type Metrics } from '../lib/metrics.ts';
import type { AgentTls } from '../tls/agent-tls.ts';

const DAY_MS = 86_400_000;
const WARN_DAYS = 30;
const EXPIRY = defineMetric(
  'gauge',
  'agent.tls.cert.expiry',
  's',
  'Time until the earliest expiry among the certificates that this agent uses.',
);

/** Checks immediately and then daily. @returns a stop function */
export function watchExpiry(tls: AgentTls, metrics: Metrics, clock: Clock, log: Logger): () => void {
  const left = () =>
    tls.certificates().map(({ certificate, setting }) => ({
      setting,
      name: certificate.subject.replaceAll('\n', ' '),
      expires: certificate.validToDate.toISOString(),
      leftMs: certificate.validToDate.getTime() - clock.nowMs(),
    }));
  if (left().length > 0) {
    const gauge = metrics.gauge(EXPIRY);
    metrics.onCollect(() => gauge.set(Math.min(...left().map(({ leftMs }) => leftMs)) / 1000));
  }
  let timer: Timer;
  const check = () => {
    for (const { leftMs, ...which } of left()) {
      if (leftMs <= 0) log.error('a certificate has expired: peers will reject it', which);
      else if (leftMs < WARN_DAYS * DAY_MS)
        log.warn('a certificate expires soon', { ...which, days: Math.floor(leftMs / DAY_MS) });
    }
    timer = clock.setTimer(DAY_MS, check);
  };
  check();
  return () => timer.cancel();
}
