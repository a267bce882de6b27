/** Reads and prints the busiest callers and the largest key prefixes. */

import { LOAD_DELAY, loadTables } from '../../../../shared/callers/busiest.ts';
import { type ClusterLoad, SUSTAINED } from '../../../../shared/model/load.ts';
import { printable, table } from '../../../cli-runtime/table.ts';
import type { ClusterFacts } from './facts.ts';
import type { FindingKind } from './finding.ts';

export const CALLER_OVERLOAD: FindingKind = {
  name: 'caller-overload',
  severity: 'warning',
  when: `At least ${SUSTAINED.delayed} requests from one address waited for more than 100 ms in each of the last ${SUSTAINED.reports} report intervals.`,
  remedy:
    '`proconsul doctor -load` shows its token. Fix the program, or stop it with `proconsul acl token delete`. Before you delete a token or block an address, check that it is not that of a proxy, NAT gateway or DNS forwarder: all programs behind it would fail.',
  find: ({ load }: ClusterFacts): string[] =>
    (load?.Addresses ?? [])
      .filter(({ IsSustained }) => IsSustained)
      .map(({ Address }) =>
        printable(`${Address || 'a caller'} sends more requests than the cluster can serve`),
      ),
};

export function loadReport(load: ClusterLoad): string {
  const tables = loadTables(load).map(({ title, head, rows }) => `\n${title}:\n${table(head, ...rows)}`);
  return [...tables, ...[LOAD_DELAY, ...load.Gaps].map((gap) => `\n${printable(gap)}\n`)].join('');
}
