/** Warns about expiring certificates and exports the remaining time as a gauge. */

import type { Clock } from '../../shared/env.ts';
import type { Logger } from '../../shared/log.ts';
import {
  type CertificateSource,
  untilExpiryMs,
  watchCertificates,
} from '../../shared/node/certificate-expiry.ts';
import { defineMetric } from '../lib/metric-definitions.ts';
import type { Metrics } from '../lib/metrics.ts';

const EXPIRY = defineMetric(
  'gauge',
  'agent.tls.cert.expiry',
  's',
  'Time until the earliest expiry among the certificates that this agent uses.',
);

/** @returns a stop function */
export function watchExpiry(
  files: CertificateSource,
  metrics: Metrics,
  clock: Clock,
  log: Logger,
): () => void {
  if (files.inUse().length > 0) {
    const gauge = metrics.gauge(EXPIRY);
    metrics.onCollect(() => gauge.set(untilExpiryMs(files.inUse(), clock.nowMs()) / 1000));
  }
  return watchCertificates(files, clock, log).cancel;
}
