/** The cluster page's lists of the busiest callers and the largest key prefixes. */

import type { VNode } from 'preact';
import { LOAD_DELAY, type LoadTable, loadTables } from '../../../shared/callers/busiest.ts';
import type { ClusterLoad } from '../../../shared/model/load.ts';
import { explain, parseJson } from '../api.ts';
import { Scroll } from '../components/scroll.tsx';
import { Unread } from '../components/unread.tsx';
import { useLive, useScope } from '../scope.ts';

/** Agents report every 30 s, and each request makes the leader read all keys. */
const POLL_MS = 15_000;

export function ClusterLoadLists({ ifDenied }: { ifDenied: VNode }) {
  const { value, error } = useLive(
    // A failure concerns only these lists, and does not mark the page as outdated.
    {
      path: '/v1/operator/load',
      query: { dc: useScope().dc },
      everyMs: POLL_MS,
      isConfiguration: true,
      withoutLeader: 'fail',
    },
    (response) => parseJson(response) as ClusterLoad,
  );
  if (error !== undefined && explain(error).isAboutToken) return ifDenied;
  if (error !== undefined) return <Unread of={{ 'the load': error }} />;
  if (value === undefined) return <p class="quiet loading">Loading…</p>;
  return (
    <section class="consumers load">
      {value.Addresses.length === 0 && <p>No caller has been reported.</p>}
      {loadTables(value).map((each) => (
        <List key={each.title} {...each} />
      ))}
      {[LOAD_DELAY, ...value.Gaps].map((gap) => (
        <p key={gap} class="quiet">
          {gap}
        </p>
      ))}
    </section>
  );
}

function List({ title, head, rows }: LoadTable) {
  return (
    <>
      <h3>{title}</h3>
      <Scroll label={title}>
        <table>
          <thead>
            <tr>
              {head.map((name) => (
                <th key={name}>{name}</th>
              ))}
            </tr>
          </thead>
          <tbody>
            {rows.map((row) => (
              <tr key={row[0]}>
                {head.map((name, i) => (
                  <td key={name} data-title={name}>
                    {row[i]}
                  </td>
                ))}
              </tr>
            ))}
          </tbody>
        </table>
      </Scroll>
    </>
  );
}
