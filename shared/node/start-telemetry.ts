/** Starts the OpenTelemetry exporters that the environment enables. A broken setting never stops the process. */

import { messageOf } from '../errors.ts';
import type { Logger } from '../log.ts';
import { otlpEndpoint, type Signal } from '../telemetry/otlp-endpoint.ts';
import {
  type MetricFamily,
  protocolOf,
  registerMetricsExport,
  registerTraceExport,
} from '../telemetry/telemetry-export.ts';
import { trustSystem } from './system-trust.ts';

type Flush = () => Promise<void>;

/**
 * @param collect omitted if the process exports no metrics
 * @returns a function that flushes and stops the exporters, and never rejects
 */
export async function startTelemetry(
  serviceName: string,
  instance: string,
  log: Logger,
  collect?: () => readonly MetricFamily[],
): Promise<Flush> {
  const onFailure = (reason: string) => log.warn('metrics could not be sent to the collector', { reason });
  const flushes = await Promise.all([
    startSignal('TRACES', log, () => registerTraceExport(serviceName, instance)),
    collect &&
      startSignal('METRICS', log, () => registerMetricsExport(serviceName, instance, collect, onFailure)),
  ]);
  return async () => void (await Promise.all(flushes.map((flush) => flush?.())));
}

async function startSignal(
  signal: Signal,
  log: Logger,
  register: () => Promise<Flush>,
): Promise<Flush | undefined> {
  const endpoint = otlpEndpoint(process.env, signal);
  if (endpoint === '') return undefined;
  const protocol = protocolOf(signal);
  if (protocol !== 'http/json' && protocol !== 'http/protobuf')
    log.warn("unsupported OTLP protocol; sending http/json, which needs the collector's HTTP port", {
      signal,
      protocol,
    });
  try {
    const scheme = URL.parse(endpoint)?.protocol;
    // The SDK would fall back to localhost silently.
    if (scheme !== 'http:' && scheme !== 'https:')
      throw new Error('the OTLP endpoint must be an http:// or https:// URL');
    if (scheme === 'https:') trustSystem();
    return await register();
  } catch (error) {
    log.error('OpenTelemetry export is disabled', { signal, error: messageOf(error) });
    return undefined;
  }
}
