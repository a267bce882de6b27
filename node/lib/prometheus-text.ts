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

interface Rendered {
  readonly name: string;
  readonly head: string;
  readonly lines: string;
  /** The source of the lines. */
  readonly state: readonly number[];
}

/** Most series do not change between two scrapes. */
const rendered = new WeakMap<object, Rendered>();

function renderedOf(series: SeriesTotals): Rendered {
  const { count, metric, recent, value } = series;
  const state = [count, value, recent.length];
  const known = rendered.get(metric);
  if (known?.state.every((each, at) => each === state[at])) return known;
  const { help, kind, labels } = metric;
  const name = metric.name.replace(/[^a-zA-Z0-9_:]/g, '_');
  const lines = kind === 'sample' ? summaryLines(name, series) : [`${name}${inBraces(labels)} ${value}`];
  const head = `# HELP ${name} ${help}\n# TYPE ${name} ${kind === 'sample' ? 'summary' : kind}\n`;
  const made = { name, head, lines: [...lines, ''].join('\n'), state };
  rendered.set(metric, made);
  return made;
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
