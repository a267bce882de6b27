/** Names the servers that an election lacks. */

import { parseJson } from '../api.ts';
import { byName } from '../format.ts';
import { type Fields, type RaftPeer, readPeers, records, text } from '../model.ts';
import { useLive } from '../scope.ts';

const POLLING = { everyMs: 500, isConfiguration: true } as const;

export function MissingServers() {
  const peers = useLive({ path: '/v1/operator/raft/configuration', ...POLLING }, (response) =>
    readPeers(parseJson(response)),
  );
  const pool = useLive({ path: '/v1/internal/proconsul/pool', ...POLLING }, (response) => ({
    servers: records(parseJson(response)).filter(({ role }) => role === 'server'),
    isComplete: !response.isPartial,
  }));
  const known = pool.value ?? (pool.error && { servers: [], isComplete: false });
  return <>{known && describeMissing(peers.value ?? [], known.servers, known.isComplete)} </>;
}

/**
 * @param peers empty without `operator:read`
 * @param servers as gossip knows them
 * @param isComplete whether a voter that `servers` lacks is missing, and not just hidden from the token
 */
export function describeMissing(
  peers: readonly RaftPeer[],
  servers: readonly Fields[],
  isComplete: boolean,
): string {
  const voters = peers.filter(({ isVoter }) => isVoter);
  const nameOf = ({ address, node }: RaftPeer) => (node === '(unknown)' ? address : node);
  const silent = servers.filter(
    ({ id, isSuspect, status }) =>
      (isSuspect === true || status !== 'alive') &&
      (status !== 'left' || voters.some((voter) => voter.id === id)),
  );
  const unknown = voters.filter((voter) => isComplete && !servers.some(({ id }) => id === voter.id));
  const missing = [...silent.map(({ node }) => text(node)), ...unknown.map(nameOf)].sort(byName);
  const quorum = (voters.length >> 1) + 1;
  return [
    missing.length > 0 && `Not responding: ${missing.join(', ')}.`,
    voters.length > 0 && `An election needs ${quorum} of ${voters.map(nameOf).join(', ')}.`,
  ]
    .filter(Boolean)
    .join(' ');
}
