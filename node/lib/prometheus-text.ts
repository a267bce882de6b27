/** Renders metrics in the Prometheus text format 0.0.4. */

import type { Labels } from './metric-definitions.ts';
import type { SeriesTotals } from './metric-series.ts';
import type { Metrics } from './metrics.ts';

const QUANTILES = [0.5, 0.9, 0.99];

/**
 * Counts and sums are cumulative; quantiles cover recent samples. Counters and samples appear at 0 from their
 * creation, because `increase()` cannot see a series' first value.
 */
export function prometheusText(metrics: Metrics): string {
  const lines: string[] = [];
  let previous = '';
  for (const series of metrics.totals()) {
    const { help, kind, labels } = series.metric;
    const name = series.metric.name.replace(/[^a-zA-Z0-9_:]/g, '_');
    const type = kind === 'sample' ? 'summary' : kind;
    if (name !== previous) lines.push(`# HELP ${name} ${help}`, `# TYPE ${name} ${type}`);
    if (kind === 'sample') lines.push(...summaryLines(name, series));
    else lines.push(`${name}${inBraces(labels)} ${series.value}`);
    previous = name;
  }
  return lines.map((line) => `${line}\n`).join('');
}

/** A series without any value has no quantiles, which keeps unused routes short. */
function summaryLines(name: string, { count, metric: { labels }, recent, value }: SeriesTotals): string[] {
  const sorted = recent.toSorted();
  const quantile = (q: number) => sorted[Math.floor(q * sorted.length)] ?? Number.NaN;
  return [
    ...(count === 0 ? [] : QUANTILES).map(
      (q) => `${name}${inBraces({ ...labels, quantile: String(q) })} ${quantile(q)}`,
    ),
    `${name}_sum${inBraces(labels)} ${value}`,
    `${name}_count${inBraces(labels)} ${count}`,
  ];
}

/** The format has only these three escapes, and any other fails the whole scrape. */
function escaped(value: string): string {
  return value.replace(/[\\"]/g, '\\$&').replaceAll('\n', '\\n');
}

/** Returns '' if there are no labels. */
function inBraces(labels: Labels): string {
  const pairs = Object.entries(labels).map(([label, value]) => `${label}="${escaped(value)}"`);
  return pairs.length === 0 ? '' : `{${pairs.join(',')}}`;
}
