/** A server belongs to the cluster whose Raft log it holds, and exchanges Raft messages with no other. */

import {
  type ClusterIdentity,
  type ClusterReport,
  describeCluster,
  parseIdentity,
  relationOf,
} from '../../../shared/cluster-identity.ts';
import { textHash } from '../../../shared/collections/text-hash.ts';
import type { PoolMember } from '../server-members.ts';
import { identitiesOf, OwnCluster } from './own-cluster.ts';

/** Invariant: a recovery is announced only once a leader has committed it, so an abandoned one drops no server. */
export class ServerCluster extends OwnCluster {
  #hasStartedEmpty = true;
  /** The recovery that this server took no part in, until it has set its data aside. */
  #missed: ClusterIdentity | undefined;
  #onDropped: (() => void) | undefined;

  /** The identity that Raft peers must share. */
  get raftIdentity(): ClusterIdentity | undefined {
    return this.record?.recovering ?? this.identity;
  }

  report(): ClusterReport | undefined {
    const { identity } = this;
    if (identity !== undefined) return { identity, aliveMs: this.options.clock.nowMs() };
    return this.#hasStartedEmpty ? 'empty' : undefined;
  }

  /**
   * Call once Raft is open.
   *
   * @param onDropped must stop Raft and call `setAside`
   * @returns whether the server may bootstrap a cluster
   */
  opened(hasState: boolean, onDropped: () => void): boolean {
    const wasDropped = this.record?.wasDropped === true;
    this.#hasStartedEmpty = !hasState;
    if (!hasState && !wasDropped && this.record !== undefined) this.update(undefined);
    this.#onDropped = onDropped;
    this.observe(this.options.members());
    return !wasDropped;
  }

  /** Call with the identity in the replicated state, which is older than the stored one while the log is replayed. */
  applied(identity: ClusterIdentity): void {
    const { record } = this;
    if (record?.identity.id !== identity.id) this.#adopt(identity);
    else if (identity.recoveries > record.identity.recoveries) this.#adopt(identity);
  }

  /** Raises the recovery count, once until a leader commits it. Rejects if it cannot be saved. */
  async recover(survivorIds: readonly string[]): Promise<void> {
    const { record } = this;
    if (record === undefined) return;
    const recoveries = record.identity.recoveries + 1;
    const recovering = { ...record.identity, recoveries, survivors: textHash(survivorIds.toSorted().join()) };
    await this.options.store.save({ ...record, recovering });
    this.update({ ...record, recovering });
  }

  observe(members: readonly PoolMember[]): void {
    for (const { identity } of identitiesOf(members)) this.#learn(identity);
  }

  /** A server without an identity takes that of its first Raft peer. @returns the reason to refuse the peer */
  raftProblem(peerId: string, announced: string | undefined): string | undefined {
    const [own, identity] = [this.raftIdentity, parseIdentity(announced)];
    if (identity === undefined) return undefined;
    if (own === undefined) this.#adopt(identity);
    else if (relationOf(own, identity) !== 'same') return this.refuse(`Raft peer ${peerId}`, identity, own);
    return undefined;
  }

  /** Makes a dropped server an empty member of the recovered cluster. Raft must be stopped. */
  async setAside(): Promise<void> {
    const { log, store } = this.options;
    const identity = this.#missed;
    if (identity === undefined) return;
    await this.close();
    const path = await store.setAside();
    log.warn(
      `${describeCluster(identity)} was recovered without this server, which rejoins with an empty log`,
      { former_data: path },
    );
    this.#missed = undefined;
    this.update({ identity, aliveMs: identity.createdMs, wasDropped: true });
    await this.close();
  }

  protected met(_address: string, report: ClusterReport): void {
    if (report !== 'empty') this.#learn(report.identity);
  }

  #learn(identity: ClusterIdentity): void {
    const [own, onDropped] = [this.raftIdentity, this.#onDropped];
    if (own === undefined || onDropped === undefined || relationOf(own, identity) !== 'recovered') return;
    this.#missed = identity;
    this.#onDropped = undefined;
    onDropped();
  }

  #adopt(identity: ClusterIdentity): void {
    this.update({ identity, aliveMs: identity.createdMs });
  }
}
