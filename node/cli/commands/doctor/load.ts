/** Reads and prints the busiest callers and the largest key prefixes. */

import {
  isEndpointUnsupported,
  LOAD_DELAY,
  LOAD_NEEDS_UPGRADE,
  loadTables,
} from '../../../../shared/callers/busiest.ts';
import { type ClusterLoad, LOAD_PATH } from '../../../../shared/model/load.ts';
import type { ApiClient } from '../../api-client.ts';
import { printable, table } from '../../table.ts';
import type { ClusterFacts } from './facts.ts';

/** Fewer in a report interval are a burst, such as a deploy. */
const MIN_DELAYED = 100;

export const CALLER_OVERLOAD = {
  name: 'caller-overload',
  when: `At least ${MIN_DELAYED} requests from one address waited for more than 100 ms in its own queues during the last report interval.`,
  remedy:
    '`proconsul doctor -load` shows its token. Fix the program, or stop it with `proconsul acl token delete`. Block a DNS client in the firewall.',
  find: ({ load }: ClusterFacts): string[] =>
    (load?.Addresses ?? [])
      .filter(({ Delayed }) => Delayed >= MIN_DELAYED)
      .map(({ Address }) =>
        printable(`${Address || 'a caller'} sends more requests than the cluster can serve`),
      ),
};

/** @returns undefined for an older cluster, unless the list is required */
export function readLoad(client: ApiClient, isRequired: boolean): Promise<ClusterLoad | undefined> {
  return client.get<ClusterLoad>(LOAD_PATH).catch((error: unknown) => {
    if (!isEndpointUnsupported(error)) throw error;
    if (isRequired) throw new Error(LOAD_NEEDS_UPGRADE);
    return undefined;
  });
}

export function loadReport(load: ClusterLoad): string {
  const tables = loadTables(load).map(({ title, head, rows }) => `\n${title}:\n${table(head, ...rows)}`);
  return [...tables, ...[LOAD_DELAY, ...load.Gaps].map((gap) => `\n${printable(gap)}\n`)].join('');
}
