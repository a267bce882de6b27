/** Hooks that track the Raft leader and peers. */

import { parseJson } from '../api.ts';
import type { Live } from '../live/live.ts';
import { type RaftPeer, readPeers } from '../model.ts';
import { useLive, useScope } from '../scope.ts';

/** Polling interval for server state. It is short because leadership can change within seconds. */
export const SERVER_POLL_MS = 3000;

/** The Raft peers, including non-voters. */
export function usePeers(): Live<readonly RaftPeer[]> {
  const { dc } = useScope();
  const request = { path: '/v1/operator/raft/configuration', query: { dc }, everyMs: SERVER_POLL_MS };
  return useLive(request, (response) => readPeers(parseJson(response)));
}

/** The leader's RPC address, or '' while it is unknown. */
export function useLeader(): string {
  const { dc } = useScope();
  const leader = useLive({ path: '/v1/status/leader', query: { dc } }, parseJson);
  return typeof leader.value === 'string' ? leader.value : '';
}
