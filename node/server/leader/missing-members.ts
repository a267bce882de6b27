/**
 * Looks for the agents that the catalog lists and a new leader's gossip lacks. Servers that restart together may rejoin
 * only each other, and the leader would then reap every client agent, with its services and sessions.
 */

import { shuffle, type Timer } from '../../../shared/env.ts';
import { messageOf } from '../../../shared/errors.ts';
import type { Node } from '../../../shared/model/catalog.ts';
import type { GossipMember, RecordedAddress } from '../../gossip/types.ts';
import { VERSION_TAG } from '../../rpc/server-members.ts';
import { unknownNodes } from './catalog-reconciler.ts';
import type { LeaderContext } from './leader-context.ts';

/** Time for the members to rejoin gossip, from the election or from their last sign of life. */
const REJOIN_MS = 5000;
/** The limit for running agents, which may first have to declare a server failed. A lone agent needs about 40 s. */
const MAX_REJOIN_MS = 90_000;
const EARLY_RETRY_MS = 500;
const LATE_RETRY_MS = 2000;
/** One agent that kept running knows all others. */
const MAX_CONTACTS = 8;

/** Invariant: between `start` and `stop`, a retry is scheduled while any node is awaited. */
export class MissingMembers {
  readonly #context: LeaderContext;
  readonly #onWaitEnded: () => void;
  /** When each agent that cannot be joined yet was last reported alive, by node ID. */
  readonly #seenMs = new Map<string, number>();
  /** The IDs of agents whose port is closed, which gossip takes longer to notice. */
  readonly #stopped = new Set<string>();
  #awaited: ReadonlySet<string> | 'all' = 'all';
  #lastResponder: string | undefined;
  #timer: Timer | undefined;

  /** @param onWaitEnded called when some nodes are no longer awaited */
  constructor(context: LeaderContext, onWaitEnded: () => void) {
    this.#context = context;
    this.#onWaitEnded = onWaitEnded;
  }

  start(): void {
    this.#round(this.#context.env.clock.monotonicMs());
  }

  stop(): void {
    this.#timer?.cancel();
  }

  isAwaited(node: Node): boolean {
    return this.#awaited === 'all' || this.#awaited.has(idOf(node));
  }

  #round(startMs: number): void {
    const { env, lan, log, tables } = this.#context;
    const nowMs = env.clock.monotonicMs();
    const isEarly = nowMs - startMs < REJOIN_MS;
    let missing = unknownNodes(tables(), lan.members()).filter((node) => this.isAwaited(node));
    if (!isEarly) {
      const before = this.#awaited;
      const isRunning = (node: Node) =>
        !this.#stopped.has(idOf(node)) && nowMs - (this.#seenMs.get(idOf(node)) ?? startMs) < REJOIN_MS;
      missing = nowMs - startMs < MAX_REJOIN_MS ? missing.filter(isRunning) : [];
      this.#awaited = new Set(missing.map(idOf));
      if (before === 'all' || before.size > missing.length) this.#onWaitEnded();
      if (missing.length === 0) return;
      if (before === 'all')
        log.info('waiting for running agents to rejoin', {
          count: missing.length,
          members: missing
            .slice(0, MAX_CONTACTS)
            .map(({ Node }) => Node)
            .join(' '),
        });
    }
    this.#timer = env.clock.setTimer(isEarly ? EARLY_RETRY_MS : LATE_RETRY_MS, () => this.#round(startMs));
    this.#contactSome(missing);
  }

  #contactSome(missing: readonly Node[]): void {
    const { cluster, env, lan, log } = this.#context;
    // After a recovery, the clients decide whether to follow.
    if (cluster?.isRecovering) return;
    // The catalog's addresses would not do: after a restore, they may be another installation's.
    const candidates = missing.flatMap((node) => {
      const recorded = lan.recordedAddress(node.Node);
      return recorded === undefined ? [] : { node, recorded };
    });
    const chosen = shuffle(env.random, candidates).filter(
      ({ node }, rank) => rank < MAX_CONTACTS || node.Node === this.#lastResponder,
    );
    for (const { node, recorded } of chosen)
      this.#contact(node, recorded).catch((error: unknown) =>
        log.debug('failed to rejoin member', { member: node.Node, error: messageOf(error) }),
      );
  }

  async #contact(node: Node, { address, isBeforeLeave }: RecordedAddress): Promise<void> {
    const { env, lan } = this.#context;
    const { isRefused, members } = await lan.peek([address]);
    if (isRefused) this.#stopped.add(idOf(node));
    else this.#stopped.delete(idOf(node));
    const self = lan.localMember();
    // The address may have been reused, or the machine may be back in Consul.
    if (!members.some(({ tags }) => tags.id?.toLowerCase() === idOf(node) && VERSION_TAG in tags)) return;
    if (isBeforeLeave && hasOnlyOtherServers(members, lan.members())) return;
    // This server may run on a copy of a live server's data. If it has only moved, gossip will drop its former address.
    const isListedElsewhere = members.some(
      (each) => each.name === self.name && (each.address !== self.address || each.port !== self.port),
    );
    // A server that has left never rejoins by itself. The clients find it through their join addresses.
    if (!isListedElsewhere && !isBeforeLeave) return void (await lan.join([address], false));
    this.#lastResponder = node.Node;
    const nowMs = env.clock.monotonicMs();
    for (const { tags } of members) if (tags.id) this.#seenMs.set(tags.id.toLowerCase(), nowMs);
  }
}

function idOf(node: Node): string {
  return node.ID.toLowerCase();
}

/** Whether an agent's member list shows that it has moved to another cluster. */
function hasOnlyOtherServers(listed: readonly GossipMember[], own: readonly GossipMember[]): boolean {
  const servers = listed.filter(({ tags }) => tags.role === 'consul');
  return servers.length > 0 && !servers.some((server) => own.some(({ tags }) => tags.id === server.tags.id));
}
