/** The overview's list of causes, each with its reason, its services and its onset. */

import { parseJson } from './api.ts';
import { type Cause, isDown, outagesOf, servicesOn } from './causes.ts';
import { CheckOutput } from './check-output.tsx';
import { pluralize } from './format.ts';
import { type HealthChanges, type Onset, sortedOnsets } from './health-changes.ts';
import { readSuspectNodes, type ServiceRow } from './model.ts';
import { OutageCauses } from './outages.tsx';
import { Since, StatusIcon } from './parts.tsx';
import { Rows } from './rows.tsx';
import { useLive, useScope } from './scope.ts';

export interface CausesProps {
  readonly causes: readonly Cause[];
  readonly changes: HealthChanges | undefined;
  /** Whether ACLs may have filtered the checks. */
  readonly isPartial: boolean;
  readonly services: readonly ServiceRow[];
}

const SHOWN_CAUSES = 6;

export function Causes({ causes, changes, isPartial, services }: CausesProps) {
  const { href } = useScope();
  const suspects = useSuspectNodes().filter(
    (node) =>
      !causes.some(({ kind, name, status }) => kind === 'node' && name === node && status === 'critical'),
  );
  const isCalm = causes.length === 0 && suspects.length === 0 && !services.some(isDown);
  if (isCalm && isPartial) return <NoVisibleFailures />;
  if (isCalm)
    return (
      <p class="calm" role="status">
        <span aria-hidden="true">✓</span>
        No check is critical.
      </p>
    );
  return (
    <>
      <OutageCauses services={services} />
      {suspects.length > 0 && (
        <Rows items={suspects} step={SHOWN_CAUSES}>
          {(node) => (
            <li class="row" key={node}>
              <StatusIcon status="warning" />
              <div class="main">
                <p>
                  <a class="title" href={href('nodes', node)}>
                    {node}
                  </a>{' '}
                  is not responding: {pluralize(servicesOn(node, services).length, 'service')}
                </p>
                <p class="quiet">It will be marked as failed in a few seconds</p>
              </div>
            </li>
          )}
        </Rows>
      )}
      <Rows items={causes} step={SHOWN_CAUSES} pinned={causes.filter((cause) => outagesOf(cause) > 0).length}>
        {(cause) => (
          <CauseRow key={`${cause.kind} ${cause.name} ${cause.status}`} cause={cause} changes={changes} />
        )}
      </Rows>
    </>
  );
}

/** The services that a row names before it links to the rest. Those that are down are always named. */
const NAMED_SERVICES = 12;

function CauseRow({ cause, changes }: { cause: Cause; changes: HealthChanges | undefined }) {
  const { href } = useScope();
  const { checks, example, instances, kind, name, reason, services, status } = cause;
  const named = services.slice(0, Math.max(NAMED_SERVICES, outagesOf(cause)));
  const isAgentDown = checks.some(({ id }) => id === 'serfHealth');
  const title = isAgentDown ? `${name} is down` : reason;
  const list = `${href('instances')}?status=${status}`;
  const link = {
    node: href('nodes', name),
    host:
      name === example.node
        ? href('nodes', name)
        : `${list}&filter=${encodeURIComponent(`address:${name}:`)}`,
    error: services.length === 1 ? `${href('services', services[0]?.name ?? '')}?status=${status}` : list,
  }[kind];
  return (
    <li class="row">
      <StatusIcon status={status} />
      <div class="main">
        <CheckOutput
          output={example.output}
          reason={title}
          label={`Output of ${example.id} on ${example.node}`}
        >
          <strong>{title}</strong>
          {kind !== 'error' && !isAgentDown && ` on ${kind} ${name}`}
        </CheckOutput>
        <span class="quiet">
          <Since onset={changes && onsetOf(cause, changes)} />
        </span>
        <div class="affected">
          <a href={link}>{pluralize(instances, 'instance')}</a>{' '}
          {named.map((service) => (
            <ServiceLink key={service.name} service={service} isBrief={named.length > BRIEF_ABOVE} />
          ))}
          {services.length > named.length && (
            <a href={link}>and {pluralize(services.length - named.length, 'more service')}</a>
          )}
        </div>
      </div>
    </li>
  );
}

/** A host takes the median, because some of its checks may have failed for another reason before. */
function onsetOf({ checks, kind }: Cause, changes: HealthChanges): Onset | undefined {
  const onsets = sortedOnsets(checks, changes);
  return onsets[kind === 'host' ? onsets.length >> 1 : 0];
}

/** A row with more services than this shows only their names. */
const BRIEF_ABOVE = 4;

/** A service with its number of healthy instances. */
export function ServiceLink({ service, isBrief = false }: { service: ServiceRow; isBrief?: boolean }) {
  const { healthy, instances, name } = service;
  const down = isDown(service);
  const share = instances === 0 ? 'removed' : `${healthy} of ${instances}`;
  return (
    <a class={down ? 'service down' : 'service'} href={useScope().href('services', name)}>
      <b>{name}</b> {(down || !isBrief) && `${down ? 'down, ' : ''}${share}`}
    </a>
  );
}

/** Nodes that gossip suspects but has not yet declared failed, which takes several seconds. */
function useSuspectNodes(): readonly string[] {
  const pool = useLive({ path: '/v1/internal/proconsul/pool', everyMs: SUSPECT_POLL_MS }, (response) =>
    readSuspectNodes(parseJson(response)),
  );
  return pool.value ?? [];
}

const SUSPECT_POLL_MS = 1000;

/** Replaces the all-clear message when ACLs may hide failures. */
function NoVisibleFailures() {
  const { openTokenDialog } = useScope();
  return (
    <div class="note">
      <p role="status">No visible problems. A token with more permissions may show others.</p>
      <button type="button" onClick={openTokenDialog}>
        Sign in
      </button>
    </div>
  );
}
