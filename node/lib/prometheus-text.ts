/** Renders metrics in the Prometheus text format 0.0.4. */

import type { Labels } from './metric-definitions.ts';
import type { MetricIdentity, SeriesTotals } from './metric-series.ts';
import type { Metrics } from './metrics.ts';

const QUANTILES = [0.5, 0.9, 0.99];

/**
 * Counts and sums are cumulative; quantiles cover recent samples. Counters and samples appear at 0 from their
 * creation, because `increase()` cannot see a series' first value.
 */
export function prometheusText(metrics: Metrics): string {
  const parts: string[] = [];
  let previous = '';
  for (const series of metrics.totals()) {
    const { head, lines, name } = renderedOf(series);
    if (name !== previous) parts.push(head);
    parts.push(lines);
    previous = name;
  }
  return parts.join('');
}

/** Invariant: `lines` was rendered from a series with this `count`, `value` and number of recent samples. */
interface Rendered {
  readonly name: string;
  readonly head: string;
  /** The start of each line, up to its number. A summary's quantiles come first. */
  readonly starts: readonly string[];
  lines: string;
  count: number;
  value: number;
  recentCount: number;
}

/** Most series do not change between two scrapes, and of the others only the numbers do. */
const rendered = new WeakMap<MetricIdentity, Rendered>();

function renderedOf(series: SeriesTotals): Rendered {
  const { count, metric, recent, value } = series;
  const known = rendered.get(metric) ?? addRendered(metric);
  if (known.count === count && known.value === value && known.recentCount === recent.length) return known;
  const numbers = metric.kind === 'sample' ? summaryNumbers(series) : [value];
  const lines = known.starts.slice(-numbers.length).map((start, at) => start + numbers[at]);
  return Object.assign(known, { lines: [...lines, ''].join('\n'), count, value, recentCount: recent.length });
}

function addRendered(metric: MetricIdentity): Rendered {
  const { help, kind, labels } = metric;
  const name = metric.name.replace(/[^a-zA-Z0-9_:]/g, '_');
  const start = (suffix: string, more?: Labels) => `${name}${suffix}${inBraces({ ...labels, ...more })} `;
  const starts =
    kind === 'sample'
      ? [...QUANTILES.map((q) => start('', { quantile: String(q) })), start('_sum'), start('_count')]
      : [start('')];
  const type = kind === 'sample' ? 'summary' : kind;
  const head = [`# HELP ${name} ${help}`, `# TYPE ${name} ${type}`, ''].join('\n');
  const made = { name, head, starts, lines: '', count: -1, value: 0, recentCount: 0 };
  rendered.set(metric, made);
  return made;
}

/** A series without any value has no quantiles, which keeps unused routes short. */
function summaryNumbers({ count, recent, value }: SeriesTotals): number[] {
  if (count === 0) return [value, count];
  const sorted = recent.toSorted();
  return [...QUANTILES.map((q) => sorted[Math.floor(q * sorted.length)] ?? Number.NaN), value, count];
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
