/** The leader's background tasks, including member reconciliation, session TTLs and tombstone reaping. */

import { repeat, sleep, type Timer } from '../../../shared/env.ts';
import { logRetried } from '../../../shared/failure-log.ts';
import type { AclToken, AclTokenRequest, ReplicationStatus } from '../../../shared/model/acl.ts';
import type { ServerHealthReport } from '../../../shared/model/autopilot.ts';
import type { Session } from '../../../shared/model/session.ts';
import { MIN_PEER_LEVEL } from '../../../shared/wire/protocol-level.ts';
import { aclTokenSet } from '../../rpc/acl-endpoints.ts';
import {
  catalogDeregister,
  catalogRegister,
  catalogReportChecks,
  floatingAssign,
  floatingChecks,
  floatingDeregister,
  floatingRegister,
  floatingResults,
  kvApply,
  sessionCreate,
  sessionDestroy,
  sessionGet,
  sessionList,
  txnApply,
  virtualAgentWrite,
} from '../../rpc/endpoints.ts';
import { clusterLevel } from '../../state/cluster-level.ts';
import type { Leadership } from '../leadership.ts';
import type { ReplicaAccess } from '../replicas/replicas.ts';
import { AclReplication, NO_REPLICATION } from './acl-replication.ts';
import { initializeAcls } from './acl-start.ts';
import { replicateConfigEntries } from './config-replication.ts';
import { DeadServers } from './dead-servers.ts';
import { commitFirstIndex } from './first-index.ts';
import { FloatingCoordinator } from './floating/coordinator.ts';
import { endMaintenanceOnTime } from './floating/maintenance-ends.ts';
import { commitIdentity } from './identity.ts';
import type { LeaderContext } from './leader-context.ts';
import { BARRIER_TIME, startTiming } from './leader-metrics.ts';
import { recordLeadership } from './leader-record.ts';
import { watchLeftBehind } from './left-behind.ts';
import { MemberReports } from './member-reports.ts';
import { RaftMembership } from './raft-membership.ts';
import { ReconcileQueue } from './reconcile-queue.ts';
import { ReplicaMonitor } from './replica-monitor.ts';
import { ScheduledSnapshots } from './scheduled-snapshots.ts';
import { ServerHealthMonitor } from './server-health.ts';
import { SessionTimers } from './session-timers.ts';
import { TokenReaper } from './token-reaper.ts';
import { TombstoneReaper } from './tombstone-reaper.ts';
import { UnconfirmedInstances } from './unconfirmed-instances.ts';
import { UndoRetention } from './undo-retention.ts';

const RETRY_MS = 500;
/** Repeats a commit of the identity that has failed. */
const IDENTITY_CHECK_MS = 1000;
/** Agents compare with a follower's state, which may be this old. */
const RESYNC_DELAY_MS = 2000;
/** Every agent receives this event and logs the new leader. */
const NEW_LEADER_EVENT = 'consul:new-leader';

/** Writes that may delete keys, directly or by invalidating sessions. */
const MAY_DELETE_KEYS: ReadonlySet<string> = new Set(
  [
    sessionDestroy,
    txnApply,
    catalogRegister,
    catalogReportChecks,
    catalogDeregister,
    floatingRegister,
    floatingChecks,
    floatingResults,
    floatingAssign,
    floatingDeregister,
    virtualAgentWrite,
  ].map(({ name }) => name),
);

/** The tasks of one leadership term. Invariant: no new work starts after `stop`. */
export class LeaderDuties {
  readonly unconfirmed: UnconfirmedInstances;
  readonly floating: FloatingCoordinator;
  readonly reports: MemberReports;
  readonly #options: LeaderContext;
  readonly #leadership: Leadership;
  readonly #settle: () => Promise<void>;
  readonly #membership: RaftMembership;
  readonly #members: ReconcileQueue;
  readonly #sessions: SessionTimers;
  readonly #tombstones: TombstoneReaper;
  readonly #tokens: TokenReaper;
  readonly #undo: UndoRetention;
  readonly #replicas: ReplicaMonitor;
  readonly #health: ServerHealthMonitor;
  readonly #deadServers: DeadServers;
  readonly #snapshots: ScheduledSnapshots;
  #replication: AclReplication | undefined;
  #leftBehindTimer: Timer | undefined;
  #stopConfigReplication: (() => void) | undefined;
  #identityTimer: Timer | undefined;
  #maintenanceTimer: Timer | undefined;
  #isStopped = false;

  /** @param settle finishes an earlier leader's work, such as missing settings or an interrupted restore */
  constructor(
    parts: LeaderContext,
    leadership: Leadership,
    replicas: ReplicaAccess,
    settle: () => Promise<void>,
  ) {
    this.#options = parts;
    this.#leadership = leadership;
    this.#settle = settle;
    this.#membership = new RaftMembership(parts);
    this.#deadServers = new DeadServers(parts, this.#membership);
    this.#members = new ReconcileQueue(parts, this.#membership, () => void this.#deadServers.check());
    this.#tombstones = new TombstoneReaper(parts);
    this.#undo = new UndoRetention(parts);
    this.#tokens = new TokenReaper(parts, () => this.reports.clockOrigins());
    this.#sessions = new SessionTimers(parts, () => this.#tombstones.noteDeletion());
    this.#replicas = new ReplicaMonitor(parts, replicas);
    this.#health = new ServerHealthMonitor(parts, (id) => this.#replicas.isUnfit(id));
    this.#snapshots = new ScheduledSnapshots(parts);
    this.floating = new FloatingCoordinator(parts);
    this.unconfirmed = new UnconfirmedInstances(parts);
    this.reports = new MemberReports(parts);
  }

  /** Starts the tasks once all previously committed entries are applied. */
  async start(): Promise<void> {
    this.#options.log.info('cluster leadership acquired');
    await this.#passBarrier();
    await this.#raiseLevel();
    if (!this.#isStopped) await commitFirstIndex(this.#options);
    if (this.#isStopped) return;
    this.#startSessions();
    this.#tombstones.start();
    this.#tokens.start();
    this.#membership.start();
    this.#replicas.start();
    this.#health.start();
    this.#deadServers.start();
    await Promise.all([this.#undo.start(), initializeAcls(this.#options)]);
    // Clients and gateways follow a new cluster once it has an identity, and their tokens must exist by then.
    await commitIdentity(this.#options);
    if (!this.#isStopped && this.#options.cluster !== undefined)
      this.#identityTimer = repeat(this.#options.env.clock, IDENTITY_CHECK_MS, () =>
        commitIdentity(this.#options),
      );
    if (this.#isStopped) return;
    void recordLeadership(this.#options, () => this.#isStopped);
    this.floating.start();
    this.unconfirmed.start();
    this.#leftBehindTimer = watchLeftBehind(this.#options);
    this.#maintenanceTimer = endMaintenanceOnTime(this.#options);
    this.reports.roster.start();
    this.#leadership.markReady();
    this.#members.start();
    this.#snapshots.start();
    const { acl, datacenter, primaryDatacenter } = this.#options;
    if (acl.enabled && datacenter !== primaryDatacenter)
      this.#replication = new AclReplication(this.#options);
    if (datacenter !== primaryDatacenter) this.#stopConfigReplication = replicateConfigEntries(this.#options);
    this.#announce();
    await this.#settle();
  }

  /** The status of ACL replication from the primary datacenter. */
  get replication(): ReplicationStatus {
    return this.#replication?.status ?? NO_REPLICATION;
  }

  stop(): void {
    if (this.#isStopped) return;
    this.#isStopped = true;
    this.#members.stop();
    this.#identityTimer?.cancel();
    this.#maintenanceTimer?.cancel();
    this.#replication?.stop();
    this.#stopConfigReplication?.();
    this.#sessions.stop();
    this.#tombstones.stop();
    this.#tokens.stop();
    this.#undo.stop();
    this.#membership.stop();
    this.#replicas.stop();
    this.#health.stop();
    this.#deadServers.stop();
    this.#snapshots.stop();
    this.floating.stop();
    this.unconfirmed.stop();
    this.#leftBehindTimer?.cancel();
    this.reports.roster.stop();
    this.#options.log.info('cluster leadership lost');
  }

  /** Called for every write applied while this server is leader. */
  applied(name: string, args: unknown, result: unknown): void {
    if (name === sessionCreate.name && typeof result === 'string')
      for (const session of this.#options.state.read(sessionGet, { id: result }))
        this.#sessions.restart(session);
    if (name === sessionDestroy.name) this.#sessions.forget(textIn(args, 'id'));
    // The endpoint's name fixes the types of its arguments and result.
    if (name === aclTokenSet.name && (args as { token: AclTokenRequest }).token.ExpirationTTL > 0)
      this.issuedWithTtl(result as AclToken);
    const isKeyDeleted = name === kvApply.name && textIn(args, 'verb').startsWith('delete');
    if (isKeyDeleted || MAY_DELETE_KEYS.has(name)) this.#tombstones.noteDeletion();
  }

  issuedWithTtl(token: AclToken): void {
    this.#tokens.dates.issued(token);
  }

  /**
   * Resets a session's TTL.
   *
   * @returns a list with the session, or `[]` if it does not exist or has just expired
   * @throws ConsulError `not-leader`
   */
  async renewSession(id: string): Promise<Session[]> {
    const [session] = this.#options.state.read(sessionGet, { id });
    return session !== undefined && (await this.#sessions.renew(session)) ? [session] : [];
  }

  /**
   * After a snapshot restore, restarts the session timers and reconciles the restored catalog. Resolves once the
   * configured management token is valid again.
   */
  async stateReplaced(): Promise<void> {
    if (this.#isStopped || !this.#leadership.isReady) return;
    this.#sessions.forgetAll();
    this.#startSessions();
    this.#tombstones.noteDeletion();
    this.#members.reconcileAll();
    await initializeAcls(this.#options);
    void this.#resumeAfterRestore();
  }

  /** Makes every agent compare its services with the catalog. */
  async #resumeAfterRestore(): Promise<void> {
    await sleep(this.#options.env.clock, RESYNC_DELAY_MS);
    if (!this.#isStopped) this.#announce();
  }

  #announce(): void {
    const { lan, log, nodeName } = this.#options;
    try {
      lan.fireEvent(NEW_LEADER_EVENT, Buffer.from(nodeName), false);
    } catch (error) {
      logRetried(log, 'failed to broadcast new leader event', error);
    }
  }

  health(): ServerHealthReport {
    return this.#health.report();
  }

  /** Sessions with a TTL. */
  get timedSessions(): number {
    return this.#sessions.size;
  }

  async #passBarrier(): Promise<void> {
    const { env, log, raft } = this.#options;
    while (!this.#isStopped) {
      try {
        const passed = startTiming(this.#options, BARRIER_TIME);
        await raft.readBarrier();
        passed();
        break;
      } catch (error) {
        if (this.#isStopped) break;
        logRetried(log, 'failed to wait for barrier', error);
        await sleep(env.clock, RETRY_MS);
      }
    }
  }

  /** Comes before every other entry of the term, so that no task needs a fallback for a state below the floor. */
  async #raiseLevel(): Promise<void> {
    const { env, tables } = this.#options;
    while (!this.#isStopped) {
      await this.#membership.raiseLevel();
      if (clusterLevel(tables()) >= MIN_PEER_LEVEL) return;
      await sleep(env.clock, RETRY_MS);
    }
  }

  #startSessions(): void {
    for (const session of this.#options.state.read(sessionList, {})) this.#sessions.restart(session);
  }
}

function textIn(args: unknown, field: string): string {
  const value: unknown = typeof args === 'object' && args !== null ? Reflect.get(args, field) : undefined;
  return typeof value === 'string' ? value : '';
}
