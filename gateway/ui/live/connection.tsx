/**
 * The banner that says why the page is not current, and how old its data is. While it is in the document, `app.css`
 * replaces every green with grey.
 */

import { useEffect, useLayoutEffect, useReducer } from 'preact/hooks';
import { explain, parseJson } from '../api.ts';
import { span } from '../format.ts';
import { useLive, useNow } from '../scope.ts';
import type { Live } from './live.ts';
import { MissingServers } from './missing-servers.tsx';
import type { Freshness, Watches } from './watches.ts';

/** Interval plus timeout is under 3 s, which bounds the time until an outage is shown. */
const POLLING = { everyMs: 1000, timeoutMs: 1900, isProbe: true } as const;

interface ConnectionProps {
  readonly watches: Watches;
  /** The page's datacenter, unless it is the agent's own. */
  readonly remote: string | undefined;
}

export function Connection({ watches, remote }: ConnectionProps) {
  const leader = useLive(
    { path: '/v1/status/leader', query: { dc: remote, stale: true }, ...POLLING },
    // A stored response names a leader that the gateway cannot reach.
    (response) => (response.isStale ? null : parseJson(response)),
  );
  useUpdates(watches);
  const outage = outageOf(leader);
  useEffect(() => {
    if (outage === undefined) watches.retry();
  }, [watches, outage]);
  const freshness = watches.freshness();
  const problem = outage ?? problemOf(freshness);
  const waiting = watches.isWriteLate() ? 'Your change is waiting for a response. ' : '';
  if (problem !== undefined)
    return (
      <p class="outdated trouble" role="alert">
        <strong>{problem}</strong> {leader.value === '' && !leader.error && !remote && <MissingServers />}
        {waiting}
        <Age sinceMs={freshness.sinceMs} />
      </p>
    );
  return freshness.lag === undefined && waiting === '' ? null : (
    <p class="outdated updating">
      {waiting || (
        <>
          Updating… <Age sinceMs={freshness.sinceMs} />
        </>
      )}
    </p>
  );
}

/** While it is in the document, `app.css` greys the all-clear message. */
export function PartialView({ watches }: { watches: Watches }) {
  useUpdates(watches);
  if (!watches.isPartial()) return null;
  return (
    <p class="partial" role="note">
      <strong>Partial view.</strong> This page leaves out what your token may not read.
    </p>
  );
}

function useUpdates(watches: Watches): void {
  const [, redraw] = useReducer((count: number) => count + 1, 0);
  useLayoutEffect(() => {
    // The page's watches have started since this component rendered.
    redraw(undefined);
    return watches.onLag(() => redraw(undefined));
  }, [watches]);
}

function outageOf({ error, value }: Live<unknown>): string | undefined {
  if (error === undefined && value === null) return 'The cluster cannot be reached.';
  if (error === undefined) return value === '' ? 'The cluster has no leader.' : undefined;
  return error.status === 0 ? 'No response from the agent.' : `${explain(error).title}.`;
}

function problemOf({ error, lag }: Freshness): string | undefined {
  if (error !== undefined) return `Part of this page could not be updated. ${explain(error).title}.`;
  if (lag === 'stale') return 'The leader has not confirmed this data.';
  return lag === 'late' ? 'Part of this page is waiting for a response.' : undefined;
}

function Age({ sinceMs }: Pick<Freshness, 'sinceMs'>) {
  const nowMs = useNow(1000);
  if (sinceMs === undefined) return null;
  return (
    <>
      Showing data from {new Date(sinceMs).toLocaleTimeString('en-GB')}, {span(nowMs - sinceMs)} ago.
    </>
  );
}
