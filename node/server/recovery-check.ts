/** Keeps a recovery from dropping the servers of a cluster that works, as that of a copied disk would. */

import { type Clock, sleep } from '../../shared/env.ts';
import type { RaftPeer } from '../raft/types.ts';
import type { ConnectionPool } from '../rpc/connection-pool.ts';
import { statusLeader } from '../rpc/endpoints.ts';
import { requestOf } from '../rpc/messages.ts';

/** Lost machines may not even refuse a connection. */
const TIMEOUT_MS = 3000;
const REQUEST = requestOf('read', statusLeader.name, {}, { datacenter: '', token: '' });

/**
 * @param otherSurvivors may have been recovered already, so one of them may lead
 * @throws Error if a dropped server has another leader
 */
export async function requireLostLeader(
  dropped: readonly RaftPeer[],
  otherSurvivors: readonly RaftPeer[],
  pool: ConnectionPool,
  clock: Clock,
): Promise<void> {
  const probes = dropped.map(async ({ address }) => {
    // A lost server is expected to fail.
    const response = await pool.call(address, REQUEST).catch(() => undefined);
    const leader = response?.kind === 'read' ? response.reply.value : '';
    if (leader === '' || otherSurvivors.some((survivor) => survivor.address === leader)) return;
    throw new Error(
      `refused to recover: the cluster still has a leader at ${leader}, whose later writes would be dropped. ` +
        'Delete raft/peers.json to cancel the recovery, or stop the other servers first. Recover a copy only where it cannot reach them.',
    );
  });
  await Promise.race([Promise.all(probes), sleep(clock, TIMEOUT_MS)]);
}
