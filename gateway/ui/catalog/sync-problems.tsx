/** Marks the instances whose status is not current, whose agent cannot update the catalog, or of which that is unknown. */

import { useMemo } from 'preact/hooks';
import { reasonText } from '../../../shared/health/unknown-health.ts';
import { AbsenceError, type ApiResponse, parseJson } from '../api.ts';
import { errorUnlessUnsupported } from '../components/unread.tsx';
import { type Fields, records, text } from '../model.ts';
import { useLive, useScope } from '../scope.ts';
import { useLocalDatacenter } from './local-datacenter.ts';
import { useUnknownHealth } from './unknown-health.tsx';

export interface SyncProblem {
  readonly status: 'warning' | 'none';
  readonly label: string;
  readonly reason: string;
  readonly isAgentDown?: true;
}

/** Returns undefined for an agent that syncs, and before the first response or timeout. */
export type SyncProblemOf = (node: string, id: string, hasAgent: boolean) => SyncProblem | undefined;

const POLL = { path: '/v1/internal/proconsul/pool', everyMs: 5000, timeoutMs: 5000 };

/** Agents announce their sync problems in gossip, which works while the catalog does not hear from them. */
export function useSyncProblems(): SyncProblemOf {
  const { dc } = useScope();
  const local = useLocalDatacenter();
  const pool = useLive(POLL, readAgents);
  const { entries, error } = useUnknownHealth();
  const frozen = useMemo(
    () => new Map(entries.flatMap((entry) => entry.ServiceIDs.map((id) => [`${entry.Node}\n${id}`, entry]))),
    [entries],
  );
  return (node, id, hasAgent) => {
    const entry = frozen.get(`${node}\n${id}`);
    if (entry !== undefined)
      return {
        status: 'warning',
        label: 'Not current',
        reason: `This is the last known status: ${reasonText(entry)}.`,
      };
    if (errorUnlessUnsupported(error) !== undefined)
      return unknown('Whether this status is current could not be read.');
    // Without the list of agents, the page says so once instead of on each instance.
    if (!hasAgent || pool.error instanceof AbsenceError) return undefined;
    if (local.value !== undefined && local.value !== dc)
      return unknown(`Only the agents and gateways of ${dc} know whether its agents can sync.`);
    if (
      pool.error !== undefined ||
      pool.value === null ||
      (local.value === undefined && local.error !== undefined)
    )
      return unknown('The state of the agents could not be read.');
    return pool.value && problemOf(node, pool.value.get(node.toLowerCase()));
  };
}

/** The label, with the reason as its tooltip. */
export function SyncBadge({
  problem,
  isFollowed,
}: {
  problem: SyncProblem | undefined;
  isFollowed: boolean;
}) {
  return problem === undefined ? null : (
    <span class={`badge ${problem.status}`} title={problem.reason}>
      {problem.label}
      {isFollowed && ' · '}
    </span>
  );
}

/** Returns the agents by lower-case name, or null without a current list. */
function readAgents(response: ApiResponse): ReadonlyMap<string, Fields> | null {
  if (response.isStale === true) return null;
  return new Map(records(parseJson(response)).map((agent) => [text(agent.node).toLowerCase(), agent]));
}

function problemOf(node: string, agent: Fields | undefined): SyncProblem | undefined {
  if (agent === undefined)
    return unknown('Its agent is not a known member, or the token cannot read its node.');
  if (agent.status !== 'alive') return { ...unknown(`Agent ${node} does not respond.`), isAgentDown: true };
  if (agent.isSyncRefused === true) return cannotSync(`The servers refuse updates from agent ${node}`);
  return agent.isSyncStalled === true ? cannotSync(`Updates from agent ${node} reach no server`) : undefined;
}

function cannotSync(cause: string): SyncProblem {
  const reason = `${cause}, so this instance may be out of date. The agent's log names the updates.`;
  return { status: 'warning', label: 'Agent cannot sync', reason };
}

function unknown(reason: string): SyncProblem {
  return { status: 'none', label: 'Sync status unknown', reason };
}
