/** A banner that shows the age of the displayed data while the agent is unreachable or there is no leader. */

import { useRef } from 'preact/hooks';
import { parseJson } from './api.ts';
import { span } from './format.ts';
import { useLive, useNow, useScope } from './scope.ts';

/** Interval plus timeout is under 3 s, which bounds the time until the banner appears. */
const POLLING = { everyMs: 1000, timeoutMs: 1900 };

export function Connection() {
  const { clock } = useScope();
  const leader = useLive({ path: '/v1/status/leader', ...POLLING }, parseJson);
  const goodAtMs = useRef(clock.nowMs());
  const isGood = leader.error === undefined && leader.value !== '';
  if (isGood) goodAtMs.current = clock.nowMs();
  return isGood ? null : (
    <OutageBanner sinceMs={goodAtMs.current}>
      {leader.error === undefined ? 'The cluster has no leader.' : 'No response from the agent.'}
    </OutageBanner>
  );
}

function OutageBanner({ sinceMs, children }: { sinceMs: number; children: string }) {
  const nowMs = useNow(1000);
  return (
    <p class="trouble" role="alert">
      <strong>{children}</strong> Showing data from {new Date(sinceMs).toLocaleTimeString('en-GB')},{' '}
      {span(nowMs - sinceMs)} ago.
    </p>
  );
}
