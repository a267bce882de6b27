/** Adds up the metrics of a gateway's processes. */

import type { MetricFamily } from '../../../shared/telemetry/telemetry-export.ts';

type Families = readonly MetricFamily[];

/** Invariant: no counter of `total` ever falls, which Prometheus would take for a restart and show as a spike. */
export class MetricTotals<Process> {
  readonly #counters = new Map<Process, Families>();
  #exited: Families = [];

  /** Reports may arrive out of order, but not after `retire`. */
  record(process: Process, families: Families): void {
    const counters = families.filter(({ kind }) => kind === 'sum');
    this.#counters.set(
      process,
      merge([this.#counters.get(process) ?? [], counters], () => Math.max),
    );
  }

  retire(process: Process): void {
    this.#exited = sum([this.#exited, this.#counters.get(process) ?? []]);
    this.#counters.delete(process);
  }

  /** @param current supplies the gauges, which are left out for a process that is silent */
  total(current: readonly Families[]): Families {
    const gauges = current.flat().filter(({ kind }) => kind === 'gauge');
    return sum([this.#exited, ...this.#counters.values(), gauges]);
  }
}

function sum(reports: readonly Families[]): Families {
  return merge(reports, ({ isCommon }) => (isCommon ? Math.min : (a, b) => a + b));
}

function merge(
  reports: readonly Families[],
  operatorOf: (family: MetricFamily) => (a: number, b: number) => number,
): Families {
  const merged = new Map<string, MetricFamily>();
  for (const family of reports.flat()) {
    const values = new Map(merged.get(family.name)?.values);
    for (const [label, value] of family.values) {
      const known = values.get(label);
      values.set(label, known === undefined ? value : operatorOf(family)(known, value));
    }
    merged.set(family.name, { ...family, values: [...values] });
  }
  return [...merged.values()];
}
