/** The home page: current failures, grouped by cause. */

import { parseJson } from '../api.ts';
import { type Cause, causesOf, classify, outagesOf, servicesOn } from '../causes.ts';
import { Changes } from '../changes.tsx';
import { numbers, pluralize } from '../format.ts';
import { type HealthChanges, latestOnsetMs, type Onset, useHealthChanges } from '../health-changes.ts';
import { usePrecedingChanges, withoutFrequentWrites } from '../history.ts';
import { FirstServiceIfEmpty } from '../instance-editing/first-service.tsx';
import { SERVER_POLL_MS, usePeers } from '../leader.ts';
import {
  type Check,
  readChecks,
  readSuspectNodes,
  readToleratedFailures,
  type ServiceRow,
} from '../model.ts';
import { Loaded, PageHead, Since, StatusBadge, StatusIcon } from '../parts.tsx';
import { Rows } from '../rows.tsx';
import { useLive, useScope } from '../scope.ts';
import { useServices } from '../services.ts';

export function Overview() {
  const { dc } = useScope();
  const query = { dc };
  const failing = useLive({ path: '/v1/health/state/critical', query }, (response) => ({
    checks: readChecks(parseJson(response)),
    isPartial: response.isPartial,
  }));
  const services = useServices();
  return (
    <>
      <PageHead title="Current problems" />
      <Loaded live={services}>
        {(rows) => (
          <>
            <Cluster services={rows} />
            <Loaded live={failing}>{(found) => <Problems {...found} services={rows} />}</Loaded>
            <FirstServiceIfEmpty services={rows} />
          </>
        )}
      </Loaded>
    </>
  );
}

/** A one-line cluster summary. */
function Cluster({ services }: { services: readonly ServiceRow[] }) {
  const { dc, href } = useScope();
  const { value: peers } = usePeers();
  const request = {
    path: '/v1/operator/autopilot/health',
    query: { dc },
    acceptedStatus: 429,
    everyMs: SERVER_POLL_MS,
  };
  const tolerated = useLive(request, (response) => readToleratedFailures(parseJson(response)));
  const count = (state: string) => services.filter((service) => service.state === state).length;
  const warning = count('warning');
  const some = (state: string, words: string) =>
    count(state) > 0 && `${numbers.format(count(state))} ${words}`;
  const leader = peers?.find(({ isLeader }) => isLeader);
  const facts = [
    peers && pluralize(peers.length, 'server'),
    leader && `leader ${leader.node}`,
    tolerated.value !== undefined && `failure tolerance ${tolerated.value}`,
    `${numbers.format(count('passing'))} healthy`,
    some('critical', 'failing'),
    some('maintenance', 'in maintenance'),
    some('pending', 'pending'),
    some('unchecked', 'without a check'),
  ];
  return (
    <p class="summary quiet">
      {facts.filter(Boolean).join(' · ')}
      {tolerated.value === 0 && peers && peers.length > 1 && (
        <a href={href('cluster')}>
          <StatusBadge status="warning">another server failure will lose quorum</StatusBadge>
        </a>
      )}
      {warning > 0 && <a href={`${href('services')}?status=warning`}>{pluralize(warning, 'warning')}</a>}
    </p>
  );
}

interface ProblemsProps {
  readonly checks: readonly Check[];
  /** Whether ACLs may have filtered the checks. */
  readonly isPartial: boolean;
  readonly services: readonly ServiceRow[];
}

function Problems({ checks, isPartial, services }: ProblemsProps) {
  const { failures, maintenance } = classify(checks, services);
  const causes = causesOf(failures, services);
  const changes = useHealthChanges(checks, [...causes.flatMap((cause) => cause.checks), ...maintenance]);
  const failedAtMs = latestOnsetMs(failures, changes);
  return (
    <>
      <Causes causes={causes} changes={changes} isPartial={isPartial} services={services} />
      {failedAtMs !== undefined && <PrecedingChanges untilMs={failedAtMs} />}
      {maintenance.length > 0 && <Maintenance checks={maintenance} changes={changes} />}
    </>
  );
}

interface CausesProps extends Omit<ProblemsProps, 'checks'> {
  readonly causes: readonly Cause[];
  readonly changes: HealthChanges | undefined;
}

function Causes({ causes, changes, isPartial, services }: CausesProps) {
  const suspects = useSuspectNodes().filter(
    (node) => !causes.some(({ kind, name }) => kind === 'node' && name === node),
  );
  if (causes.length === 0 && suspects.length === 0 && isPartial) return <NoVisibleFailures />;
  if (causes.length === 0 && suspects.length === 0)
    return (
      <p class="calm" role="status">
        <span aria-hidden="true">✓</span>
        No check is critical.
      </p>
    );
  return (
    <>
      {suspects.length > 0 && (
        <Rows items={suspects} step={SHOWN_CAUSES}>
          {(node) => (
            <li class="row" key={node}>
              <StatusIcon status="warning" />
              <div class="main">
                <NodeFailure name={node} summary="is not responding" services={servicesOn(node, services)} />
                <code class="quiet">It will be marked as failed in a few seconds</code>
              </div>
            </li>
          )}
        </Rows>
      )}
      <Rows items={causes} step={SHOWN_CAUSES} pinned={causes.filter((cause) => outagesOf(cause) > 0).length}>
        {(cause) => (
          <li class="row" key={`${cause.kind} ${cause.name} ${cause.output}`}>
            <StatusIcon status="critical" />
            <div class="main">
              <Headline cause={cause} />
              <code class="quiet">{cause.output || cause.check}</code>
            </div>
            <span class="quiet">
              <Since onset={changes && onsetOf(cause.checks, changes)} />
            </span>
          </li>
        )}
      </Rows>
    </>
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

/** Limits the causes shown at first, to leave room for the changes below them. */
const SHOWN_CAUSES = 12;
const SHOWN_CHANGES = 8;

/** Lists the changes that preceded the most recent check failure. */
function PrecedingChanges({ untilMs }: { untilMs: number }) {
  const { href } = useScope();
  const until = new Date(untilMs).toISOString();
  const changes = usePrecedingChanges({ untilMs, count: SHOWN_CHANGES, select: withoutFrequentWrites });
  if (changes.length === 0) return null;
  return (
    <>
      <h2>Preceding changes</h2>
      <Changes caption="Preceding changes" items={changes} />
      <p class="more">
        <a href={`${href('timeline')}?${new URLSearchParams({ until })}`}>All earlier changes</a>
      </p>
    </>
  );
}

/** One row per node, and per service, reason and author. */
function Maintenance({ checks, changes }: { checks: readonly Check[]; changes: HealthChanges | undefined }) {
  const { href } = useScope();
  const groups = Map.groupBy(checks, (check) =>
    [check.service || `\n${check.node}`, check.notes, changes?.ofCheck(check).by].join('\n'),
  );
  return (
    <section>
      <h2>Maintenance</h2>
      <Rows items={[...groups]} step={SHOWN_CAUSES}>
        {([key, group]) => {
          const { node = '', notes, service = '' } = group[0] ?? {};
          const link =
            service === '' ? href('nodes', node) : `${href('services', service)}?status=maintenance`;
          return (
            <li class="row" key={key}>
              <StatusIcon status="maintenance" />
              <div class="main">
                <p>
                  <a class="title" href={link}>
                    {service || node}
                  </a>{' '}
                  {service === '' ? 'node' : pluralize(group.length, 'instance')}: {notes}
                </p>
              </div>
              <span class="quiet">
                <Since onset={changes && onsetOf(group, changes)} />
              </span>
            </li>
          );
        }}
      </Rows>
    </section>
  );
}

/** The earliest onset among the checks. An onset that predates the history counts as earliest. */
function onsetOf(checks: readonly Check[], changes: HealthChanges): Onset {
  return checks
    .map((check) => changes.ofCheck(check))
    .reduce((first, next) => (next.timeMs < first.timeMs || next.isBefore ? next : first));
}

/** The maximum number of services named in a group with the same failure. */
const MAX_NAMED_SERVICES = 8;

function Headline({ cause: { kind, name, services, isDown } }: { cause: Cause }) {
  const { href } = useScope();
  if (kind === 'alike')
    return (
      <p>
        <strong>{pluralize(services.length, 'service')}</strong> with the same failure:{' '}
        {services.slice(0, MAX_NAMED_SERVICES).map((service, i) => (
          <span key={service.name}>
            {i > 0 && ', '}
            <a href={href('services', service.name)}>{service.name}</a> {service.healthy}/{service.instances}
          </span>
        ))}
        {services.length > MAX_NAMED_SERVICES && (
          <>
            {' and '}
            <a href={`${href('services')}?status=critical`}>{services.length - MAX_NAMED_SERVICES} more</a>
          </>
        )}
      </p>
    );
  if (kind === 'node')
    return <NodeFailure name={name} summary={isDown ? 'is down' : 'is unhealthy'} services={services} />;
  const [service] = services;
  return (
    <p>
      <a class="title" href={href('services', name)}>
        {name}
      </a>{' '}
      {service !== undefined && `${service.healthy} of ${service.instances} healthy`}
      {service !== undefined && service.inMaintenance > 0 && `, ${service.inMaintenance} in maintenance`}
    </p>
  );
}

interface NodeFailureProps {
  readonly name: string;
  readonly summary: string;
  readonly services: readonly ServiceRow[];
}

function NodeFailure({ name, summary, services }: NodeFailureProps) {
  const { href } = useScope();
  return (
    <p>
      <a class="title" href={href('nodes', name)}>
        {name}
      </a>{' '}
      {summary}:{' '}
      <a href={`${href('services')}?filter=${encodeURIComponent(`node:${name}`)}`}>
        {pluralize(services.length, 'service')}
      </a>
    </p>
  );
}
