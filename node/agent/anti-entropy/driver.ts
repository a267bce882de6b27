/**
 * Keeps this node's catalog entries in sync with local state, by immediate pushes and periodic full syncs.
 */

import type { Timer } from '../../../shared/env.ts';
import { toConsulError } from '../../../shared/errors.ts';
import { isTransient } from '../../../shared/failure-log.ts';
import type { Logger } from '../../../shared/log.ts';
import type { Metrics } from '../../lib/metrics.ts';
import { wasInterrupted } from '../../rpc/rpc-errors.ts';
import type { LocalChange } from '../local/local-state.ts';
import { type CatalogRequestOptions, CatalogRequests } from './catalog-requests.ts';
import { isRegistration, type Operation, type Outcome, SyncCore } from './core.ts';
import { isDenied, isMissingService, isNameReserved, isNotPlaced, outcomeOf } from './messages.ts';
import { BLOCKED, logOutcome } from './outcome-reports.ts';
import { ReasonChanges } from './reason-changes.ts';
import { type SyncProblemOptions, SyncProblems } from './sync-problems.ts';
import { fullSyncDelayMs, outputDelayMs, probeDelayMs, retryDelayMs, serverJoinedDelayMs } from './timing.ts';

/** Servers that are unavailable for this long are no longer just starting or electing a leader. */
const LASTING_MS = 60_000;

export interface AntiEntropyOptions extends CatalogRequestOptions, SyncProblemOptions {
  readonly log: Logger;
  readonly metrics?: Metrics | undefined;
  readonly clusterSize: () => number;
  readonly fullSyncIntervalMs: number;
  /** 0: output-only changes are pushed at once. */
  readonly checkUpdateIntervalMs: number;
  /** Called when the servers report that a floating service is no longer placed on this agent. */
  readonly onMisplaced: () => void;
  /** Delays the update of a check. Never rejects. */
  readonly beforeCheck?: (checkId: string) => Promise<void> | undefined;
}

export interface AntiEntropy {
  /**
   * Starts the first full sync. Earlier changes count as restored and are compared before they are pushed.
   */
  start(): void;
  stop(): void;
  /** Suspends syncing. Calls nest, and the last `resume` starts a full sync. */
  pause(): void;
  resume(): void;
  /** A full sync follows within 3 s, or later in a cluster of more than 128 agents. */
  serverJoined(): void;
  /** The node's own entry changed. */
  nodeChanged(): void;
  /**
   * Resolves once the current state of these items has been attempted, or syncing is not possible. Never
   * rejects.
   */
  pushed(services: readonly string[], checks: readonly string[]): Promise<void>;
  /** Compares now, and pushes the differences. Never rejects. @returns whether the servers have responded */
  syncNow(): Promise<boolean>;
  /** Pushes the deferred check outputs of these services now. Resolves like `pushed`. */
  pushOutputs(services: readonly string[]): Promise<void>;
}

/** Limit on concurrent requests, and thus on the batch sent in one event loop turn. */
const MAX_IN_FLIGHT = 64;
/** Time for the leader to hand the node's name to this agent. */
const NAME_RETRY_MS = 3000;

export function createAntiEntropy(options: AntiEntropyOptions): AntiEntropy {
  return new SyncDriver(options);
}

/**
 * Invariants: at most `MAX_IN_FLIGHT` requests are in flight, or one while the servers are unreachable. One
 * full sync runs at a time. While stopped or paused, nothing new is sent and no caller waits.
 */
class SyncDriver implements AntiEntropy {
  readonly #options: AntiEntropyOptions;
  readonly #core = new SyncCore();
  readonly #requests: CatalogRequests;
  readonly #deferred = new Map<string, Timer>();
  readonly #reasons: ReasonChanges;
  readonly #problems: SyncProblems;
  readonly #unsubscribe: () => void;
  #state: 'new' | 'running' | 'stopped' = 'new';
  #pauses = 0;
  #inFlight = 0;
  #isReachable = true;
  #isFlushScheduled = false;
  #probeTimer: Timer | undefined;
  #failingSinceMs: number | undefined;
  #comparison: Promise<void> | undefined;
  #compareAgain = false;
  #timer: Timer | undefined;
  #timerDueMs = Number.POSITIVE_INFINITY;

  constructor(options: AntiEntropyOptions) {
    this.#options = options;
    this.#problems = new SyncProblems(options);
    this.#reasons = new ReasonChanges(options.env.clock);
    for (const definition of Object.values(BLOCKED)) options.metrics?.counter(definition);
    this.#requests = new CatalogRequests(options);
    this.#unsubscribe = options.state.onChange((change) => this.#note(change));
  }

  start(): void {
    if (this.#state !== 'new') return;
    this.#state = 'running';
    void this.#fullSync();
  }

  stop(): void {
    this.#state = 'stopped';
    this.#probeTimer?.cancel();
    this.#unsubscribe();
    this.#timer?.cancel();
    this.#problems.stop();
    for (const timer of this.#deferred.values()) timer.cancel();
    this.#deferred.clear();
    this.#reasons.clear();
    this.#core.abandonWaiters();
  }

  pause(): void {
    this.#pauses++;
  }

  resume(): void {
    this.#pauses--;
    if (this.#mayRun()) void this.#fullSync();
  }

  serverJoined(): void {
    const { clusterSize, env } = this.#options;
    this.#scheduleFullSync(serverJoinedDelayMs(clusterSize(), env.random));
  }

  nodeChanged(): void {
    this.#core.nodeChanged();
    this.#scheduleFlush();
  }

  pushed(services: readonly string[], checks: readonly string[]): Promise<void> {
    if (!this.#mayRun()) return Promise.resolve();
    const { promise, resolve } = Promise.withResolvers<void>();
    let left = services.length + checks.length;
    if (left === 0) return Promise.resolve();
    const tried = () => {
      left--;
      if (left === 0) resolve();
    };
    for (const id of services) this.#core.onServiceTried(id, tried);
    for (const id of checks) this.#core.onCheckTried(id, tried);
    this.#scheduleFlush();
    return promise;
  }

  async syncNow(): Promise<boolean> {
    const { state } = this.#options;
    while (this.#comparison !== undefined) await this.#comparison;
    await this.#fullSync();
    if (this.#isReachable) await this.pushed([...state.services().keys()], [...state.checks().keys()]);
    return this.#isReachable && this.#mayRun();
  }

  pushOutputs(services: readonly string[]): Promise<void> {
    const checks: string[] = [];
    for (const serviceId of services)
      for (const id of this.#options.state.checkIdsOf(serviceId)) {
        if (this.#deferred.has(id)) this.#core.checkSet(id, serviceId, true);
        this.#cancelDeferred(id);
        checks.push(id);
      }
    return this.pushed([], checks);
  }

  #note(change: LocalChange): void {
    const core = this.#core;
    // A comparison could find an unacknowledged item in sync, and it would never be acknowledged.
    const isNew =
      this.#state !== 'new' ||
      this.#options.state.unsynced.get(change.kind === 'service-set' ? 'service' : 'check', change.id) !==
        undefined;
    switch (change.kind) {
      case 'service-set':
        if (change.isKnown) core.serviceSynced(change.id);
        else core.serviceSet(change.id, isNew);
        break;
      case 'service-removed':
        for (const checkId of change.checkIds) {
          this.#cancelDeferred(checkId);
          this.#problems.checkRemoved(checkId);
        }
        if (change.isKnown) core.serviceForgotten(change.id, change.checkIds);
        else core.serviceRemoved(change.id, change.checkIds, change.callerToken);
        break;
      case 'check-set':
        this.#cancelDeferred(change.id);
        if (change.isKnown) core.checkSynced(change.id, change.serviceId);
        else core.checkSet(change.id, change.serviceId, isNew);
        break;
      case 'check-removed':
        this.#cancelDeferred(change.id);
        if (change.isKnown) core.checkForgotten(change.id);
        else core.checkRemoved(change.id, change.callerToken);
        break;
      case 'check-reported':
        if (change.outputOnly && this.#options.checkUpdateIntervalMs > 0) {
          this.#defer(change.id, change.serviceId, change.hasNewReason);
          return;
        }
        this.#cancelDeferred(change.id);
        core.checkSet(change.id, change.serviceId, true);
        break;
      default:
        change satisfies never;
    }
    this.#scheduleFlush();
  }

  #defer(checkId: string, serviceId: string, hasNewReason = false): void {
    if (this.#state === 'stopped') return;
    const sync = () => {
      this.#deferred.get(checkId)?.cancel();
      if (!this.#deferred.delete(checkId)) return;
      this.#core.checkSet(checkId, serviceId, true);
      this.#scheduleFlush();
    };
    if (hasNewReason) this.#reasons.changed(checkId, sync);
    if (this.#deferred.has(checkId)) return;
    const { clock, random } = this.#options.env;
    this.#deferred.set(
      checkId,
      clock.setTimer(outputDelayMs(this.#options.checkUpdateIntervalMs, random), sync),
    );
  }

  #cancelDeferred(checkId: string): void {
    this.#reasons.forget(checkId);
    this.#deferred.get(checkId)?.cancel();
    this.#deferred.delete(checkId);
  }

  /** Coalesces all changes of the current event loop turn into one flush. */
  #scheduleFlush(): void {
    if (this.#isFlushScheduled || this.#state !== 'running') return;
    this.#isFlushScheduled = true;
    queueMicrotask(() => {
      this.#isFlushScheduled = false;
      this.#flush();
    });
  }

  #flush(): void {
    if (!this.#mayRun()) {
      this.#core.abandonWaiters();
      return;
    }
    const limit = (this.#isReachable ? MAX_IN_FLIGHT : 1) - this.#inFlight;
    if (limit <= 0) return;
    for (const operation of this.#core.take(limit)) {
      this.#inFlight++;
      void this.#run(operation);
    }
    this.#problems.reportRefusals(this.#inFlight);
  }

  async #run(operation: Operation): Promise<void> {
    const nodeVersion = isRegistration(operation) ? this.#core.pendingNodeVersion : 0;
    let outcome: Outcome = 'done';
    let failure: unknown;
    try {
      await this.#send(operation, nodeVersion !== 0);
    } catch (error) {
      failure = error;
      outcome = outcomeOf(error);
    }
    this.#inFlight--;
    this.#core.finished(operation, outcome, nodeVersion);
    if (this.#state === 'stopped') return;
    // When the servers become unreachable, all in-flight requests fail. Log only the first.
    const isMisplaced = outcome === 'refused' && isNotPlaced(failure);
    if (isMisplaced) this.#options.onMisplaced();
    else if (outcome !== 'failed' || this.#isReachable)
      logOutcome(this.#options.log, operation, outcome, failure);
    if (outcome === 'given-up') this.#options.metrics?.counter(BLOCKED[operation.kind]).add();
    if (outcome === 'failed') {
      this.#onUnreachable();
      return;
    }
    this.#isReachable = true;
    this.#problems.endStall();
    if (outcome === 'done') this.#problems.accepted(operation);
    else if (!isMisplaced && !isMissingService(failure)) this.#problems.refused(operation);
    if (outcome === 'refused') this.#onRefused(operation, failure);
    this.#flush();
  }

  /** Operations are idempotent, so one that a server failure interrupted is repeated once. */
  async #send(operation: Operation, withNode: boolean): Promise<void> {
    const delay = operation.kind === 'register-check' && this.#options.beforeCheck?.(operation.check);
    if (delay) await delay;
    try {
      await this.#requests.send(operation, withNode);
    } catch (error) {
      if (!wasInterrupted(error) || !this.#mayRun()) throw error;
      // The first attempt may still arrive, and overwrite a later change.
      this.#scheduleFullSync(retryDelayMs(this.#options.env.random));
      await this.#requests.send(operation, withNode);
    }
  }

  /** One pending item probes the servers, after a pause or with the next change. The others follow if it succeeds. */
  #onUnreachable(): void {
    const { clusterSize, env } = this.#options;
    this.#probeTimer ??= env.clock.setTimer(probeDelayMs(clusterSize(), env.random), () => {
      this.#probeTimer = undefined;
      this.#flush();
    });
    this.#isReachable = false;
    this.#core.abandonWaiters();
    this.#problems.beginStall();
    this.#scheduleFullSync(retryDelayMs(env.random));
  }

  #onRefused(operation: Operation, failure: unknown): void {
    if (isNameReserved(failure)) this.#scheduleFullSync(NAME_RETRY_MS);
    if (operation.kind !== 'register-check' || !isMissingService(failure)) return;
    this.#core.serviceIsMissing(operation.service);
    this.#core.checkSet(operation.check, operation.service, true);
  }

  async #fullSync(): Promise<void> {
    if (!this.#mayRun()) return;
    if (this.#comparison !== undefined) {
      this.#compareAgain = true;
      return;
    }
    const compared = Promise.withResolvers<void>();
    this.#comparison = compared.promise;
    this.#timer?.cancel();
    this.#timerDueMs = Number.POSITIVE_INFINITY;
    const { env, log, clusterSize, fullSyncIntervalMs } = this.#options;
    let delayMs = fullSyncDelayMs(fullSyncIntervalMs, clusterSize(), env.random);
    try {
      await this.#compare();
      this.#problems.clearRefusals();
      this.#isReachable = true;
      this.#failingSinceMs = undefined;
    } catch (error) {
      delayMs = retryDelayMs(env.random);
      this.#isReachable = false;
      if (isDenied(error) && this.#mayRun()) {
        this.#problems.refused('comparison');
        this.#problems.reportRefusals(this.#inFlight);
      }
      const text = toConsulError(error).message;
      this.#failingSinceMs ??= env.clock.monotonicMs();
      const isBrief = isTransient(error) && env.clock.monotonicMs() - this.#failingSinceMs < LASTING_MS;
      if (this.#mayRun())
        log
          .named('anti_entropy')
          .write(isBrief ? 'WARN' : 'ERROR', 'failed to sync remote state', { error: text });
    }
    this.#comparison = undefined;
    compared.resolve();
    const again = this.#compareAgain;
    this.#compareAgain = false;
    if (this.#isReachable) this.#flush();
    if (this.#isReachable && this.#inFlight === 0 && this.#mayRun()) this.#problems.endStall();
    if (again) void this.#fullSync();
    else this.#scheduleFullSync(delayMs);
  }

  async #compare(): Promise<void> {
    const { state, checkUpdateIntervalMs } = this.#options;
    const compareOutput = checkUpdateIntervalMs === 0;
    const { services, checks, node } = await this.#requests.inventory(compareOutput);
    if (!this.#mayRun()) return;
    const tagsToAdopt = this.#core.compare(
      { services: state.services(), checks: state.checks() },
      { services, checks },
      { compareOutput, nodeIsSame: this.#requests.isSameNode(node) },
    );
    for (const id of tagsToAdopt) state.adoptTags(id, services.get(id)?.Tags ?? []);
  }

  /** Keeps the existing timer if it fires sooner. */
  #scheduleFullSync(delayMs: number): void {
    if (this.#state !== 'running') return;
    const { clock } = this.#options.env;
    const dueMs = clock.monotonicMs() + delayMs;
    if (dueMs >= this.#timerDueMs) return;
    this.#timer?.cancel();
    this.#timerDueMs = dueMs;
    this.#timer = clock.setTimer(delayMs, () => {
      this.#timerDueMs = Number.POSITIVE_INFINITY;
      void this.#fullSync();
    });
  }

  #mayRun(): boolean {
    return this.#state === 'running' && this.#pauses === 0;
  }
}
