/** The home page. It shows, in this order, how bad it is, what is down, why, and what changed. */

import { useEffect, useMemo, useRef } from 'preact/hooks';
import type { ApiError } from '../api.ts';
import { parseJson } from '../api.ts';
import { useServices } from '../catalog/services.ts';
import { useConditions } from '../cluster/conditions.ts';
import { SERVER_POLL_MS, usePeers } from '../cluster/leader.ts';
import { Loaded, PageHead, Since, StatusBadge, StatusIcon, Until } from '../components/parts.tsx';
import { Rows } from '../components/rows.tsx';
import { errorIfNoValue, IsAbsenceStated, Unread } from '../components/unread.tsx';
import {
  type Cause,
  causesOf,
  classify,
  instanceKeyOf,
  isDown,
  worstServiceFirst,
} from '../diagnosis/causes.ts';
import { type Anchor, anchorOf } from '../diagnosis/preceding.ts';
import { useDiagnosis } from '../diagnosis/use-diagnosis.ts';
import { usePrecedingChanges } from '../diagnosis/use-preceding.ts';
import { numbers, pluralize } from '../format.ts';
import { ChangeList } from '../history/changes.tsx';
import { type HealthChanges, sortedOnsets, useHealthChanges } from '../history/health-changes.ts';
import { Causes, ServiceLink } from '../incidents/cause-rows.tsx';
import { FailureChart } from '../incidents/failure-chart.tsx';
import { type CurrentFailures, failingInstances } from '../incidents/failure-series.ts';
import { FirstServiceIfEmpty } from '../instance-editing/first-service.tsx';
import type { Live } from '../live/live.ts';
import { type Check, readChecks, readToleratedFailures, type ServiceRow } from '../model.ts';
import { onDemand } from '../on-demand.tsx';
import { useLive, useScope } from '../scope.ts';

const Dependents = onDemand('Dependents', false);

const ABSENT_IN_CONSUL =
  'Past failures, recent changes, consumers, removed services, suspect nodes, the comparison of meta and tags, and outdated statuses: not available with Consul.';

export function Overview() {
  const critical = useChecks('critical');
  const services = useServices();
  const isConsul = useScope().backend.product === 'consul';
  return (
    <IsAbsenceStated.Provider value={isConsul}>
      <PageHead title="Current problems">
        <Servers />
      </PageHead>
      <RejectedTokens />
      <Loaded live={services}>
        {(rows) => (
          <>
            <Loaded live={critical}>
              {(found) => <Problems {...found} services={rows} outagesError={services.outagesError} />}
            </Loaded>
            <FirstServiceIfEmpty services={rows} />
          </>
        )}
      </Loaded>
      {isConsul && <p class="quiet unread">{ABSENT_IN_CONSUL}</p>}
    </IsAbsenceStated.Provider>
  );
}

interface Checks {
  readonly checks: readonly Check[];
  /** Whether ACLs may have filtered the checks. */
  readonly isPartial: boolean;
}

function useChecks(status: string): Live<Checks> {
  return useLive({ path: `/v1/health/state/${status}`, query: { dc: useScope().dc } }, (response) => ({
    checks: readChecks(parseJson(response)),
    isPartial: response.isPartial,
  }));
}

function Servers() {
  const { dc, href } = useScope();
  const raft = usePeers();
  const peers = raft.value;
  const request = {
    path: '/v1/operator/autopilot/health',
    query: { dc },
    acceptedStatus: 429,
    withoutLeader: 'fail' as const,
    everyMs: SERVER_POLL_MS,
  };
  const tolerated = useLive(request, (response) => readToleratedFailures(parseJson(response)));
  const leader = peers?.find(({ isLeader }) => isLeader);
  const facts = [
    peers && pluralize(peers.length, 'server'),
    leader && `leader ${leader.node}`,
    tolerated.value !== undefined && `failure tolerance ${tolerated.value}`,
    (errorIfNoValue(raft) ?? errorIfNoValue(tolerated)) && 'server health could not be read',
  ];
  return (
    <p class="actions quiet servers">
      {facts.filter(Boolean).join(' · ')}
      {tolerated.value === 0 && peers && peers.length > 1 && (
        <a href={href('cluster')}>
          <StatusBadge status="warning">another server failure will lose quorum</StatusBadge>
        </a>
      )}
    </p>
  );
}

/** Services look healthy while a gateway without valid tokens fails their lookups. */
function RejectedTokens() {
  const { href } = useScope();
  const { value, error } = useConditions();
  if (error !== undefined || !value?.some(({ Kind }) => Kind.endsWith('token-rejected'))) return null;
  return (
    <div class="note critical" role="alert">
      The servers reject a gateway's own token. <a href={href('cluster')}>Details</a>
    </div>
  );
}

function Problems({
  checks,
  isPartial,
  outagesError,
  services: rows,
}: Checks & { readonly services: readonly ServiceRow[]; readonly outagesError: ApiError | undefined }) {
  const { failures, maintenance } = useMemo(() => classify(checks, rows), [checks, rows]);
  // Only a page's first two watches block, so this one follows the services.
  const warnings = useChecks('warning');
  const warned = rows.map(({ states }) => states.warning).join();
  useEffect(() => {
    if (warnings.value !== undefined) warnings.refresh();
  }, [warned]);
  const problems = useMemo(
    () => [...failures, ...(warnings.value?.checks ?? [])],
    [failures, warnings.value],
  );
  const worstFirst = useMemo(
    () => causesOf(problems, rows, new Set()).flatMap((cause) => cause.checks),
    [problems],
  );
  const changes = useHealthChanges(problems, [...worstFirst, ...maintenance]);
  const diagnosis = useDiagnosis(problems, rows, changes);
  const { causes, flapping, services } = diagnosis;
  const current = useMemo(() => ({ failures, services }), [failures, services]);
  const down = services.filter(isDown).map(({ name }) => name);
  return (
    <div class="overview">
      <Totals current={current} flapping={new Set(flapping.map(instanceKeyOf)).size} />
      <FailureChart current={current} />
      <FailingServices services={services} causes={causes} />
      <section class="causes">
        <h2>Causes</h2>
        <Loaded live={warnings}>
          {() => (
            <Causes
              diagnosis={diagnosis}
              changes={changes}
              isPartial={isPartial}
              outagesError={outagesError}
            />
          )}
        </Loaded>
      </section>
      <div>
        {down.length > 0 && <Dependents down={down} />}
        <LatestChanges anchor={anchorOf(causes, changes, services)} />
        {maintenance.length > 0 && <Maintenance checks={maintenance} changes={changes} />}
      </div>
    </div>
  );
}

function Totals({ current, flapping }: { current: CurrentFailures; flapping: number }) {
  const { href } = useScope();
  const { services } = current;
  // The list of instances leaves out the servers' own service.
  const sum = (count: (service: ServiceRow) => number) =>
    services.reduce((total, service) => total + (service.name === 'consul' ? 0 : count(service)), 0);
  const down = services.filter(isDown).length;
  const degraded = services.filter(({ state }) => state === 'critical').length - down;
  const [ofServices, ofInstances] = [href('services'), href('instances')];
  const large = [
    [down, 'service', 'down', 'down', `${ofServices}?filter=health:down`],
    [degraded, 'service', 'degraded', 'critical', `${ofServices}?filter=health:degraded`],
    [failingInstances(current), 'instance', 'critical', 'critical', `${ofInstances}?status=critical`],
    [sum(({ states }) => states.warning), 'instance', 'warning', 'warning', `${ofInstances}?status=warning`],
  ] as const;
  const small = [
    [sum(({ inMaintenance }) => inMaintenance), 'in maintenance', 'maintenance'],
    [sum(({ states }) => states.pending), 'pending', 'pending'],
    [sum(({ states }) => states.unchecked), 'without a check', 'unchecked'],
  ] as const;
  return (
    <section class="totals" aria-label="Totals">
      {large.map(([count, unit, state, look, link]) => (
        <a key={state} class={count > 0 ? look : ''} href={link}>
          <strong>{numbers.format(count)}</strong> {count === 1 ? unit : `${unit}s`} {state}
        </a>
      ))}
      <div class="actions">
        <a href={ofServices}>{pluralize(services.length, 'service')}</a>
        <a href={ofInstances}>
          {pluralize(
            sum(({ instances }) => instances),
            'instance',
          )}
        </a>
        {flapping > 0 && <span>{pluralize(flapping, 'instance')} flapping</span>}
        {small.map(
          ([count, words, status]) =>
            count > 0 && (
              <a key={status} href={`${ofInstances}?status=${status}`}>
                {pluralize(count, 'instance')} {words}
              </a>
            ),
        )}
      </div>
    </section>
  );
}

/** Limits the degraded services, to leave room for the causes. Services that are down are always shown. */
const SHOWN_DEGRADED = 10;
/** This many services with one instance are listed here as well as with their cause. */
const MAX_REPEATED = 2;

function FailingServices({
  causes,
  services,
}: {
  causes: readonly Cause[];
  services: readonly ServiceRow[];
}) {
  const { href } = useScope();
  // With one service name per host, this list would repeat the causes and push them off the screen.
  const singles = causes
    .filter(({ status }) => status === 'critical')
    .flatMap((cause) => cause.services.filter((row) => row.instances === 1 && isDown(row)));
  const named = new Set(singles.length > MAX_REPEATED ? singles.map(({ name }) => name) : []);
  const failing = services
    .filter(({ name, state }) => state === 'critical' && !named.has(name))
    .sort(worstServiceFirst);
  if (failing.length === 0) return null;
  const shown = failing.slice(0, failing.filter(isDown).length + SHOWN_DEGRADED);
  return (
    <section class="failing">
      <h2>
        Failing services <span class="quiet">and their instances</span>
      </h2>
      <ul>
        {shown.map((service) => (
          <li key={service.name}>
            <ServiceLink service={service} />
          </li>
        ))}
        {failing.length > shown.length && (
          <li>
            <a href={`${href('services')}?filter=health:degraded`}>
              {pluralize(failing.length - shown.length, 'more service')}
            </a>
          </li>
        )}
      </ul>
    </section>
  );
}

const SHOWN_CHANGES = 6;
const SHOWN_MAINTENANCE = 12;
const SAME_END_MS = 60_000;

function LatestChanges({ anchor }: { anchor: Anchor }) {
  const { href } = useScope();
  const { error, rows: loaded } = usePrecedingChanges({ anchor, count: SHOWN_CHANGES });
  // A worse cause reloads the list. The previous one stays meanwhile, so that the page does not jump.
  const shown = useRef({ changes: loaded ?? [], untilMs: anchor.untilMs });
  if (loaded !== undefined) shown.current = { changes: loaded, untilMs: anchor.untilMs };
  const { changes, untilMs } = shown.current;
  if (changes.length === 0) return <Unread of={{ 'recent changes': error }} />;
  const until = untilMs === undefined ? '' : `?until=${new Date(untilMs).toISOString()}`;
  return (
    <section class="latest">
      <div class="label-row">
        <h2>{untilMs === undefined ? 'Recent' : 'Preceding'} changes</h2>
        <a href={href('timeline') + until}>All changes</a>
      </div>
      <ChangeList items={changes} />
    </section>
  );
}

/** One row per node, and per service, reason, end and author. */
function Maintenance({ checks, changes }: { checks: readonly Check[]; changes: HealthChanges | undefined }) {
  const { href } = useScope();
  // The writes of one bulk action get slightly different ends.
  const sharedEnds = new Map<string | undefined, number>();
  let firstMs = 0;
  for (const end of [...new Set(checks.flatMap((check) => check.end ?? []))].sort()) {
    if (Date.parse(end) - firstMs > SAME_END_MS) firstMs = Date.parse(end);
    sharedEnds.set(end, firstMs);
  }
  const groups = Map.groupBy(checks, (check) =>
    [
      check.service || `\n${check.node}`,
      check.notes,
      sharedEnds.get(check.end),
      changes?.ofCheck(check).by,
    ].join('\n'),
  );
  return (
    <section class="planned">
      <h2>Maintenance</h2>
      <Rows items={[...groups]} step={SHOWN_MAINTENANCE}>
        {([key, group]) => {
          const { end, node = '', notes, service = '' } = group[0] ?? {};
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
                  <Until end={end} />
                </p>
                <p class="quiet">
                  <Since onset={changes && sortedOnsets(group, changes)[0]} />
                </p>
              </div>
            </li>
          );
        }}
      </Rows>
    </section>
  );
}
