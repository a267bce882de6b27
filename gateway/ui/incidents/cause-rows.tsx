/** The list of causes, each with its reason, its services and its onset. */

import { useContext } from 'preact/hooks';
import { NOT_IN_CONSUL } from '../../../shared/model/api/support.ts';
import type { UnknownHealth } from '../../../shared/model/unknown-health.ts';
import { useHasAcls } from '../acl/acl.ts';
import type { ApiError } from '../api.ts';
import { parseJson } from '../api.ts';
import { CheckOutput } from '../catalog/check-output.tsx';
import { OutageCauses } from '../catalog/outages.tsx';
import { UnknownHealthRows, useUnknownHealth } from '../catalog/unknown-health.tsx';
import { Since, StatusIcon } from '../components/parts.tsx';
import { Rows } from '../components/rows.tsx';
import { errorIfNoValue, IsAbsenceStated, Unread } from '../components/unread.tsx';
import { type Cause, errorOf, instanceKeyOf, isDown, outagesOf, servicesOn } from '../diagnosis/causes.ts';
import { onsetOf } from '../diagnosis/preceding.ts';
import { selectionFragment } from '../diagnosis/selection.tsx';
import type { Separation } from '../diagnosis/separation.ts';
import type { Diagnosis } from '../diagnosis/use-diagnosis.ts';
import { byName, numbers, pluralize } from '../format.ts';
import type { HealthChanges } from '../history/health-changes.ts';
import type { Live } from '../live/live.ts';
import { readSuspectNodes, type ServiceRow } from '../model.ts';
import { useLive, useScope } from '../scope.ts';

export interface CausesProps {
  readonly diagnosis: Diagnosis;
  readonly changes: HealthChanges | undefined;
  /** Whether ACLs may have filtered the checks. */
  readonly isPartial: boolean;
  readonly outagesError: ApiError | undefined;
}

const SHOWN_CAUSES = 6;

export function Causes(props: CausesProps) {
  const suspects = useSuspectNodes();
  const { entries, error } = useUnknownHealth();
  return (
    <>
      <KnownCauses {...props} suspected={suspects.value ?? []} unknown={entries} />
      <Unread
        of={{
          'removed services': props.outagesError,
          'suspect nodes': errorIfNoValue(suspects),
          'outdated statuses': error,
        }}
      />
    </>
  );
}

interface KnownCausesProps extends CausesProps {
  readonly suspected: readonly string[];
  readonly unknown: readonly UnknownHealth[];
}

function KnownCauses({ diagnosis, changes, isPartial, suspected, unknown }: KnownCausesProps) {
  const { causes, flapping, services } = diagnosis;
  const { backend, href } = useScope();
  const suspects = suspected.filter(
    (node) =>
      !causes.some(
        ({ checks, status }) =>
          status === 'critical' && checks.some((check) => check.serviceId === '' && check.node === node),
      ),
  );
  const isCalm =
    unknown.length + causes.length + suspects.length + flapping.length === 0 && !services.some(isDown);
  if (isCalm && isPartial) return <NoVisibleFailures />;
  if (isCalm)
    return (
      <p class="calm" role="status">
        <span aria-hidden="true">✓</span>
        {backend.product === 'consul' ? <ConsulCalm /> : 'No check is critical.'}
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
      <CauseList diagnosis={diagnosis} changes={changes} count={SHOWN_CAUSES} />
      {unknown.length > 0 && <UnknownHealthRows entries={unknown} />}
    </>
  );
}

interface CauseListProps extends Pick<CausesProps, 'changes' | 'diagnosis'> {
  /** The number of rows shown at first. */
  readonly count: number;
  /** The list is on the page of its only service. */
  readonly isOfService?: boolean;
}

export function CauseList(props: CauseListProps) {
  const { count, diagnosis, isOfService } = props;
  const { causes, failure, flapping } = diagnosis;
  return (
    <>
      <Rows
        items={causes}
        step={count}
        pinned={isOfService ? 0 : causes.filter((cause) => outagesOf(cause) > 0).length}
      >
        {(cause) => <CauseRow key={`${cause.kind} ${cause.name} ${cause.status}`} {...props} cause={cause} />}
      </Rows>
      {flapping.length > 0 && <FlappingRows {...props} />}
      {failure !== undefined && <NotCompared failure={failure} />}
    </>
  );
}

/** One row per service, without a time or a count that would change with each flap. */
function FlappingRows({ count, diagnosis: { flapping, fragmentOf, services } }: CauseListProps) {
  const { href } = useScope();
  const groups = Map.groupBy(
    flapping.toSorted((a, b) => byName(a.service, b.service) || byName(a.serviceId, b.serviceId)),
    ({ service }) => services.find(({ sidecars }) => sidecars.includes(service))?.name ?? service,
  );
  return (
    <Rows items={[...groups]} step={count}>
      {([service, own]) => {
        const { size } = new Set(own.map(instanceKeyOf));
        return (
          <li class="row flapping" key={service}>
            <StatusIcon status="warning" />
            <p>
              <a class="title" href={href('services', service) + fragmentOf(own)}>
                {size === 1 ? own[0]?.serviceId : `${pluralize(size, 'instance')} of ${service}`}
              </a>{' '}
              {size === 1 ? 'is' : 'are'} flapping <span class="quiet">{own[0]?.reason}</span>
            </p>
          </li>
        );
      }}
    </Rows>
  );
}

/** The services that a row names before it links to the rest. Those that are down are always named. */
const NAMED_SERVICES = 12;

function NotCompared({ failure }: { failure: string }) {
  if (useContext(IsAbsenceStated) && failure === NOT_IN_CONSUL) return null;
  return <p class="quiet">Meta and tags were not compared: {failure}.</p>;
}

function CauseRow({ cause, changes, diagnosis, isOfService }: CauseListProps & { readonly cause: Cause }) {
  const { href } = useScope();
  const { checks, example, instances, kind, name, reason, separation, services, status } = cause;
  const named = services.slice(0, Math.max(separation ? BRIEF_ABOVE : NAMED_SERVICES, outagesOf(cause)));
  const agents = checks.filter(({ id }) => id === 'serfHealth');
  const isAgentDown = agents.length > 0;
  const down =
    agents.length === 1 ? `${agents[0]?.node} is down` : `${pluralize(agents.length, 'node')} are down`;
  const { size: errors } = new Set(kind === 'label' && !isAgentDown ? checks.map(errorOf) : []);
  const title = isAgentDown ? down : reason;
  const list = services.length === 1 ? href('services', services[0]?.name ?? '') : href('instances');
  const link =
    kind === 'node'
      ? href('nodes', name)
      : list + (separation ? selectionFragment(separation.failing) : diagnosis.fragmentOf(checks));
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
          {errors > 1 && ` and ${pluralize(errors - 1, 'other error')}`}
          {(kind === 'node' || kind === 'host') && !isAgentDown && ` on ${kind} ${name}`}
        </CheckOutput>
        <span class="quiet">
          <Since onset={changes && onsetOf(cause, changes)} />
        </span>
        <div class="affected">
          {separation ? (
            <SeparationText {...separation} link={link} />
          ) : (
            <a href={link}>{pluralize(instances, 'instance')}</a>
          )}{' '}
          {!isOfService &&
            named.map((service) => (
              <ServiceLink key={service.name} service={service} isBrief={services.length > BRIEF_ABOVE} />
            ))}
          {services.length > named.length && (
            <a href={link}>and {pluralize(services.length - named.length, 'more service')}</a>
          )}
        </div>
      </div>
    </li>
  );
}

function SeparationText({
  elsewhere,
  equals = [],
  failing,
  failingElsewhere,
  inside,
  label,
  link,
}: Separation & { readonly link: string }) {
  const share = (part: number, all: number) => `${numbers.format(part)} of ${numbers.format(all)}`;
  return (
    <p class="separation">
      <a class="title" href={link}>
        {label}
      </a>
      {equals.length > 0 && `, also ${equals.join(', ')}`}: {share(failing.length, inside)} instances failing,{' '}
      {share(failingElsewhere, elsewhere)} elsewhere
    </p>
  );
}

/** A row with more services than this shows only their names. */
const BRIEF_ABOVE = 4;

/** A service with its number of healthy instances. */
export function ServiceLink({ service, isBrief = false }: { service: ServiceRow; isBrief?: boolean }) {
  const { healthy, instances, name } = service;
  const down = isDown(service);
  const share = instances === 0 ? 'removed' : `${healthy} of ${instances} healthy`;
  return (
    <a class={down ? 'service down' : 'service'} href={useScope().href('services', name)}>
      <b>{name}</b> {((down && instances !== 1) || !isBrief) && `${down ? 'down, ' : ''}${share}`}
    </a>
  );
}

/** Nodes that gossip suspects but has not yet declared failed, which takes several seconds. */
function useSuspectNodes(): Live<readonly string[]> {
  return useLive({ path: '/v1/internal/proconsul/pool', everyMs: SUSPECT_POLL_MS }, (response) =>
    readSuspectNodes(parseJson(response)),
  );
}

const SUSPECT_POLL_MS = 1000;

/** Older versions of Consul do not say that ACLs have filtered a response. */
function ConsulCalm() {
  return <>No check {useHasAcls() !== false && 'that the token can read '}is critical.</>;
}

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
