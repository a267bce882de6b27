/** Metric definitions for tests. They are not registered, so they stay out of the documentation. */

import type { MetricDefinition, MetricKind } from '../metric-definitions.ts';

const made =
  <Kind extends MetricKind>(kind: Kind) =>
  (name: string): MetricDefinition<Kind> => ({ kind, name, unit: 'things', help: `What ${name} tells.` });

export const counter = made('counter');
export const gauge = made('gauge');
export const sample = made('sample');
