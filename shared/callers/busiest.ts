/** Selects the busiest callers, and puts them into tables for the CLI and the web UI. */

import type { ClusterLoad, Usage } from '../model/load.ts';

export interface LoadTable {
  readonly title: string;
  readonly head: readonly string[];
  readonly rows: readonly (readonly string[])[];
}

/** The first `count` by each measure, apart from those at 0, in the order of the measures. */
export function busiest<Measure extends string, Row extends Record<Measure, number>>(
  rows: readonly Row[],
  measures: readonly Measure[],
  count: number,
): Row[] {
  const firstBy = (by: Measure) =>
    rows
      .filter((row) => row[by] > 0)
      .sort((a, b) => b[by] - a[by])
      .slice(0, count);
  return [...new Set(measures.flatMap(firstBy))];
}

export const LOAD_DELAY =
  'Callers are as of the last report, which by default covers 30 s of the last minute.';

/** Omits empty tables. */
export function loadTables({ Tokens, Addresses, Prefixes }: ClusterLoad): LoadTable[] {
  const measures = ['Requests/s', 'kB/s', 'Watchers', 'Delayed requests'];
  const kilo = (bytes: number) => (bytes / 1000).toFixed(1);
  const cells = (row: Usage) => [
    row.RequestsPerSecond.toFixed(1),
    kilo(row.BytesPerSecond),
    `${row.Watchers}`,
    `${row.Delayed}`,
  ];
  return [
    {
      title: 'Busiest tokens',
      head: ['Accessor', ...measures, 'From', 'Description'],
      rows: Tokens.map((row) => [
        row.Accessor || '(no valid token)',
        ...cells(row),
        row.Addresses.join(', '),
        row.Description || '-',
      ]),
    },
    {
      title: 'Busiest addresses',
      head: ['Address', ...measures],
      rows: Addresses.map((row) => [row.Address || '(unknown)', ...cells(row)]),
    },
    {
      title: 'Largest key prefixes',
      head: ['Prefix', 'Keys', 'kB'],
      rows: Prefixes.map((row) => [row.Prefix || '(no prefix)', `${row.Keys}`, kilo(row.Bytes)]),
    },
  ].filter(({ rows }) => rows.length > 0);
}
