/**
 * Autopilot's dead server cleanup: removes failed servers from gossip and Raft when that is safe. Runs only
 * on the leader.
 */

import { repeat, type Timer } from '../../../shared/env.ts';
import { logRetried } from '../../../shared/failure-log.ts';
import type { AutopilotSettings } from '../../../shared/model/autopilot.ts';
import type { RaftPeer } from '../../raft/types.ts';
import { serverMember } from '../../rpc/server-members.ts';
import type { LeaderContext } from './leader-context.ts';
import type { RaftMembership } from './raft-membership.ts';

const CHECK_INTERVAL_MS = 10_000;

/** Invariant: at most one check runs at a time. */
export class DeadServers {
  readonly #parts: LeaderContext;
  readonly #membership: Pick<RaftMembership, 'remove'>;
  #isChecking = false;
  #isStopped = false;
  #timer: Timer | undefined;

  constructor(parts: LeaderContext, membership: Pick<RaftMembership, 'remove'>) {
    this.#parts = { ...parts, log: parts.log.named('autopilot') };
    this.#membership = membership;
  }

  start(): void {
    this.#timer = repeat(this.#parts.env.clock, CHECK_INTERVAL_MS, () => this.check());
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  /** Removes the dead servers that are safe to remove. Failures are logged and retried by the next check. */
  async check(): Promise<void> {
    if (this.#isChecking || this.#isStopped || !this.#parts.settings().CleanupDeadServers) return;
    this.#isChecking = true;
    try {
      await this.#remove();
    } catch (error) {
      if (!this.#isStopped) logRetried(this.#parts.log, 'failed to remove dead server', error);
    } finally {
      this.#isChecking = false;
    }
  }

  async #remove(): Promise<void> {
    const { log, settings } = this.#parts;
    const { failedVoters, failedOthers, stale } = this.#dead();
    // Non-voters do not affect the quorum.
    for (const name of failedOthers) await this.#forceLeave(name);
    const removals = failedVoters.length + stale.length;
    if (removals === 0) return;
    const refusal = removalRefusal(this.#voters().length, removals, minVoters(settings()));
    if (refusal !== undefined) {
      log.debug('Failed to remove dead servers', { error: refusal });
      return;
    }
    for (const name of failedVoters) await this.#forceLeave(name);
    for (const { address, id } of stale) {
      if (this.#isStopped) return;
      log.info('Attempting removal of stale server', { server: `${id} (${address})` });
      await this.#membership.remove(id);
    }
  }

  /** Force-leaves a failed member. Reconciliation then removes it from the catalog and Raft. */
  async #forceLeave(name: string): Promise<void> {
    if (this.#isStopped) return;
    const { datacenter, lan, log, wan } = this.#parts;
    log.info('Attempting removal of failed server node', { name });
    await lan.forceLeave(name, false);
    const wanName = `${name}.${datacenter}`;
    if (wan?.members().some((member) => member.name === wanName && member.status === 'failed'))
      await wan.forceLeave(wanName, false);
  }

  #dead(): { failedVoters: string[]; failedOthers: string[]; stale: RaftPeer[] } {
    const { datacenter, lan, nodeId, raft } = this.#parts;
    const voters = new Set<string>(this.#voters().map(({ id }) => id));
    const known = new Set<string>();
    const failedVoters: string[] = [];
    const failedOthers: string[] = [];
    for (const member of lan.members()) {
      const server = serverMember(member);
      if (server === undefined || server.datacenter !== datacenter) continue;
      known.add(server.id);
      if (member.status === 'failed') (voters.has(server.id) ? failedVoters : failedOthers).push(member.name);
    }
    const { peers, progress } = raft.status();
    // Gossip may not have discovered a peer yet, so it must also be unresponsive in Raft.
    const isSilent = ({ id }: RaftPeer) => (progress.get(id)?.lastContactMs ?? 0) >= CHECK_INTERVAL_MS;
    const stale = peers.filter((peer) => peer.id !== nodeId && !known.has(peer.id) && isSilent(peer));
    return { failedVoters, failedOthers, stale };
  }

  #voters(): readonly RaftPeer[] {
    return this.#parts.raft.status().peers.filter((peer) => peer.isVoter);
  }
}

/** Nothing is removed automatically below this. Two voters tolerate no failure, and the third could not restore their quorum. */
export function minVoters({ MinQuorum }: AutopilotSettings): number {
  return Math.max(3, MinQuorum);
}

/**
 * Returns Consul's error message if removing this many servers is unsafe.
 *
 * @param peers the current number of voters
 * @param removals the number of dead servers
 * @param minQuorum the minimum number that must remain
 */
export function removalRefusal(peers: number, removals: number, minQuorum: number): string | undefined {
  if (peers - removals < minQuorum)
    return `denied, because removing ${removals}/${peers} servers would leave less then minimal allowed quorum of ${minQuorum} servers`;
  // Of 2f + 1 servers, at most f may be removed.
  if (removals > Math.floor((peers - 1) / 2))
    return `denied, because removing the majority of servers ${removals}/${peers} is not safe`;
  return undefined;
}
