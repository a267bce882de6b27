/** Gracefully removes a server from Raft and the gossip pools, unless the others need it for their quorum. */

import { repeat, sleep } from '../../shared/env.ts';
import { refused, toConsulError } from '../../shared/errors.ts';
import { quorumOf } from '../raft/core/configuration.ts';
import type { NodeId, RaftNode, RaftPeer } from '../raft/types.ts';
import type { ReadOptions } from '../rpc/backend.ts';
import type { ConnectionPool } from '../rpc/connection-pool.ts';
import type { ReadEndpoint } from '../rpc/endpoint.ts';
import { sessionGet, statusLeader, statusPeers } from '../rpc/endpoints.ts';
import { requestOf } from '../rpc/messages.ts';
import { memberOfPeer, type ServerMember, serverMember } from '../rpc/server-members.ts';
import type { Leadership } from './leadership.ts';
import type { ServerOptions } from './options.ts';

/** Long enough for an election, and for gossip to suspect a server that has just gone silent. */
const QUORUM_WAIT_MS = 5000;
const REMOVAL_WAIT_MS = 5000;
const RESPONSE_MS = 1500;
const RECHECK_MS = 200;
const NO_SESSION = { id: '00000000-0000-0000-0000-000000000000' };

type LeaveOptions = Pick<ServerOptions, 'env' | 'lan' | 'leaveDrainTimeMs' | 'log' | 'nodeId' | 'wan'>;

/** A `silent` voter may only be cut off from this server, because gossip still reaches it. */
type VoterState = 'ready' | 'silent' | 'absent';

export class GracefulLeave {
  readonly #options: LeaveOptions;
  readonly #raft: RaftNode;
  readonly #pool: ConnectionPool;
  /** This server's RPC address. */
  readonly #address: string;
  #isConfirmed = false;

  constructor(options: LeaveOptions, raft: RaftNode, pool: ConnectionPool, address: string) {
    this.#options = options;
    this.#raft = raft;
    this.#pool = pool;
    this.#address = address;
  }

  /** Whether it is known that no other voter counts on this server any more. */
  get isConfirmed(): boolean {
    return this.#isConfirmed;
  }

  /** Changes nothing. @throws ConsulError if the other servers would lack a quorum */
  async check(): Promise<void> {
    const { clock } = this.#options.env;
    const endMs = clock.monotonicMs() + QUORUM_WAIT_MS;
    for (;;) {
      const isLast = clock.monotonicMs() >= endMs;
      const obstacle = await this.#obstacle(isLast);
      if (obstacle === undefined) return;
      if (isLast) throw refused(`the other servers would lack a quorum: ${obstacle}`);
      await sleep(clock, RECHECK_MS);
    }
  }

  /** A failed step is logged and does not stop the leave. */
  async run(leadership: Pick<Leadership, 'follow'>): Promise<void> {
    const following = repeat(this.#options.env.clock, RECHECK_MS, () => this.#findLeader(leadership));
    await this.#leave().finally(() => following.cancel());
  }

  /** A removed server hears from no leader, and would hold every request until it stops. */
  async #findLeader(leadership: Pick<Leadership, 'follow'>): Promise<void> {
    if (this.#raft.status().leader !== undefined) return;
    const ask = async (peer: RaftPeer): Promise<void> => {
      if ((await this.#read(peer, statusLeader, {})) === peer.address) leadership.follow(peer.address);
    };
    await Promise.allSettled(this.#otherVoters().map(ask));
  }

  async #leave(): Promise<void> {
    const { env, lan, leaveDrainTimeMs, log, wan } = this.#options;
    this.#isConfirmed = await this.#removeSelf();
    let endMs = Number.POSITIVE_INFINITY;
    // Leaving the pools takes seconds, after which the servers that could confirm the removal may have left too.
    const confirmed = this.#confirmRemoval(() => env.clock.monotonicMs() < endMs);
    if (wan !== undefined) await this.#attempt('failed to leave WAN Serf cluster', () => wan.leave());
    await this.#attempt('failed to leave LAN Serf cluster', () => lan.leave());
    endMs = env.clock.monotonicMs() + leaveDrainTimeMs + REMOVAL_WAIT_MS;
    await Promise.all([confirmed, sleep(env.clock, leaveDrainTimeMs)]);
    if (!this.#isConfirmed) log.warn('failed to leave raft configuration gracefully, timeout');
  }

  /** The leader removes a server that it has seen leave. This one may also be elected meanwhile. */
  async #confirmRemoval(hasTime: () => boolean): Promise<void> {
    while (!this.#isConfirmed && hasTime()) {
      this.#isConfirmed = (await this.#removeSelf()) || (await this.#isRemovedElsewhere());
      if (!this.#isConfirmed) await sleep(this.#options.env.clock, RECHECK_MS);
    }
  }

  async #obstacle(trustsGossip: boolean): Promise<string | undefined> {
    const { peers } = this.#raft.status();
    if (!peers.some(({ id, isVoter }) => isVoter && id === this.#options.nodeId)) return undefined;
    const voters = this.#otherVoters();
    if (voters.length === 0) {
      const learner = peers
        .flatMap((peer) => (peer.isVoter ? [] : (this.#memberOf(peer) ?? [])))
        .find(({ isNonVoter, status }) => status === 'alive' && !isNonVoter);
      return learner && `${learner.name} has no vote yet. Try again when it has one`;
    }
    const states = await Promise.all(voters.map((peer) => this.#stateOf(peer)));
    const counted = trustsGossip && states.includes('ready') ? ['ready', 'silent'] : ['ready'];
    const missing = voters.filter((_, i) => !counted.includes(states[i] ?? ''));
    const [available, quorum] = [voters.length - missing.length, quorumOf(voters.length)];
    if (available >= quorum) return undefined;
    const names = missing.map((peer) => this.#memberOf(peer)?.name ?? peer.address).join(', ');
    return `it takes ${quorum} of ${voters.length}, and these are down, leaving or without a leader: ${names}. Start them, or remove them with "proconsul force-leave NAME". A signal, as from "systemctl stop", stops this server and keeps it a member`;
  }

  async #stateOf(peer: RaftPeer): Promise<VoterState> {
    // A refused connection shows a stopped server seconds before gossip does.
    const leader = await this.#read(peer, statusLeader, {}).catch(() => '');
    const { name = '', status } = this.#memberOf(peer) ?? {};
    if (leader === '' || status === 'leaving' || status === 'left') return 'absent';
    if (leader !== undefined) return 'ready';
    return status === 'alive' && !this.#options.lan.isSuspect(name) ? 'silent' : 'absent';
  }

  /** Only a leader can do so. @returns whether this server's own log shows that no removal is outstanding */
  async #removeSelf(): Promise<boolean> {
    const { commitIndex, configurationIndex, peers, role } = this.#raft.status();
    const id = this.#options.nodeId as NodeId;
    if (this.#otherVoters().length === 0) return true;
    if (!peers.some((peer) => peer.id === id)) return configurationIndex <= commitIndex;
    const remove = () => this.#raft.changeMembership({ kind: 'remove', id });
    return role === 'leader' && this.#attempt('failed to remove ourself as raft peer', remove);
  }

  /** A removed server gets no more entries, so its own log may never show the commit. */
  async #isRemovedElsewhere(): Promise<boolean> {
    const confirms = async (peer: RaftPeer): Promise<boolean> => {
      const addresses = await this.#read(peer, statusPeers, {});
      if (!addresses?.length || addresses.includes(this.#address)) return false;
      // Any consistent read shows that the new configuration has a quorum. This one needs no permission.
      return (await this.#read(peer, sessionGet, NO_SESSION, 'consistent')) !== undefined;
    };
    const results = await Promise.allSettled(this.#otherVoters().map(confirms));
    return results.some((result) => result.status === 'fulfilled' && result.value);
  }

  /** @returns undefined if the peer does not respond in time */
  async #read<Args, Result>(
    { address }: RaftPeer,
    { name }: ReadEndpoint<Args, Result>,
    args: Args,
    consistency: ReadOptions['consistency'] = 'stale',
  ): Promise<Result | undefined> {
    const request = requestOf('read', name, args, { datacenter: '', token: '', consistency });
    const end = new AbortController();
    const response = await Promise.race([
      this.#pool.call(address, request, end.signal),
      sleep(this.#options.env.clock, RESPONSE_MS, end.signal),
    ]).finally(() => end.abort());
    // The endpoint's name fixes the type of its result.
    return response?.kind === 'read' ? (response.reply.value as Result) : undefined;
  }

  #otherVoters(): RaftPeer[] {
    return this.#raft.status().peers.filter(({ id, isVoter }) => isVoter && id !== this.#options.nodeId);
  }

  #memberOf(peer: RaftPeer): ServerMember | undefined {
    const servers = this.#options.lan.members().flatMap((member) => serverMember(member) ?? []);
    return memberOfPeer(servers, peer);
  }

  async #attempt(failure: string, step: () => Promise<unknown>): Promise<boolean> {
    try {
      await step();
      return true;
    } catch (error) {
      this.#options.log.error(failure, { error: toConsulError(error).message });
      return false;
    }
  }
}
