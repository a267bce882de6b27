/** The list of service instances on the service and node pages. Failing checks are expanded, unless the page groups them. */

import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { failureReason } from '../../../shared/health/output-summary.ts';
import { Copy } from '../components/copy.tsx';
import { FilteredList } from '../components/filtered-list.tsx';
import { Facts, Since, StatusIcon, Tags, Until } from '../components/parts.tsx';
import { Rows } from '../components/rows.tsx';
import { instanceKeyOf } from '../diagnosis/causes.ts';
import { findFlapping } from '../diagnosis/flapping.ts';
import { hostPort, pluralize } from '../format.ts';
import { type HealthChanges, useHealthChanges } from '../history/health-changes.ts';
import type { Check, Instance, Onset } from '../model.ts';
import { useNow } from '../scope.ts';
import { CheckOutput } from './check-output.tsx';
import { type AssessedCheck, type Health, isOwnCheck, worstFirst } from './health.ts';
import { ProbedElsewhere } from './probed-elsewhere.tsx';
import { SyncBadge, type SyncProblem, useSyncProblems } from './sync-problems.tsx';

export type AssessedInstance = Omit<Instance, 'checks'> & Health;

export interface InstancesProps {
  readonly instances: readonly AssessedInstance[];
  readonly changes: HealthChanges | undefined;
  /** The failing checks that the page shows as a cause of several instances. */
  readonly grouped?: readonly Check[];
  /** Renders an instance's title: its node on the service page, its service on the node page. */
  readonly title: (instance: AssessedInstance) => ComponentChildren;
  readonly note?: (instance: AssessedInstance) => ComponentChildren;
}

/** The history that tells since when these checks have not been passing. */
export function useCheckChanges(checks: readonly AssessedCheck[]): HealthChanges | undefined {
  return useHealthChanges(
    checks.map(({ state }) => state).join(),
    checks.filter(({ state }) => state !== 'passing').sort(worstFirst),
  );
}

export function Instances({ instances, changes, grouped = [], title, note }: InstancesProps) {
  const flapping = findFlapping(changes?.entries ?? [], useNow());
  const flappingKeys = new Set(flapping.map(instanceKeyOf));
  const isFlapping = ({ id, node }: AssessedInstance) =>
    flappingKeys.has(instanceKeyOf({ node, serviceId: id }));
  const collapsed = new Set([...grouped, ...flapping].map(({ id, node }) => `${node}\n${id}`));
  const rank = (instance: AssessedInstance) =>
    isFlapping(instance) ? { state: 'warning' as const } : instance;
  const syncProblemOf = useSyncProblems();
  return (
    <FilteredList
      items={instances.toSorted((a, b) => worstFirst(rank(a), rank(b)))}
      search={({ id, service, node, address, port, tags, meta }) => ({
        id: [id],
        service: [service],
        node: [node],
        address: [hostPort(address, port)],
        tag: tags,
        meta: meta.flat(),
      })}
      status={(instance) => instance}
      noun={['instance', 'instances']}
    >
      {(found) => (
        <Rows items={found}>
          {(instance) => (
            <InstanceRow
              key={`${instance.node} ${instance.id}`}
              instance={instance}
              changes={changes}
              isCollapsed={({ id, node }) => collapsed.has(`${node}\n${id}`)}
              note={note?.(instance)}
              syncProblem={syncProblemOf(instance.node, instance.id, instance.hasAgent)}
            >
              {title(instance)}
              {isFlapping(instance) && <span class="kind">flapping</span>}
              {instance.kind !== '' && <span class="kind">{instance.kind}</span>}
            </InstanceRow>
          )}
        </Rows>
      )}
    </FilteredList>
  );
}

interface InstanceRowProps {
  readonly instance: AssessedInstance;
  readonly changes: HealthChanges | undefined;
  readonly syncProblem: SyncProblem | undefined;
  readonly isCollapsed: (check: Check) => boolean;
  readonly note: ComponentChildren;
  readonly children: ComponentChildren;
}

function InstanceRow({ instance, changes, syncProblem, isCollapsed, note, children }: InstanceRowProps) {
  const [isOpen, setOpen] = useState(false);
  const { address, port, tags, meta, checks, state } = instance;
  const failing = checks.filter((check) => check.state !== 'passing');
  const passing = checks.filter((check) => check.state === 'passing');
  const own = checks.filter(isOwnCheck);
  const ownPassing = own.filter((check) => check.state === 'passing').length;
  const summary =
    own.length === 0 ? 'no check' : ownPassing === 0 ? 'details' : pluralize(ownPassing, 'passing check');
  return (
    <li class="row">
      <StatusIcon status={state} />
      <div class="main">
        <div class="line">
          <span class="name">{children}</span>
          <Copy text={hostPort(address, port)} />
          {tags.length > 0 ? <Tags tags={tags} /> : <span />}
          {passing.length + meta.length > 0 || failing.some(isCollapsed) ? (
            <button class="plain" type="button" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
              {summary}
            </button>
          ) : (
            own.length === 0 && <span class="quiet">{summary}</span>
          )}
        </div>
        <ProbedElsewhere Address={address} Port={port} checks={own.filter(({ type }) => type !== 'alias')} />
        {syncProblem && (
          <div>
            <SyncBadge problem={syncProblem} isFollowed={syncProblem.status === 'warning'} />
            {syncProblem.status === 'warning' && <span class="quiet">{syncProblem.reason}</span>}
          </div>
        )}
        {note}
        <Checks
          checks={isOpen ? [...failing, ...passing] : failing.filter((check) => !isCollapsed(check))}
          of={instance.id}
          changes={changes}
        />
        {isOpen && <Facts facts={meta} class="meta" />}
      </div>
    </li>
  );
}

export interface ChecksProps {
  readonly checks: readonly AssessedCheck[];
  /** ID of the enclosing instance, or '' for a node. Checks with a different owner are labelled with it. */
  readonly of: string;
  readonly changes: HealthChanges | undefined;
}

export function Checks({ checks, of, changes }: ChecksProps) {
  return (
    <ul class="checks">
      {checks.map((check) => (
        <CheckLine
          key={`${check.serviceId} ${check.id}`}
          check={check}
          of={of}
          onset={changes?.ofCheck(check, 'status')}
        />
      ))}
    </ul>
  );
}

interface CheckLineProps {
  readonly check: AssessedCheck;
  readonly of: string;
  readonly onset: Onset | undefined;
}

/** Renders a check. A passing check takes a single line. */
function CheckLine({ check, of, onset }: CheckLineProps) {
  const { id, name, node, state, type, interval, notes, output, serviceId } = check;
  const owner = serviceId === '' ? 'node check' : 'sidecar check';
  const isFailing = state !== 'passing';
  const reason = isFailing ? failureReason(output) : '';
  const facts = [
    serviceId !== of && owner,
    state !== 'maintenance' && type,
    interval && `every ${interval}`,
    notes,
    isFailing && state !== 'maintenance' && state,
  ];
  return (
    <li class={state}>
      <strong>{name}</strong>{' '}
      <span class="quiet">
        {facts.filter(Boolean).join(' · ')}
        <Until end={check.end} />
        {state === 'maintenance' && onset ? ' · ' : ' '}
        {isFailing && <Since onset={onset} />}
      </span>{' '}
      {!isFailing && <code class="quiet">{output}</code>}
      {isFailing && output !== '' && check.end === undefined && (
        <CheckOutput output={output} reason={reason} label={`Output of ${name} (${id}, ${node})`}>
          <code>{reason || 'Output'}</code>
        </CheckOutput>
      )}
    </li>
  );
}
