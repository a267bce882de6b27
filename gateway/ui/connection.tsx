/**
 * The banner that says why the page is not current, and how old its data is. While it is in the document, `app.css`
 * replaces every green with grey.
 */

import { useEffect, useLayoutEffect, useReducer } from 'preact/hooks';
import { explain, parseJson } from './api.ts';
import { span } from './format.ts';
import type { Live } from './live.ts';
import { useLive, useNow } from './scope.ts';
import type { Freshness, Watches } from './watches.ts';

/** Interval plus timeout is under 3 s, which bounds the time until an outage is shown. */
const POLLING = { everyMs: 1000, timeoutMs: 1900 };

export function Connection({ watches, isExpired }: { watches: Watches; isExpired: boolean }) {
  const leader = useLive({ path: '/v1/status/leader', ...POLLING }, parseJson);
  const [, redraw] = useReducer((count: number) => count + 1, 0);
  useLayoutEffect(() => {
    // The page's watches have started since this component rendered.
    redraw(undefined);
    return watches.onLag(() => redraw(undefined));
  }, [watches]);
  const outage = outageOf(leader);
  useEffect(() => {
    if (outage === undefined) watches.retry();
  }, [watches, outage]);
  const freshness = watches.freshness();
  const problem = isExpired ? 'Your sign-in has expired.' : (outage ?? problemOf(freshness));
  if (problem !== undefined)
    return (
      <p class="outdated trouble" role="alert">
        <strong>{problem}</strong> <Age sinceMs={freshness.sinceMs} />
      </p>
    );
  return freshness.lag === undefined ? null : (
    <p class="outdated updating">
      Updating… <Age sinceMs={freshness.sinceMs} />
    </p>
  );
}

function outageOf({ error, value }: Live<unknown>): string | undefined {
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
