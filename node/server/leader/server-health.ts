/** Autopilot's server health, based on gossip status, last contact and log lag. Runs only on the leader. */

import { repeat, type Timer } from '../../../shared/env.ts';
import { NS_PER_MS } from '../../../shared/formats/durations.ts';
import type { ServerHealth, ServerHealthReport } from '../../../shared/model/autopilot.ts';
import type { NodeId, RaftPeer, RaftStatus } from '../../raft/types.ts';
import { memberOfPeer, type ServerMember } from '../../rpc/server-members.ts';
import type { LeaderContext } from './leader-context.ts';
import { LAST_CONTACT } from './leader-metrics.ts';

const CHECK_INTERVAL_MS = 2000;

interface Verdict {
  readonly isHealthy: boolean;
  readonly sinceMs: number;
}

/** Invariant: `#verdicts` holds the servers of the last report, with the moment when their verdict last changed. */
export class ServerHealthMonitor {
  readonly #options: LeaderContext;
  readonly #isUnfit: (id: NodeId) => boolean;
  #verdicts: ReadonlyMap<string, Verdict> = new Map();
  /** The commit index at the last two checks, older first. */
  #commitIndexes: readonly [number, number] = [0, 0];
  #timer: Timer | undefined;

  /** @param isUnfit whether a server reports a problem that its acknowledgements do not show */
  constructor(parts: LeaderContext, isUnfit: (id: NodeId) => boolean = () => false) {
    this.#isUnfit = isUnfit;
    this.#options = parts;
  }

  start(): void {
    this.report();
    this.#timer = repeat(this.#options.env.clock, CHECK_INTERVAL_MS, () => this.#check());
  }

  #check(): void {
    this.#commitIndexes = [this.#commitIndexes[1], this.#options.raft.status().commitIndex];
    for (const { LastContactMs, Leader, Voter } of this.report().Servers)
      if (Voter && !Leader && LastContactMs !== null)
        this.#options.metrics.sample(LAST_CONTACT).add(LastContactMs);
  }

  stop(): void {
    this.#timer?.cancel();
  }

  /** Computes the current report. */
  report(): ServerHealthReport {
    const status = this.#options.raft.status();
    const members = this.#options.servers();
    const servers = status.peers.map((peer) => this.#healthOf(peer, memberOfPeer(members, peer), status));
    this.#verdicts = new Map(
      servers.map((server) => [server.ID, { isHealthy: server.Healthy, sinceMs: server.StableSinceMs }]),
    );
    return {
      Healthy: servers.length > 0 && servers.every((server) => server.Healthy),
      FailureTolerance: failureTolerance(servers),
      Servers: servers,
    };
  }

  #healthOf(peer: RaftPeer, member: ServerMember | undefined, status: RaftStatus): ServerHealth {
    const isSelf = peer.id === this.#options.nodeId;
    const progress = status.progress.get(peer.id);
    const lastContactMs = isSelf ? 0 : progress?.lastContactMs;
    const lastIndex = isSelf ? status.lastLogIndex : (progress?.matchIndex ?? 0);
    const isHealthy =
      member?.status === 'alive' &&
      !this.#isUnfit(peer.id) &&
      this.#isClose(lastContactMs, lastIndex, status);
    const before = this.#verdicts.get(peer.id);
    const isUnchanged = before !== undefined && before.isHealthy === isHealthy;
    return {
      ID: peer.id,
      Name: member?.name ?? '',
      Address: peer.address,
      SerfStatus: member?.status ?? 'none',
      Version: member?.build ?? '',
      Leader: isSelf,
      LastContactMs: lastContactMs ?? null,
      ReadReplica: member?.isNonVoter ?? false,
      LastTerm: lastIndex === 0 ? 0 : status.lastLogTerm,
      LastIndex: lastIndex,
      Healthy: isHealthy,
      Voter: peer.isVoter,
      StableSinceMs: isUnchanged ? before.sinceMs : this.#options.env.clock.nowMs(),
    };
  }

  /** Last contact is measured on the leader, so one heartbeat interval is subtracted. */
  #isClose(lastContactMs: number | undefined, lastIndex: number, status: RaftStatus): boolean {
    const { LastContactThreshold, MaxTrailingLogs } = this.#options.settings();
    const silenceMs = Math.max(0, (lastContactMs ?? Number.POSITIVE_INFINITY) - this.#options.heartbeatMs);
    return (
      silenceMs <= LastContactThreshold / NS_PER_MS &&
      // A quiet cluster would take hours to write `MaxTrailingLogs` entries.
      lastIndex >= this.#commitIndexes[0] &&
      lastIndex + Math.max(0, MaxTrailingLogs) >= status.lastLogIndex
    );
  }
}

/** Healthy voters beyond the quorum. */
function failureTolerance(servers: readonly ServerHealth[]): number {
  const voters = servers.filter((server) => server.Voter);
  const healthy = voters.filter((server) => server.Healthy).length;
  return Math.max(0, healthy - (Math.floor(voters.length / 2) + 1));
}
