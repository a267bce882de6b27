/** Tells which voters must start before a leader can be elected. */

import type { Member } from '../../../../shared/model/agent.ts';

export interface RaftServer {
  readonly ID: string;
  readonly Node: string;
  readonly Address: string;
  readonly Voter: boolean;
}

const ALIVE = 1;

/** @returns undefined if no voter is known */
export function describeMissingVoters(
  servers: readonly RaftServer[],
  members: readonly Member[],
): string | undefined {
  const voters = servers.filter(({ Voter }) => Voter);
  if (voters.length === 0) return undefined;
  const list = (some: readonly RaftServer[]): string =>
    some
      .map(({ Address, Node }) => `${Node} (${Address})`)
      .sort()
      .join(', ');
  const down = voters.filter(
    ({ ID }) => !members.some(({ Status, Tags }) => Tags.id === ID && Status === ALIVE),
  );
  const quorum = Math.floor(voters.length / 2) + 1;
  const needed = quorum - (voters.length - down.length);
  // A token without `node:read` sees no members, and gossip takes some seconds to notice a crash.
  if (needed <= 0 || members.length === 0)
    return `${quorum} of these voters must run and reach each other: ${list(voters)}`;
  return needed === down.length ? `start ${list(down)}` : `start at least ${needed} of ${list(down)}`;
}
