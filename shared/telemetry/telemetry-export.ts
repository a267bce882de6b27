/** Sends spans and metrics to an OpenTelemetry collector. Loads the SDK on demand. */

import { realEnv, sleep } from '../env.ts';
import type { Signal } from './otlp-endpoint.ts';

/** The maximum time for which an unresponsive collector can delay shutdown. */
const FLUSH_LIMIT_MS = 3000;
/** How long finished spans are collected, by default, before they are sent: the specification's value. */
const DEFAULT_DELAY_MS = 5000;
/** How often metrics are sent by default: the specification's value. */
const DEFAULT_INTERVAL_MS = 60_000;
const SHORTEST_INTERVAL_MS = 100;

type Sdk = typeof import('@opentelemetry/sdk-trace');

/**
 * Registers the process-wide tracer. Endpoint and headers come from the standard `OTEL_EXPORTER_OTLP_*` variables, which
 * the exporter reads; `OTEL_BSP_*`, `OTEL_TRACES_SAMPLER` and `OTEL_TRACES_SAMPLER_ARG` are read here.
 *
 * @param serviceName `proconsul` or `proconsul-gateway`
 * @param instance    node name or listen address
 * @returns a function that sends what is pending and shuts the exporter down, within 3 s, and never rejects
 */
export async function registerTraceExport(
  serviceName: string,
  instance: string,
): Promise<() => Promise<void>> {
  // Bundlers hoist static imports of packages to the top of the bundle, where they would cost every start.
  const [{ context, propagation, trace }, hooks, core, exporter, resource, sdk] = await Promise.all([
    import('@opentelemetry/api'),
    import('@opentelemetry/context-async-hooks'),
    import('@opentelemetry/core'),
    protocolOf('TRACES') === 'http/protobuf'
      ? import('@opentelemetry/exporter-trace-otlp-proto')
      : import('@opentelemetry/exporter-trace-otlp-http'),
    resourceOf(serviceName, instance),
    import('@opentelemetry/sdk-trace'),
  ]);
  const batching = {
    exporter: new exporter.OTLPTraceExporter(),
    scheduledDelayMillis: numberOr(process.env.OTEL_BSP_SCHEDULE_DELAY, DEFAULT_DELAY_MS),
    exportTimeoutMillis: numberOr(process.env.OTEL_BSP_EXPORT_TIMEOUT, 0) || 30_000,
    maxQueueSize: numberOr(process.env.OTEL_BSP_MAX_QUEUE_SIZE, 0) || 2048,
    maxExportBatchSize: numberOr(process.env.OTEL_BSP_MAX_EXPORT_BATCH_SIZE, 0) || 512,
  };
  const provider = new sdk.TracerProvider({
    resource,
    sampler: samplerOf(sdk, process.env.OTEL_TRACES_SAMPLER, process.env.OTEL_TRACES_SAMPLER_ARG),
    spanProcessors: [new sdk.BatchSpanProcessor(batching)],
  });
  context.setGlobalContextManager(new hooks.AsyncLocalStorageContextManager().enable());
  propagation.setGlobalPropagator(new core.W3CTraceContextPropagator());
  trace.setGlobalTracerProvider(provider);
  return () => flushed(provider);
}

/** A metric with at most one label. A `sum` is monotonic. */
export interface MetricFamily {
  readonly name: string;
  /** The unit as a word. */
  readonly unit: string;
  readonly help: string;
  readonly kind: 'sum' | 'gauge';
  /** The label name, or '' for a single unlabelled value. */
  readonly label: string;
  readonly values: readonly (readonly [label: string, value: number])[];
  /** All gateway processes observe the same value, so it must not be summed across them. */
  readonly isCommon?: boolean;
}

/**
 * Exports cumulative metrics every `OTEL_METRIC_EXPORT_INTERVAL`. Endpoint and headers come from
 * `OTEL_EXPORTER_OTLP_*`.
 *
 * @param collect must return the same families on every call
 * @param onFailure called once per run of consecutive failures
 * @returns a shutdown function, like `registerTraceExport`
 */
export async function registerMetricsExport(
  serviceName: string,
  instance: string,
  collect: () => readonly MetricFamily[],
  onFailure: (reason: string) => void,
): Promise<() => Promise<void>> {
  const [{ OTLPMetricExporter }, resource, sdk] = await Promise.all([
    protocolOf('METRICS') === 'http/protobuf'
      ? import('@opentelemetry/exporter-metrics-otlp-proto')
      : import('@opentelemetry/exporter-metrics-otlp-http'),
    resourceOf(serviceName, instance),
    import('@opentelemetry/sdk-metrics'),
  ]);
  const intervalMs = numberOr(process.env.OTEL_METRIC_EXPORT_INTERVAL, DEFAULT_INTERVAL_MS);
  const exportIntervalMillis = Math.max(SHORTEST_INTERVAL_MS, intervalMs);
  const exporter = new OTLPMetricExporter({ timeoutMillis: Math.min(FLUSH_LIMIT_MS, exportIntervalMillis) });
  let isFailing = false;
  const watched: typeof exporter.export = (metrics, done) =>
    exporter.export(metrics, (result) => {
      if (result.error !== undefined && !isFailing) onFailure(result.error.message);
      isFailing = result.error !== undefined;
      done(result);
    });
  const reader = new sdk.PeriodicExportingMetricReader({
    exporter: Object.create(exporter, { export: { value: watched } }),
    exportIntervalMillis,
    exportTimeoutMillis: exportIntervalMillis,
  });
  const provider = new sdk.MeterProvider({ resource, readers: [reader] });
  const meter = provider.getMeter(serviceName);
  for (const { help: description, kind, label, name, unit: words } of collect()) {
    // Braces mark a UCUM annotation. Without them, collectors would expect a standard unit.
    const unit = `{${words}}`;
    const instrument =
      kind === 'sum'
        ? meter.createObservableCounter(name, { description, unit })
        : meter.createObservableGauge(name, { description, unit });
    instrument.addCallback((observed) => {
      const family = collect().find((each) => each.name === name);
      for (const [text, value] of family?.values ?? [])
        observed.observe(value, label === '' ? {} : { [label]: text });
    });
  }
  return () => flushed(provider);
}

export function protocolOf(signal: Signal): string {
  const { env } = process;
  return (
    env[`OTEL_EXPORTER_OTLP_${signal}_PROTOCOL`] ||
    env.OTEL_EXPORTER_OTLP_PROTOCOL ||
    'http/json'
  ).trim();
}

/** `OTEL_SERVICE_NAME` and `OTEL_RESOURCE_ATTRIBUTES` override the defaults. */
async function resourceOf(serviceName: string, instance: string) {
  const { detectResources, envDetector, resourceFromAttributes } = await import('@opentelemetry/resources');
  // The PID keeps the streams of a gateway's processes apart if the instance ID is overridden.
  const defaults = {
    'service.name': serviceName,
    'service.instance.id': instance,
    'process.pid': process.pid,
  };
  return resourceFromAttributes(defaults).merge(detectResources({ detectors: [envDetector] }));
}

/** Flushes on a best-effort basis: an export failure must not fail the shutdown. */
async function flushed(provider: { shutdown(): Promise<void> }): Promise<void> {
  const sent = provider.shutdown().catch(() => undefined);
  await Promise.race([sent, sleep(realEnv.clock, FLUSH_LIMIT_MS)]);
}

/** Creates a sampler by its specification name. Unknown names get the default, `parentbased_always_on`. */
function samplerOf(sdk: Sdk, name: string | undefined, argument: string | undefined) {
  const ratio = new sdk.TraceIdRatioBasedSampler(numberOr(argument, 1));
  switch (name) {
    case 'always_on':
      return new sdk.AlwaysOnSampler();
    case 'always_off':
      return new sdk.AlwaysOffSampler();
    case 'traceidratio':
      return ratio;
    case 'parentbased_always_off':
      return new sdk.ParentBasedSampler({ root: new sdk.AlwaysOffSampler() });
    case 'parentbased_traceidratio':
      return new sdk.ParentBasedSampler({ root: ratio });
    default:
      return new sdk.ParentBasedSampler({ root: new sdk.AlwaysOnSampler() });
  }
}

function numberOr(text: string | undefined, fallback: number): number {
  const value = text === undefined || text.trim() === '' ? Number.NaN : Number(text);
  return Number.isFinite(value) && value >= 0 ? value : fallback;
}
