/** Raft log messages, worded as in Consul. */

import type { Logger } from '../../../shared/log.ts';
import type { Configuration } from '../core/configuration.ts';
import type { Notice } from '../core/outbox.ts';
import type { LogIndex, NodeId, RaftPeer, ReplicaCondition } from '../types.ts';
import type { Shortage } from '../wal/disk.ts';

/** `[{Suffrage:Voter ID:… Address:…} …]`, as Consul prints a configuration in logs and in `info`. */
export function formatServers(peers: readonly RaftPeer[]): string {
  const servers = peers.map(
    (peer) => `{Suffrage:${peer.isVoter ? 'Voter' : 'Nonvoter'} ID:${peer.id} Address:${peer.address}}`,
  );
  return `[${servers.join(' ')}]`;
}

export function logInitialConfiguration(log: Logger, configuration: Configuration): void {
  log.info('initial configuration', {
    index: configuration.index,
    servers: formatServers(configuration.peers),
  });
}

export function logFollower(log: Logger, address: string, leader: string): void {
  log.info('entering follower state', { follower: `Node at ${address} [Follower]`, leader });
}

export function logCondition(log: Logger, condition: ReplicaCondition, applied: LogIndex): void {
  if (condition === 'ok') log.info('serving stale reads again', { applied });
  else log.warn(`this server's state is ${condition}, forwarding stale reads to the leader`, { applied });
}

export function logShortage(log: Logger, shortage: Shortage | undefined, before: Shortage | undefined): void {
  if (shortage === 'space')
    log.error('disk is full: writes are not logged or acknowledged until space is freed');
  else if (shortage === 'descriptors')
    log.error('out of file descriptors: writes are not logged or acknowledged until some are free');
  else
    log.info(before === 'space' ? 'disk space is available again' : 'file descriptors are available again');
}

/**
 * @param address this server's address
 * @param addressOf returns a server's address, or '' if it is unknown
 */
export function logNotice(
  log: Logger,
  notice: Notice,
  address: string,
  addressOf: (id: NodeId | undefined) => string,
): void {
  switch (notice.kind) {
    case 'became-follower':
      logFollower(log, address, addressOf(notice.leader));
      return;
    case 'heartbeat-timeout':
      log.warn('heartbeat timeout reached, starting election', {
        'last-leader': addressOf(notice.lastLeader),
      });
      return;
    case 'became-candidate':
      log.info('entering candidate state', { node: `Node at ${address} [Candidate]`, term: notice.term });
      return;
    case 'won-election':
      log.info('election won', { tally: notice.tally });
      log.info('entering leader state', { leader: `Node at ${address} [Leader]` });
      return;
    case 'lost-quorum':
      log.warn('failed to contact quorum of nodes, stepping down');
      return;
    case 'no-known-peers':
      log.warn('no known peers, aborting election');
      return;
    case 'not-a-voter':
      log.warn('not part of stable configuration, aborting election');
      return;
    case 'transfer-aborted':
      log.warn('leadership transfer timed out', { id: notice.to });
      return;
    case 'peer-lost-entries':
      log.warn('a server has lost entries that it acknowledged, sending them again', {
        peer: addressOf(notice.id),
        acknowledged: notice.acknowledged,
      });
      return;
    case 'storage-stuck':
      log.warn('cannot write the log, giving up leadership');
      return;
    case 'configuration':
    case 'reads-confirmed':
    case 'reads-failed':
      return;
  }
}
