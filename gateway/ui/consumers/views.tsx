/** Who uses a service: on its page, on the overview while it is down, and before its last instance is removed. */

import { useEffect, useState } from 'preact/hooks';
import { emptiedServices } from '../../../shared/apply/emptied.ts';
import {
  ageText,
  COUNTING_OFF,
  callersText,
  callerText,
  coverageOf,
  failureText,
  LOOKUPS_NOT_CALLS,
  removalWarnings,
} from '../../../shared/consumers/describe.ts';
import { CATALOG_DEFINITIONS_PATH } from '../../../shared/http/definition-paths.ts';
import type { Consumer } from '../../../shared/model/consumers.ts';
import type { InstanceDefinition } from '../../../shared/model/instance-definition.ts';
import { type CallApi, parseJson } from '../api.ts';
import { type ConsumersState, readList, useConsumers } from '../catalog/use-consumers.ts';
import { Scroll } from '../components/scroll.tsx';
import { Unread } from '../components/unread.tsx';
import { byName, numbers, withLocalTimes } from '../format.ts';
import { useNow, useScope } from '../scope.ts';
import { ConsumerGraph } from './graph.tsx';

const MAX_ROWS = 50;
const MAX_DOWN = 12;
const TIMEOUT_MS = 10_000;

/** @param isBrief collapses the table */
export function ServiceConsumers({ service, isBrief }: { service: string; isBrief?: boolean }) {
  const state = useConsumers(service);
  const { list } = state;
  return (
    <section class="consumers">
      <h2>Consumers</h2>
      {list && <ConsumerGraph service={service} list={list} />}
      {list?.Consumers.length === 0 && <p>No consumer is known.</p>}
      {list && list.Consumers.length > 0 && (
        <details open={!isBrief}>
          <summary>Addresses and tokens</summary>
          <ConsumerTable consumers={list.Consumers} />
        </details>
      )}
      <Coverage {...state} />
    </section>
  );
}

function ConsumerTable({ consumers }: { consumers: readonly Consumer[] }) {
  const nowMs = useNow();
  return (
    <Scroll label="Consumers">
      <table>
        <thead>
          <tr>
            {['Caller', 'Address', 'Token accessor', 'Protocol'].map((title) => (
              <th key={title}>{title}</th>
            ))}
            <th class="number">Lookups/min</th>
            <th class="number">Watchers</th>
            <th>Last seen</th>
          </tr>
        </thead>
        <tbody>
          {consumers.slice(0, MAX_ROWS).map((each, i) => (
            <tr key={i}>
              <td data-title="Caller">{callerText(each) || '–'}</td>
              <td data-title="Address">{each.Address || '–'}</td>
              <td data-title="Token" title={each.Accessor}>
                {each.Accessor.slice(0, 8) || '–'}
              </td>
              <td data-title="Protocol">{each.IsQuery ? `${each.Protocol} (prepared)` : each.Protocol}</td>
              <td data-title="Lookups/min" class="number">
                {numbers.format(each.PerMinute)}
              </td>
              <td data-title="Watchers" class="number">
                {numbers.format(each.Watchers)}
              </td>
              <td data-title="Last seen">{ageText(each.LastSeen, nowMs)} ago</td>
            </tr>
          ))}
        </tbody>
      </table>
      {consumers.length > MAX_ROWS && (
        <p class="quiet">
          <code>proconsul consumers</code> lists {consumers.length - MAX_ROWS} more.
        </p>
      )}
    </Scroll>
  );
}

function Coverage({ list, error }: ConsumersState) {
  const nowMs = useNow();
  if (error?.message.includes(COUNTING_OFF))
    return <p class="quiet">Consumers could not be determined: {COUNTING_OFF}.</p>;
  if (error !== undefined) return <Unread of={{ consumers: error }} />;
  if (list === undefined) return <p class="quiet loading">Loading…</p>;
  const [since, ...gaps] = coverageOf(list, nowMs).map((line) => withLocalTimes(line, nowMs));
  return (
    <div class="coverage quiet">
      <p>
        {since} {LOOKUPS_NOT_CALLS}
      </p>
      {gaps.map((gap) => (
        <p key={gap}>{gap}</p>
      ))}
    </div>
  );
}

/** @param down the names of the services without a healthy instance */
export function Dependents({ down }: { down: readonly string[] }) {
  const { href } = useScope();
  const state = useConsumers('');
  const nowMs = useNow();
  const needed = (state.list?.Dependencies ?? []).filter(
    ({ Service, Caller }) => down.includes(Service) && Caller !== Service,
  );
  const groups = [...Map.groupBy(needed, ({ Service }) => Service)].sort(([a], [b]) => byName(a, b));
  return (
    <section class="dependents">
      <h2>Dependent services</h2>
      {state.list && groups.length === 0 && <p>No consumer of a service that is down is known.</p>}
      <ul>
        {groups.slice(0, MAX_DOWN).map(([service, dependencies]) => (
          <li key={service}>
            <a href={href('services', service)}>{service}</a>{' '}
            <span class="quiet">is down and looked up by</span> {callersText(dependencies)}
          </li>
        ))}
        {groups.length > MAX_DOWN && <li class="quiet">and {groups.length - MAX_DOWN} more services</li>}
      </ul>
      {state.list === undefined || state.error !== undefined ? (
        <Coverage {...state} />
      ) : (
        <details class="quiet">
          <summary>
            Based on the lookups of the last {ageText(state.list.Since, nowMs)}
            {state.list.Gaps.length > 0 && ', with gaps'}
          </summary>
          <Coverage {...state} />
        </details>
      )}
    </section>
  );
}

/** What the removal means for the consumers, or undefined while they are read. */
export function useRemovalWarnings(instances: readonly InstanceDefinition[]): string[] | undefined {
  const { call, clock } = useScope();
  const [warnings, setWarnings] = useState<string[]>();
  useEffect(() => {
    const read = async (path: string) => readList(await call({ path, timeoutMs: TIMEOUT_MS }));
    void readNamesakes(call, instances)
      .then((all) => removalWarnings(emptiedServices(all, instances), read, clock.nowMs()))
      .catch((error: unknown) => [`Consumers could not be determined: ${failureText(error)}.`])
      .then((lines) =>
        setWarnings([
          ...lines.slice(0, MAX_DOWN).map((line) => withLocalTimes(line, clock.nowMs())),
          ...(lines.length > MAX_DOWN ? [`And ${lines.length - MAX_DOWN} more warnings.`] : []),
        ]),
      );
  }, [call, instances]);
  return warnings;
}

/** Reads at least the instances of the same services. */
async function readNamesakes(
  call: CallApi,
  instances: readonly InstanceDefinition[],
): Promise<InstanceDefinition[]> {
  const [name = '', other] = new Set(instances.map(({ Definition }) => Definition.Name));
  const query = other === undefined ? { 'service-name': name } : {};
  const response = await call({ path: CATALOG_DEFINITIONS_PATH, query, timeoutMs: TIMEOUT_MS });
  return parseJson(response) as InstanceDefinition[];
}
