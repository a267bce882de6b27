/** Lists the services that are down, as the `ServiceDown` alert and the web UI define it. */

import { ageText } from '../../../../shared/consumers/describe.ts';
import { isCurrent, OUTAGES_PATH } from '../../../../shared/health/outages.ts';
import type { Outage } from '../../../../shared/model/ui.ts';
import type { ApiClient } from '../../../cli-runtime/api-client.ts';
import { printable } from '../../../cli-runtime/table.ts';
import { capped, type FindingKind } from './finding.ts';

export const SERVICE_DOWN: FindingKind = {
  name: 'service-down',
  severity: 'warning',
  when: 'An instance of a service fails and none is healthy, or a removed service is still looked up. A failure counts for an hour after an automatic removal.',
  remedy:
    '`proconsul history SERVICE` shows what failed. `DeregisterCriticalServiceAfter` removes failing instances automatically, and they must register again. If a service was retired on purpose, stop the clients that `proconsul consumers SERVICE` shows.',
  find: ({ downServices = [], failingLookups }) =>
    capped([...(failingLookups?.removed ?? []), ...downServices]),
};

export interface Outages {
  /** A description by service name. */
  readonly down: ReadonlyMap<string, string>;
  /** ACLs have hidden a service. */
  readonly isFiltered: boolean;
}

export async function readOutages(client: ApiClient, nowMs: number): Promise<Outages> {
  const response = await client.send({ method: 'GET', path: OUTAGES_PATH });
  const text = new TextDecoder().decode(response.bytes);
  const current = (JSON.parse(text) as Outage[]).filter((outage) => isCurrent(outage, nowMs));
  return {
    down: new Map(current.map((outage) => [outage.Service, printable(describe(outage, nowMs))])),
    isFiltered: response.headers.get('x-consul-results-filtered-by-acls') === 'true',
  };
}

function describe({ Removal, Service }: Outage, nowMs: number): string {
  const name = JSON.stringify(Service);
  if (Removal === undefined) return `${name} is down`;
  return `${name} is down, and was removed while failing ${ageText(new Date(Removal.TimeMs).toISOString(), nowMs)} ago`;
}
