/** The services that are down although no check shows it: removed while failing or in use, or pending for too long. */

import { useEffect, useMemo, useRef } from 'preact/hooks';
import { COUNTING_OFF } from '../../../shared/consumers/describe.ts';
import {
  type RemovedService,
  removalText,
  removedInUse,
} from '../../../shared/consumers/removed-services.ts';
import { isCurrent, OUTAGES_PATH } from '../../../shared/health/outages.ts';
import { failureReason } from '../../../shared/health/output-summary.ts';
import type { Outage } from '../../../shared/model/ui.ts';
import { type ApiError, parseJson } from '../api.ts';
import { Note, Since, StatusIcon } from '../components/parts.tsx';
import { errorIfNoValue } from '../components/unread.tsx';
import { byName, pluralize, timeOf } from '../format.ts';
import { type CurrentOutage, readServices, type ServiceRow } from '../model.ts';
import { useLive, useNow, useScope } from '../scope.ts';
import { useConsumers } from './use-consumers.ts';

interface WithOutages<T> {
  /** Undefined while loading. */
  readonly value: T | undefined;
  /** Why `value` may lack outages. */
  readonly error: ApiError | undefined;
}

/**
 * Returns the current outages.
 *
 * @param state they are read again when it changes
 */
export function useOutages(state = ''): WithOutages<readonly CurrentOutage[]> {
  const live = useLive(
    { path: OUTAGES_PATH, query: { dc: useScope().dc } },
    (response) => parseJson(response) as Outage[],
  );
  const shown = useRef(state);
  useEffect(() => {
    if (shown.current !== state) live.refresh();
    shown.current = state;
  }, [live, state]);
  const nowMs = useNow();
  const { error, list } = useConsumers('', true);
  const failed = (live.value ?? (live.error && []))?.filter((outage) => isCurrent(outage, nowMs));
  const inUse = (list ? removedInUse(list) : [])
    .filter(({ Service }) => !failed?.some((outage) => outage.Service === Service))
    .map((removed) => ({ Service: removed.Service, Node: '', removed }));
  const current = failed && [...inUse, ...failed];
  // Counting is off on purpose, and the page of each service says so.
  const listError = list !== undefined || error?.message.includes(COUNTING_OFF) ? undefined : error;
  return {
    value: useMemo(() => current, [JSON.stringify(current)]),
    error: errorIfNoValue(live) ?? listError,
  };
}

/** Adds the outages to their services. The previous outages bridge the time between a removal and the next ones. */
export function useWithOutages(rows: readonly ServiceRow[] | undefined): WithOutages<ServiceRow[]> {
  const unavailable = rows
    ?.filter(isUnavailable)
    .map(({ inMaintenance, name, state }) => [name, state, inMaintenance > 0]);
  const { error, value: outages } = useOutages(`${rows?.length} ${unavailable}`);
  const value = useMemo(() => {
    if (rows === undefined || outages === undefined) return undefined;
    const byService = new Map(outages.map((outage) => [outage.Service, outage]));
    const registered = new Set(rows.flatMap(({ name, sidecars }) => [name, ...sidecars]));
    const removed = outages.flatMap(({ Service: Name }) =>
      registered.has(Name) ? [] : { Name, ProxyFor: /(.+)-sidecar-proxy$/.exec(Name)?.[1] },
    );
    return [...rows, ...readServices(removed)]
      .map((row): ServiceRow => {
        const outage = isUnavailable(row) ? byService.get(row.name) : undefined;
        // The list of consumers lags behind a new registration.
        if (outage === undefined || (outage.removed && row.instances > 0)) return row;
        return { ...row, outage, state: 'critical', output: row.output || (outage.Removal?.Output ?? '') };
      })
      .sort((a, b) => byName(a.name, b.name));
  }, [rows, outages]);
  return { error, value };
}

function isUnavailable({ healthy, states }: ServiceRow): boolean {
  return healthy + states.warning === 0;
}

/** Rows for the overview's list of causes. */
export function OutageCauses({ services }: { services: readonly ServiceRow[] }) {
  const { href } = useScope();
  const nowMs = useNow();
  const outages = services.flatMap(({ outage }) => (outage && outage.FromMs !== 0 ? outage : []));
  if (outages.length === 0) return null;
  return (
    <ul class="rows outages">
      {outages.map(({ FromMs = 0, Removal, removed, Service }) => (
        <li class="row" key={Service}>
          <StatusIcon status="critical" />
          <div class="main">
            <p>
              <a class="title" href={href('services', Service)}>
                {Service}
              </a>{' '}
              {removed && removalText(removed, timeOf(removed.Time, nowMs))}
              {!removed &&
                (Removal ? 'was removed while failing' : 'has had no check result for ten minutes')}
              {Removal?.Output && (
                <>
                  : <strong>{failureReason(Removal.Output)}</strong>
                </>
              )}
            </p>
            {removed ? (
              <UndoRemoval {...removed} />
            ) : (
              <span class="quiet">
                {Removal && 'gone '}
                <Since onset={{ timeMs: Removal?.TimeMs ?? FromMs, isBefore: false }} />
              </span>
            )}
          </div>
        </li>
      ))}
    </ul>
  );
}

export function RemovalNote({ Output, TimeMs, UntilMs }: NonNullable<Outage['Removal']>) {
  const nowMs = useNow();
  return (
    <Note status="critical" title={`Down: removed while failing at ${timeOf(TimeMs, nowMs)}`}>
      {Output && `Last failure: ${failureReason(Output)}. `}
      Agents remove an instance automatically after its <code>DeregisterCriticalServiceAfter</code>. The
      service counts as down until an instance is healthy, or until {timeOf(UntilMs, nowMs)}.
    </Note>
  );
}

export function InUseNote(removed: RemovedService) {
  return (
    <Note
      status="critical"
      title={`Down: ${removed.Service} ${removalText(removed, timeOf(removed.Time, useNow()))}`}
    >
      <UndoRemoval {...removed} />, register the service again, or remove it from its clients.
    </Note>
  );
}

function UndoRemoval({ FirstIndex, Index, Instances, Service }: RemovedService) {
  const selectors = { service: Service, 'min-index': `${FirstIndex}`, 'max-index': `${Index}` };
  return (
    <a class="undo" href={`${useScope().href('timeline', 'undo')}?${new URLSearchParams(selectors)}`}>
      Review or undo {pluralize(Instances, 'deregistration')}
    </a>
  );
}
