/** Decides from the standard `OTEL_*` variables whether a signal is exported, without loading the SDK. */

export type Signal = 'TRACES' | 'METRICS';

/** @returns the collector's URL, or '' if the signal is not exported */
export function otlpEndpoint(env: Readonly<Record<string, string | undefined>>, signal: Signal): string {
  const is = (name: string, value: string) => env[name]?.trim().toLowerCase() === value;
  if (is('OTEL_SDK_DISABLED', 'true') || is(`OTEL_${signal}_EXPORTER`, 'none')) return '';
  return env[`OTEL_EXPORTER_OTLP_${signal}_ENDPOINT`] || env.OTEL_EXPORTER_OTLP_ENDPOINT || '';
}
