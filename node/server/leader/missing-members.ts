/**
 * Rejoins the agents that the catalog lists and a new leader's gossip lacks. Servers that restart together may rejoin
 * only each other, and the leader would then reap every client agent, with its services and sessions.
 */

import { shuffle } from '../../../shared/env.ts';
import { messageOf } from '../../../shared/errors.ts';
import type { Node } from '../../../shared/model/catalog.ts';
import { VERSION_TAG } from '../../rpc/server-members.ts';
import { unknownNodes } from './catalog-reconciler.ts';
import type { LeaderContext } from './leader-context.ts';

/** One agent that kept running knows all others. */
const MAX_CONTACTS = 8;

/**
 * Contacts a random few of them in the background.
 *
 * @param onPostponed called for a running agent that still lists this server at another address
 */
export function rejoinMissingMembers(context: LeaderContext, onPostponed: () => void): void {
  const { cluster, env, lan, log, tables } = context;
  // After a recovery, the clients decide whether to follow.
  if (cluster?.isRecovering) return;
  // The catalog's addresses would not do: after a restore, they may be another installation's.
  const missing = unknownNodes(tables(), lan.members()).flatMap((node) => {
    const address = lan.recordedAddress(node.Node);
    return address === undefined ? [] : { address, node };
  });
  for (const { address, node } of shuffle(env.random, missing).slice(0, MAX_CONTACTS))
    rejoin(context, node, address, onPostponed).catch((error: unknown) =>
      log.debug('failed to rejoin member', { member: node.Node, error: messageOf(error) }),
    );
}

async function rejoin(
  { lan }: LeaderContext,
  node: Node,
  address: string,
  onPostponed: () => void,
): Promise<void> {
  const { members } = await lan.peek([address]);
  const self = lan.localMember();
  // The address may have been reused, or the machine may be back in Consul.
  const isSameAgent = members.some(
    ({ tags }) => tags.id?.toLowerCase() === node.ID.toLowerCase() && VERSION_TAG in tags,
  );
  if (!isSameAgent) return;
  // This server may run on a copy of a live server's data. If it has only moved, gossip will drop its former address.
  const isListedElsewhere = members.some(
    (each) => each.name === self.name && (each.address !== self.address || each.port !== self.port),
  );
  if (isListedElsewhere) onPostponed();
  else await lan.join([address], false);
}
