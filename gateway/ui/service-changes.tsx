/** Shows related changes that preceded a service's failure. */

import type { HistoryEntry } from '../../shared/model/history.ts';
import { Changes } from './changes.tsx';
import { usePrecedingChanges } from './history.ts';
import type { Instance } from './model.ts';

const MAX_RELATED_CHANGES = 5;
const BEFORE_MS = 15 * 60_000;

export interface ChangesBeforeFailureProps {
  readonly service: string;
  readonly instances: readonly Instance[];
  /** The start of the most recent failure. */
  readonly untilMs: number;
}

export function ChangesBeforeFailure({ service, instances, untilMs }: ChangesBeforeFailureProps) {
  const nodes = new Set(instances.map(({ node }) => node));
  const isRelated = ({ Key = '', Kind, Node = '', Service }: HistoryEntry) =>
    Service === service || Key.includes(service) || Kind === 'leader' || (Kind === 'node' && nodes.has(Node));
  const related =
    usePrecedingChanges({
      untilMs,
      sinceMs: untilMs - BEFORE_MS,
      count: MAX_RELATED_CHANGES,
      select: (changes) => changes.filter(isRelated),
    }) ?? [];
  if (related.length === 0) return null;
  return (
    <section class="changes">
      <h2>Changes before the failure</h2>
      <Changes caption="Changes before the failure" items={related} />
    </section>
  );
}
