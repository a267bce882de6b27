/** A server belongs to the cluster whose Raft log it holds. It refuses and reports other clusters, and never yields to one. */

import {
  type ClusterIdentity,
  describeCluster,
  formatReport,
  isSameCluster,
  parseIdentity,
} from '../../../shared/cluster-identity.ts';
import { textHash } from '../../../shared/collections/text-hash.ts';
import { type Random, randomInt } from '../../../shared/env.ts';
import { joinHostPort } from '../../../shared/formats/go-errors.ts';
import type { Hello } from '../../../shared/wire/hello.ts';
import type { ServerMember } from '../server-members.ts';
import { OwnCluster } from './own-cluster.ts';
import type { ProbedServer } from './probe.ts';

/** How long an unrelated server is watched after its last refusal. One wrong join must not raise the alert. */
const WATCH_MS = 120_000;
const DEPARTED_CHECK_MS = 15_000;
/** The time that client agents need to follow. It ends before the leader's first periodic reconciliation. */
const ARRIVAL_MS = 50_000;

type Peer = Pick<ServerMember, 'address' | 'id'>;
export type ForeignServer = ProbedServer & { readonly identity: ClusterIdentity };

export class ServerCluster extends OwnCluster {
  #hasStartedEmpty = true;
  #openedMs = this.nowMs();
  #recoveringMs = Number.NEGATIVE_INFINITY;
  #foreign: readonly ForeignServer[] = [];
  #departedCheckMs = this.nowMs();

  /** The refused servers that responded to the last survey. */
  get foreignServers(): readonly ForeignServer[] {
    return this.#foreign;
  }

  /** Whether gossip may still lack client agents, because they belonged to another cluster when this server started. */
  get awaitsClients(): boolean {
    return this.isRecovering || (this.hasRefused && this.nowMs() - this.#openedMs < ARRIVAL_MS);
  }

  /** Whether a recovery is uncommitted, or so recent that client agents may not have followed it. */
  get isRecovering(): boolean {
    return this.record?.recovering !== undefined || this.nowMs() - this.#recoveringMs < ARRIVAL_MS;
  }

  override get recentRefusal(): string | undefined {
    const [server] = this.#foreign;
    if (server === undefined) return super.recentRefusal;
    return this.conflict(
      `Server ${server.name ? `'${server.name}' at ` : ''}${server.address}`,
      server.identity,
    );
  }

  greeting(): Partial<Hello> {
    const { datacenter, env, nodeId: from, nodeName: node } = this.options;
    if (this.record === undefined && !this.#hasStartedEmpty) return {};
    const cluster = this.identity ? formatReport(this.identity, env.clock.nowMs()) : 'empty';
    return { cluster, datacenter, from, node };
  }

  /** Call once Raft is open. @returns whether the server may bootstrap a cluster */
  opened(hasState: boolean): boolean {
    const isMoved = this.record?.isMoved === true;
    this.#hasStartedEmpty = !hasState;
    this.#openedMs = this.nowMs();
    if (!hasState && !isMoved) this.update(undefined);
    return !isMoved;
  }

  /** Call with the identity in the replicated state, which is older than the stored one while the log is replayed. */
  applied(identity: ClusterIdentity): void {
    const stored = this.record?.identity;
    if (this.record?.recovering !== undefined) this.#recoveringMs = this.nowMs();
    if (stored?.id !== identity.id || identity.recoveries > stored.recoveries || !this.isForeign(identity))
      this.update({ identity });
  }

  /**
   * Forks the cluster. The count rises once until a leader commits it.
   *
   * @param former the membership before the recovery
   * @throws Error if the cluster still works at one of the addresses, or the identity cannot be saved
   */
  async recover(survivors: readonly Peer[], former: readonly Peer[]): Promise<void> {
    const { env, probe, store } = this.options;
    const { record } = this;
    if (record === undefined) return;
    const recovering = forkOf(
      record.identity,
      survivors.map(({ id, address }) => `${id}@${address}`),
      env.random,
    );
    for (const { hasLeader, identity, leader } of await probe(
      [...former, ...survivors].map((peer) => peer.address),
    ))
      if (hasLeader && identity?.id === recovering.id && !isSameCluster(identity, recovering))
        throw new Error(
          `refused to recover: the cluster still has a leader at ${leader} (${describeCluster(identity)}). ` +
            'Delete raft/peers.json to cancel the recovery, or stop the other servers first. Recover a copy only where it cannot reach them. ' +
            'Survivors of one recovery need the same peers.json and the same release.',
        );
    await store.save({ ...record, recovering });
    this.update({ ...record, recovering });
  }

  /** A server without an identity takes that of its first Raft peer. @returns the reason to refuse the peer */
  raftProblem(peerId: string, address: string, announced: string | undefined): string | undefined {
    const identity = parseIdentity(announced);
    if (identity === undefined) return undefined;
    // Only the log shows whether the peer's recovery is committed.
    if (this.record === undefined)
      this.update({ identity, recovering: identity.recoveries > 0 ? identity : undefined });
    if (!this.isForeign(identity)) return undefined;
    this.noteRefused(address);
    return this.refuse(`Raft peer ${peerId}`, identity, [peerId]);
  }

  /** A server with a log behind the join addresses. Without one, `isComplete` tells whether all of them responded. */
  async serverToJoin(): Promise<{ readonly address: string | undefined; readonly isComplete: boolean }> {
    const { joinAddresses, lan, nodeId, probe } = this.options;
    const { members, isComplete } = await lan().peek((await joinAddresses?.()) ?? []);
    const listed = this.serversAmong(members.filter(({ tags }) => tags.id !== nodeId));
    const servers = await probe(listed.keys());
    const found = servers.find(({ hasLeader, identity }) => identity !== undefined || hasLeader);
    // Before level 6, only a leader shows that a server has a log, and the election may be under way.
    return { address: found?.address, isComplete: isComplete && servers.length === 0 };
  }

  /** Two sides of a split soon stop contacting each other, so a fork or a former member is watched while it responds. */
  async survey(): Promise<void> {
    if (this.nowMs() - this.#departedCheckMs >= DEPARTED_CHECK_MS) await this.#checkDeparted();
    if (this.refused.size === 0 && this.#foreign.length === 0) return;
    const { lan, probe } = this.options;
    this.#foreign = (await probe(this.refused.keys())).filter(
      (server): server is ForeignServer => server.identity !== undefined && this.isForeign(server.identity),
    );
    const listed = this.serversAmong(lan().members());
    for (const { address, identity, name } of this.#foreign)
      if (identity.id === this.raftIdentity?.id || (name !== undefined && listed.get(address)?.name === name))
        this.noteRefused(address);
    for (const [address, { atMs }] of [...this.refused])
      if (this.nowMs() - atMs > WATCH_MS) this.refused.delete(address);
  }

  /** A recreated server without join addresses contacts no peer, and gossip forgets it once autopilot has removed it. */
  async #checkDeparted(): Promise<void> {
    const { lan, probe } = this.options;
    this.#departedCheckMs = this.nowMs();
    const departed = this.serversAmong(lan().members(), ['failed', 'left']);
    for (const { address, identity, name } of await probe(departed.keys())) {
      const member = departed.get(address);
      if (member === undefined || member.name !== name || identity === undefined || !this.isForeign(identity))
        continue;
      // Both sides refuse this join, and thereby learn of each other.
      lan()
        .join([joinHostPort(member.address, member.port)], true)
        .catch(() => undefined);
    }
  }
}

/**
 * The identity after a recovery. Several survivors derive it from what they share. A sole one draws it at random, so
 * that a drill differs from a real recovery of the same disk.
 *
 * @param prefix further values on which the survivors must agree
 */
export function forkOf(
  identity: ClusterIdentity,
  survivors: readonly string[],
  random: Random,
  prefix: readonly number[] = [],
): ClusterIdentity {
  const hash =
    survivors.length > 1 ? textHash([...prefix, ...survivors.toSorted()].join()) : randomInt(random, 2 ** 30);
  return { ...identity, recoveries: identity.recoveries + 1, survivors: hash };
}
