/** The top of a service's page during a failure: its causes, and the related changes that preceded the worst. */

import { useMemo } from 'preact/hooks';
import type { HistoryEntry } from '../../../shared/model/history.ts';
import { countStates } from '../../../shared/model/instance-state.ts';
import type { AssessedInstance } from '../catalog/instances.tsx';
import { Unread } from '../components/unread.tsx';
import { type Anchor, anchorOf, RELATED_MS } from '../diagnosis/preceding.ts';
import { type Diagnosis, useDiagnosis } from '../diagnosis/use-diagnosis.ts';
import { usePrecedingChanges } from '../diagnosis/use-preceding.ts';
import { ChangeList } from '../history/changes.tsx';
import type { HealthChanges } from '../history/health-changes.ts';
import { readServices } from '../model.ts';
import { CauseList } from './cause-rows.tsx';

const SHOWN_CAUSES = 4;
const SHOWN_CHANGES = 5;

export interface ServiceState {
  readonly service: string;
  readonly instances: readonly AssessedInstance[];
  readonly changes: HealthChanges | undefined;
}

export function useServiceDiagnosis({ changes, instances, service }: ServiceState): Diagnosis {
  const [problems, rows] = useMemo(() => {
    const checks = instances.flatMap((instance) => instance.checks);
    // Each instance repeats the checks of its node.
    const distinct = [...new Map(checks.map((check) => [`${check.node}\n${check.id}`, check])).values()];
    const Name = instances[0]?.service ?? service;
    const summary = {
      Name,
      Nodes: instances.map(({ node }) => node),
      InstanceCount: instances.length,
      InstanceStates: countStates(instances.map(({ state }) => state)),
    };
    const sidecars = [...new Set(checks.map((check) => check.service))].filter(
      (name) => name && name !== Name,
    );
    return [
      distinct.filter(({ state }) => state === 'critical' || state === 'warning'),
      readServices([summary]).map((row) => ({ ...row, sidecars })),
    ];
  }, [JSON.stringify(instances)]);
  return useDiagnosis(problems, rows, changes);
}

export function ServiceCauses({ diagnosis, ...state }: ServiceState & { readonly diagnosis: Diagnosis }) {
  const anchor = anchorOf(diagnosis.causes, state.changes);
  return (
    <div>
      <section class="causes">
        <h2>Causes</h2>
        <CauseList diagnosis={diagnosis} changes={state.changes} count={SHOWN_CAUSES} isOfService />
      </section>
      {anchor.untilMs !== undefined && (
        <RelatedChanges {...state} anchor={anchor} sinceMs={anchor.untilMs - RELATED_MS} />
      )}
    </div>
  );
}

function RelatedChanges({
  anchor,
  instances,
  service,
  sinceMs,
}: ServiceState & { readonly anchor: Anchor; readonly sinceMs: number }) {
  const nodes = new Set(instances.map(({ node }) => node));
  const isRelated = ({ Key = '', Kind, Node = '', Service }: HistoryEntry) =>
    Service === service || Key.includes(service) || Kind === 'leader' || (Kind === 'node' && nodes.has(Node));
  const { error, rows: related = [] } = usePrecedingChanges({
    anchor,
    sinceMs,
    count: SHOWN_CHANGES,
    isRelated,
  });
  if (related.length === 0) return <Unread of={{ 'changes before the failure': error }} />;
  return (
    <section class="changes latest">
      <h2>Changes before the failure</h2>
      <ChangeList items={related} />
    </section>
  );
}
