/** The leader's part in comparing replicas: polls each server's report, and logs checkpoints and their verdicts. */

import { repeat, type Timer } from '../../../shared/env.ts';
import { messageOf } from '../../../shared/errors.ts';
import { quorumOf } from '../../raft/core/configuration.ts';
import type { NodeId, RaftPeer } from '../../raft/types.ts';
import type { ReplicaReport } from '../../rpc/replica-report.ts';
import { checkpointCompared, checkpointTaken, type Verdict } from '../replicas/checkpoints.ts';
import type { ReplicaAccess } from '../replicas/replicas.ts';
import type { LeaderContext } from './leader-context.ts';

export const CHECKPOINT_INTERVAL_MS = 600_000;
const POLL_MS = 2000;
/** An early checkpoint waits this long. */
const MIN_INTERVAL_MS = 10_000;
/** Every checkpoint waits this many times the cost of the last: 0.5 % of a core. */
const COST_FACTOR = 200;
/** Bounds that wait, because a paused process overstates the cost. */
const MAX_INTERVAL_MS = 3_600_000;

/** Invariant: `#reports` has the response to each server's last finished poll, and each has at most one in flight. */
export class ReplicaMonitor {
  readonly #options: LeaderContext;
  readonly #access: ReplicaAccess;
  readonly #reports = new Map<NodeId, ReplicaReport>();
  readonly #polling = new Set<NodeId>();
  #timer: Timer | undefined;

  constructor(parts: LeaderContext, access: ReplicaAccess) {
    this.#options = parts;
    this.#access = access;
  }

  start(): void {
    this.#timer = repeat(this.#options.env.clock, POLL_MS, () => this.#check());
  }

  stop(): void {
    this.#timer?.cancel();
  }

  /** Whether the server reported that it is behind or has diverged. */
  isUnfit(id: NodeId): boolean {
    return (this.#reports.get(id)?.condition ?? 'ok') !== 'ok';
  }

  async #check(): Promise<void> {
    const { log, raft } = this.#options;
    const { peers } = raft.status();
    if (peers.length < 2) return;
    for (const id of this.#reports.keys())
      if (!peers.some((peer) => peer.id === id)) this.#reports.delete(id);
    try {
      await this.#compare(peers);
    } catch (error) {
      log.warn('failed to compare replicas', { error: messageOf(error) });
    }
    for (const peer of peers) if (!this.#polling.has(peer.id)) void this.#poll(peer);
  }

  async #poll(peer: RaftPeer): Promise<void> {
    this.#polling.add(peer.id);
    try {
      this.#reports.set(peer.id, await this.#access.reportOf(peer));
    } catch {
      // Autopilot judges an unreachable server by its Raft connection.
      this.#reports.delete(peer.id);
    }
    this.#polling.delete(peer.id);
  }

  async #compare(peers: readonly RaftPeer[]): Promise<void> {
    const { log, propose } = this.#options;
    const { latest } = this.#access.checkpoints;
    const verdict =
      latest && !latest.verdict?.hash ? verdictOf(latest.index, peers, this.#reports) : undefined;
    if (verdict !== undefined && verdict.hash !== latest?.verdict?.hash) {
      if (verdict.hash === '')
        log.error("the servers' states differ, and no majority agrees", { index: verdict.checkpoint });
      await propose(checkpointCompared(verdict));
    } else if (this.#isCheckpointDue()) {
      const release = this.#commonRelease(peers);
      if (release !== undefined) await propose(checkpointTaken({ release }));
    }
  }

  #isCheckpointDue(): boolean {
    const { ageMs, costMs } = this.#access.checkpoints;
    if (ageMs < Math.min(MAX_INTERVAL_MS, COST_FACTOR * costMs)) return false;
    if (ageMs >= (this.#options.platform?.checkpointIntervalMs ?? CHECKPOINT_INTERVAL_MS)) return true;
    const reports = [...this.#reports.values()].filter(({ condition }) => condition === 'ok');
    const isHashing = reports.some(({ checkpoint, hash }) => checkpoint > 0 && hash === '');
    const isNeeded = reports.some(({ needsCheckpoint }) => needsCheckpoint);
    return isNeeded && !isHashing && ageMs >= MIN_INTERVAL_MS;
  }

  /** @returns undefined during an upgrade */
  #commonRelease(peers: readonly RaftPeer[]): string | undefined {
    const live = this.#options
      .servers()
      .filter(({ id, status }) => status === 'alive' && peers.some((peer) => peer.id === id));
    const [release, other] = new Set(live.map(({ version }) => version));
    return other === undefined ? release : undefined;
  }
}

/**
 * A hash wins if a quorum of the voters has it, and most of the servers that reported one.
 *
 * @returns undefined while the reports allow no conclusion
 */
export function verdictOf(
  checkpoint: number,
  peers: readonly RaftPeer[],
  reports: ReadonlyMap<NodeId, ReplicaReport>,
): Verdict | undefined {
  const reporting = peers.filter(({ id }) => reports.get(id)?.checkpoint === checkpoint);
  const groups = Map.groupBy(reporting, ({ id }) => reports.get(id)?.hash ?? '');
  const votersIn = (group: readonly RaftPeer[]): number => group.filter(({ isVoter }) => isVoter).length;
  for (const [hash, group] of groups) {
    const isMajority =
      votersIn(group) >= quorumOf(votersIn(peers)) && group.length >= quorumOf(reporting.length);
    if (hash !== '' && isMajority && group.length > 1)
      return { checkpoint, hash, agreeing: group.map(({ id }) => id) };
  }
  return groups.size > 1 && !groups.has('') ? { checkpoint, hash: '', agreeing: [] } : undefined;
}
