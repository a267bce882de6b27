/** Shows related changes that preceded a service's failure. */

import type { HistoryEntry } from '../../shared/model/history.ts';
import { Changes, readChanges } from './changes.tsx';
import { worstStatus } from './format.ts';
import { healthOf, type Instance } from './model.ts';
import { useLive, useScope } from './scope.ts';

export interface ChangesBeforeFailureProps {
  readonly service: string;
  readonly instances: readonly Instance[];
}

/** Renders nothing unless the service has a critical instance. */
export function ChangesBeforeFailure({ service, instances }: ChangesBeforeFailureProps) {
  const { dc } = useScope();
  const isFailing = instances.some(({ checks }) => worstStatus(healthOf(checks)) === 'critical');
  const query = { dc, service, kind: 'health', limit: 100 };
  const changes = useLive({ path: '/v1/history', query }, readChanges).value ?? [];
  const failure = changes.find(({ To }) => To === 'critical');
  if (!isFailing || failure === undefined) return null;
  return <RelatedChanges failure={failure} instances={instances} />;
}

const MAX_RELATED_CHANGES = 5;
const BEFORE_MS = 15 * 60_000;
/** History kinds that result from deliberate actions, as opposed to health changes and sessions. */
export const DELIBERATE_KINDS = ['service', 'node', 'key', 'leader', 'config', 'acl'];

function RelatedChanges({ failure, instances }: { failure: HistoryEntry; instances: readonly Instance[] }) {
  const { dc } = useScope();
  const { Service = '', Time: until } = failure;
  const since = new Date(Date.parse(until) - BEFORE_MS).toISOString();
  const query = { dc, since, until, kind: DELIBERATE_KINDS, limit: 1000 };
  const changes = useLive({ path: '/v1/history', query }, readChanges).value ?? [];
  const nodes = new Set(instances.map(({ node }) => node));
  const isRelated = ({ Key = '', Kind, Node = '', Service: of }: HistoryEntry) =>
    of === Service || Key.includes(Service) || Kind === 'leader' || (Kind === 'node' && nodes.has(Node));
  const related = changes.filter(isRelated);
  if (related.length === 0) return null;
  return (
    <section class="changes">
      <h2>Changes before the failure</h2>
      <Changes caption="Changes before the failure" items={related.slice(0, MAX_RELATED_CHANGES)} />
    </section>
  );
}
