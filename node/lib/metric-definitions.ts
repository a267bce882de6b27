/** Declares metrics, and the handles through which code records their values. */

import type { Clock } from '../../shared/env.ts';

export type Labels = Readonly<Record<string, string>>;

export type MetricKind = 'counter' | 'sample' | 'gauge';

export interface MetricDefinition<Kind extends MetricKind = MetricKind> {
  readonly kind: Kind;
  /** The name without the prefix, such as `raft.apply`. `named` fills in `<…>` placeholders. */
  readonly name: string;
  /** For example `ms`, `bytes` or `calls`. */
  readonly unit: string;
  /** A one-sentence description. */
  readonly help: string;
  /** Its series are created on first use, and Prometheus sees them only within the retention time of their use. */
  readonly isTransient?: true;
  /** Also exported as `consul.NAME`. */
  readonly hasLegacyName?: true;
}

/** Counters whose label values are not known in advance. */
export interface FamilyDefinition {
  /** The first value fills the name's placeholder if there are no labels. */
  readonly each: MetricDefinition<'counter'>;
  readonly labels: readonly string[];
  /** Exists from the start, so that Prometheus sees the first event of every series. */
  readonly total: MetricDefinition<'counter'>;
}

const defined: MetricDefinition[] = [];
/** The metrics of all loaded modules. The metrics documentation is generated from them. */
export const definedMetrics: readonly MetricDefinition[] = defined;

/** Registers a definition. Call it once, at module scope. */
export function defineMetric<Kind extends MetricKind>(
  kind: Kind,
  name: string,
  unit: string,
  help: string,
): MetricDefinition<Kind> {
  const definition = { kind, name, unit, help };
  defined.push(definition);
  return definition;
}

/** Registers a counter with one or two labels, and its total `NAME.all`. @param what without a full stop */
export function defineCounterFamily(
  name: string,
  unit: string,
  what: string,
  labels: readonly string[],
): FamilyDefinition {
  const by = labels.map((label) => `\`${label}\``).join(' and ');
  return {
    each: defineMetric('counter', name, unit, `${what}, by ${by}.`),
    labels,
    total: defineMetric('counter', `${name}.all`, unit, `The total of \`${name}\`.`),
  };
}

/** Adds the deprecated name with a second prefix, such as `consul.consul.state.nodes`, which older dashboards use. */
export function withLegacyName<Kind extends MetricKind>(
  definition: MetricDefinition<Kind>,
): MetricDefinition<Kind> {
  defined.push(legacyOf(definition));
  return { ...definition, hasLegacyName: true };
}

export function legacyOf({ kind, name, unit }: MetricDefinition): MetricDefinition {
  return { kind, name: `consul.${name}`, unit, help: `Deprecated name of \`${name}\`.` };
}

/** Replaces the `<…>` placeholders in a name by `parts`, in order. */
export function named<Kind extends MetricKind>(
  family: MetricDefinition<Kind>,
  ...parts: readonly string[]
): MetricDefinition<Kind> {
  const left = parts.values();
  const name = family.name.replace(/<\w+>/g, (place) => left.next().value ?? place);
  return { ...family, name };
}

/** A counter handle. Create it once and reuse it; updates are then only a few additions. */
export interface Counter {
  /** @param amount default 1 */
  add(amount?: number): void;
}

/** Counts in two series. */
export function bothCounters(first: Counter, second: Counter): Counter {
  return {
    add(amount) {
      first.add(amount);
      second.add(amount);
    },
  };
}

export interface CounterFamily {
  /** Takes the values of the definition's labels. */
  add(amount: number, first: string, second?: string): void;
}

export interface Sample {
  add(value: number): void;
}

/** Records each value in two series. */
export function bothSamples(first: Sample, second: Sample): Sample {
  return {
    add(value) {
      first.add(value);
      second.add(value);
    },
  };
}

/** Records the time since `startMs` if `work` succeeds, without delaying those who await it. */
export function timePromise(time: Sample, clock: Clock, startMs: number, work: Promise<unknown>): void {
  // The caller handles a rejection.
  work.then(
    () => time.add(clock.monotonicMs() - startMs),
    () => undefined,
  );
}

export interface Gauge {
  set(value: number): void;
  /** Unsets the gauge, which hides it until the next `set`. */
  clear(): void;
}
