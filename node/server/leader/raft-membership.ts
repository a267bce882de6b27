/** Keeps Raft's configuration in step with the servers that gossip shows. Used by the leader only. */

import { repeat, type Timer } from '../../../shared/env.ts';
import { refused } from '../../../shared/errors.ts';
import { logRetried } from '../../../shared/failure-log.ts';
import { NS_PER_MS } from '../../../shared/formats/durations.ts';
import { SUPPORTED_LEVEL } from '../../../shared/wire/protocol-level.ts';
import { quorumOf } from '../../raft/core/configuration.ts';
import { duplicateIdText } from '../../raft/driver/errors.ts';
import type { MembershipChange, NodeId, RaftPeer } from '../../raft/types.ts';
import { memberOfPeer, type ServerMember } from '../../rpc/server-members.ts';
import { replicationRefusal } from '../admission.ts';
import { LevelGate, levelRaised } from '../level-gate.ts';
import type { LeaderContext } from './leader-context.ts';

const PROMOTION_CHECK_MS = 1000;
/** A learner that was silent for longer is not stable. */
const MAX_SILENCE_MS = 2000;

/** Invariant: at most one change is in progress, and `#caughtUpSinceMs` holds only learners. */
export class RaftMembership {
  readonly #options: LeaderContext;
  readonly #levels: LevelGate;
  readonly #caughtUpSinceMs = new Map<NodeId, number>();
  #last: Promise<void> = Promise.resolve();
  #isStopped = false;
  #timer: Timer | undefined;

  constructor(parts: LeaderContext) {
    this.#options = parts;
    this.#levels = new LevelGate(parts);
  }

  start(): void {
    this.#timer = repeat(this.#options.env.clock, PROMOTION_CHECK_MS, async () => {
      await this.#settleVotes();
      await this.raiseLevel();
    });
  }

  /** Raises the cluster's protocol level once every Raft member supports a higher one. Never rejects. */
  async raiseLevel(): Promise<void> {
    if (this.#levels.level >= SUPPORTED_LEVEL) return;
    const { log, propose } = this.#options;
    try {
      await this.#serialized(async () => {
        const level = this.#levels.commonLevel();
        if (this.#isStopped || level <= this.#levels.level) return;
        await propose(levelRaised({ level }));
        log.info('raised the protocol level of the cluster', { level });
      });
    } catch (error) {
      if (!this.#isStopped) logRetried(log, 'failed to raise the protocol level', error);
    }
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  /** Adds a live server as a learner, or updates its address. Rejects with a `ConsulError`. */
  async add(server: ServerMember): Promise<void> {
    const { log, nodeId: ownId, raft } = this.#options;
    if (server.id === '') return;
    this.#refuseClone(server);
    if (server.id === ownId) return this.#moveSelf(server.address);
    if (this.#options.isLeaving(server.id) || this.#refuses(server)) return;
    if (
      server.bootstrap &&
      this.#options.servers().some((other) => other.bootstrap && other.id !== server.id)
    ) {
      log.error(
        'Two nodes are in bootstrap mode. Only one node should be in bootstrap mode, not adding Raft peer.',
      );
      return;
    }
    const peers = raft.status().peers;
    if (peers.some((peer) => peer.id === server.id && peer.address === server.address)) return;
    const holder = peers.find((peer) => peer.address === server.address && peer.id !== server.id);
    if (holder !== undefined) await this.#vacate(holder);
    // Freeing the address may have removed this server, in which case it rejoins as a learner.
    const isVoter = raft.status().peers.find((peer) => peer.id === server.id)?.isVoter ?? false;
    await this.#serialized(async () => {
      // The level may have risen while this change was queued.
      if (this.#refuses(server)) return;
      await raft.changeMembership({
        kind: 'add',
        peer: { id: server.id as NodeId, address: server.address, isVoter },
      });
      log.info('added raft peer', { server: server.name, address: server.address, voter: isVoter });
    });
  }

  /** @throws ConsulError if another live member has the ID and its address in the Raft configuration */
  #refuseClone({ address, id, name }: ServerMember): void {
    const { raft, servers } = this.#options;
    const configured = raft.status().peers.find((peer) => peer.id === id)?.address;
    const original = servers().find(
      (each) => each.id === id && each.status === 'alive' && each.address === configured,
    );
    if (original !== undefined && original.name !== name && original.address !== address)
      throw refused(duplicateIdText(id, original.address, address));
  }

  #refuses({ id, name, protocolLevel }: ServerMember): boolean {
    const refusal =
      replicationRefusal(this.#options, this.#options.security) ?? this.#levels.refusalOf(id, protocolLevel);
    if (refusal !== undefined) this.#options.log.error(refusal, { server: name });
    return refusal !== undefined;
  }

  /** Updates the leader's own address after a restart. */
  async #moveSelf(address: string): Promise<void> {
    const { log, nodeId: ownId, raft } = this.#options;
    const { peers } = raft.status();
    const self = peers.find((peer) => peer.id === ownId);
    if (self === undefined || self.address === address) return;
    const holder = peers.find((peer) => peer.address === address && peer.id !== ownId);
    if (holder !== undefined) await this.#vacate(holder);
    await this.#change({ kind: 'add', peer: { ...self, address } });
    log.info('updated own address in the Raft configuration', { address });
  }

  /**
   * Frees an address that another server now uses. If the previous holder is alive elsewhere, it keeps its
   * vote at its new address. If that is taken too, as in an address swap, it is removed and rejoins through
   * `add`.
   */
  async #vacate(holder: RaftPeer): Promise<void> {
    const { log, nodeId: ownId, raft } = this.#options;
    const isTaken = (address: string) => raft.status().peers.some((peer) => peer.address === address);
    const live = this.#options.servers().find(({ id, status }) => id === holder.id && status === 'alive');
    if (live !== undefined && live.address !== holder.address) {
      // The leader must not remove itself, so the holder of its new address is displaced instead.
      if (holder.id === ownId) return this.#moveSelf(live.address);
      if (!isTaken(live.address)) {
        await this.#change({ kind: 'add', peer: { ...holder, address: live.address } });
        log.info('updated address of raft peer', { server: live.name, address: live.address });
        return;
      }
    }
    if (holder.id === ownId) throw refused(`address ${holder.address} is the leader's own`);
    log.info('removing server with duplicate address', { address: holder.address });
    await this.#change({ kind: 'remove', id: holder.id });
  }

  /** Removes a server that has left, except the leader itself. Rejects with a `ConsulError`. */
  async remove(id: string): Promise<void> {
    if (id === this.#options.nodeId) return;
    const peer = this.#options.raft.status().peers.find((known) => known.id === id);
    if (peer === undefined) return;
    // The same server under a new name: the old name has left, the server has not.
    if (this.#options.servers().some((server) => server.id === id && server.status === 'alive')) return;
    this.#options.log.info('removing server by ID', { id });
    await this.#change({ kind: 'remove', id: peer.id });
  }

  #change(change: MembershipChange): Promise<void> {
    return this.#serialized(() => this.#options.raft.changeMembership(change));
  }

  /** Membership and level changes never overlap, so no server is added below the level. */
  #serialized(work: () => Promise<void>): Promise<void> {
    const done = this.#last.then(work);
    this.#last = done.catch(() => {});
    return done;
  }

  async #settleVotes(): Promise<void> {
    try {
      await this.#demote();
      for (const peer of this.#stableLearners()) {
        this.#options.log.info('Promoting server to voter', { server: peer.id });
        await this.#change({ kind: 'add', peer: { ...peer, isVoter: true } });
      }
    } catch (error) {
      if (!this.#isStopped) logRetried(this.#options.log, 'failed to promote or demote a server', error);
    }
  }

  /** Demotes a voter that restarted as a read replica, once the other voters form a live quorum. */
  async #demote(): Promise<void> {
    const { log, nodeId: ownId, raft } = this.#options;
    const { peers, progress } = raft.status();
    const replicas = new Set(
      this.#options.servers().flatMap(({ id, isNonVoter }) => (isNonVoter ? [id] : [])),
    );
    const demotable = peers.filter(({ id, isVoter }) => isVoter && replicas.has(id));
    // The leader goes last: it transfers leadership, and its successor demotes it.
    const peer = demotable.find(({ id }) => id !== ownId) ?? demotable[0];
    if (peer === undefined) return;
    const rest = peers.filter(({ id, isVoter }) => isVoter && id !== peer.id);
    const isLive = ({ id }: RaftPeer) =>
      id === ownId || (progress.get(id)?.lastContactMs ?? Number.POSITIVE_INFINITY) <= MAX_SILENCE_MS;
    if (rest.length === 0 || rest.filter(isLive).length < quorumOf(rest.length)) return;
    if (peer.id === ownId) return raft.transferLeadership();
    log.info('Demoting read replica to non-voter', { server: peer.id });
    await this.#change({ kind: 'add', peer: { ...peer, isVoter: false } });
  }

  #stableLearners(): readonly RaftPeer[] {
    const { env, raft } = this.#options;
    const { MaxTrailingLogs, ServerStabilizationTime } = this.#options.settings();
    const nowMs = env.clock.monotonicMs();
    const status = raft.status();
    const servers = this.#options.servers();
    const stable: RaftPeer[] = [];
    for (const peer of status.peers) {
      const progress = status.progress.get(peer.id);
      const server = memberOfPeer(servers, peer);
      const isCaughtUp =
        !peer.isVoter &&
        server?.status === 'alive' &&
        !server.isNonVoter &&
        progress !== undefined &&
        // A learner that has never responded counts as contacted when it was added.
        progress.matchIndex > 0 &&
        progress.matchIndex + MaxTrailingLogs >= status.lastLogIndex &&
        progress.lastContactMs <= MAX_SILENCE_MS;
      if (!isCaughtUp) {
        this.#caughtUpSinceMs.delete(peer.id);
        continue;
      }
      const sinceMs = this.#caughtUpSinceMs.get(peer.id) ?? nowMs;
      this.#caughtUpSinceMs.set(peer.id, sinceMs);
      if (nowMs - sinceMs >= ServerStabilizationTime / NS_PER_MS) stable.push(peer);
    }
    return stable;
  }
}
