/** The report of one ten-second interval, and its text form. */

import type { Labels } from './metric-definitions.ts';

export const INTERVAL_MS = 10_000;

export interface GaugeRow {
  readonly Name: string;
  readonly Value: number;
  readonly Labels: Labels;
}

/** `Rate` is per second. */
export interface SampleRow {
  readonly Name: string;
  readonly Count: number;
  readonly Rate: number;
  readonly Sum: number;
  readonly Min: number;
  readonly Max: number;
  readonly Mean: number;
  readonly Stddev: number;
  readonly Labels: Labels;
}

export interface MetricsReport {
  /** `2026-11-21 06:06:30 +0000 UTC`, the beginning of the interval. */
  readonly Timestamp: string;
  readonly Gauges: readonly GaugeRow[];
  readonly Points: readonly never[];
  readonly Counters: readonly SampleRow[];
  readonly Samples: readonly SampleRow[];
}

/** The SIGUSR1 dump: one line per metric and interval, in the format of Consul's in-memory sink. */
export function metricsDump(reports: readonly MetricsReport[]): string {
  const lines = reports.flatMap(({ Counters, Gauges, Samples, Timestamp }) => {
    const line = (kind: 'G' | 'C' | 'S', { Labels, Name }: GaugeRow | SampleRow, numbers: string) =>
      `[${Timestamp}][${kind}] '${[Name, ...Object.values(Labels)].join('.')}': ${numbers}\n`;
    return [
      ...Gauges.map((row) => line('G', row, row.Value.toFixed(3))),
      ...Counters.map((row) => line('C', row, numbersOf(row))),
      ...Samples.map((row) => line('S', row, numbersOf(row))),
    ];
  });
  return lines.join('');
}

/** Omits the spread if all values are equal. */
function numbersOf({ Count, Max, Mean, Min, Stddev, Sum }: SampleRow): string {
  const spread =
    Stddev === 0
      ? ''
      : ` Min: ${Min.toFixed(3)} Mean: ${Mean.toFixed(3)} Max: ${Max.toFixed(3)} Stddev: ${Stddev.toFixed(3)}`;
  return `Count: ${Count}${spread} Sum: ${Sum.toFixed(3)}`;
}
