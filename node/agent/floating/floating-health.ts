/** Connects this agent's floating checks to the leader: asks for second opinions, gives them, and relays heartbeats. */

import { NS_PER_MS } from '../../../shared/durations.ts';
import { sleep, type Timer } from '../../../shared/env.ts';
import { type ConsulError, messageOf, toConsulError } from '../../../shared/errors.ts';
import { upgradedCheck } from '../../../shared/instances/stored-definition.ts';
import { LruCache } from '../../../shared/lru-cache.ts';
import type { CheckStatus } from '../../../shared/model/catalog.ts';
import type { CheckDefinition } from '../../../shared/model/definitions.ts';
import type { CallOptions } from '../../rpc/backend.ts';
import { floatingDrain, floatingExchange, floatingHeartbeat } from '../../rpc/endpoints.ts';
import {
  CRASH_LEVEL,
  clipped,
  type HeartbeatPath,
  type HeartbeatSource,
  type HoldEvent,
  isWorse,
  type Observation,
  type OpinionRequest,
  type RelayedHeartbeat,
  type Task,
} from '../../rpc/floating-messages.ts';
import { isProbed, isScript } from '../checks/kinds.ts';
import { type CheckResult, critical, passing } from '../checks/types.ts';
import type { CheckReview } from '../local/check-runner.ts';
import type { CheckRecord, LocalChange } from '../local/local-state.ts';
import type { Registry } from '../local/registry.ts';
import type { LocalAgentOptions } from '../local/types.ts';
import { CrashDetector, type PortVerdict } from './crash-detector.ts';
import { HeartbeatRoutes, notCurrentOutput } from './heartbeat-routes.ts';
import { HeldConnections } from './held-connections.ts';
import { LeaderLink } from './leader-link.ts';
import { type Contact, type OpinionRequestEffect, OpinionRequests } from './opinion-requests.ts';

export interface FloatingHealthOptions extends LocalAgentOptions {
  readonly registry: () => Registry;
  /** Removes the service of a check whose failure is confirmed. */
  readonly remove: (checkId: string) => void;
  /** Reloads the placements, which may have changed unnoticed. */
  readonly refresh: () => void;
}

const TICK_MS = 500;
/** Concurrent probes for other agents. Those that hold back a failure may use more. */
const MAX_PROBES = 160;
const MAX_URGENT_PROBES = 640;
/** A move that has not happened this long after the release was abandoned. */
const RELEASE_MS = 10_000;
/** The new agent of a check needs a moment to learn of its placement. */
const HANDOVER_ATTEMPTS = 4;
const HANDOVER_PAUSE_MS = 200;
/** Longer than switching to another server takes. */
const ISOLATED_AFTER_MS = 3000;
/** Only the attempts of a link's first seconds without a route can still arrive. */
const MAX_RELAYED_IDS = 50_000;

export class FloatingHealth implements CheckReview {
  readonly #options: FloatingHealthOptions;
  readonly #requests: OpinionRequests;
  readonly #link: LeaderLink;
  readonly #crashes: CrashDetector;
  readonly #connections: HeldConnections;
  readonly #routes = new HeartbeatRoutes();
  readonly #probes = new Set<AbortController>();
  /** TTL checks that may be moving away, with the time at which the move counts as abandoned. */
  readonly #released = new Map<string, number>();
  #contact: Contact | undefined;
  #timer: Timer | undefined;
  #isolation: Timer | undefined;
  /** The heartbeats that have arrived by relay. */
  #relayed: LruCache<string, true> | undefined;

  constructor(options: FloatingHealthOptions) {
    const { backend, env, nodeName: node } = options;
    this.#options = options;
    this.#requests = new OpinionRequests(node, (checkId, expiredForMs) =>
      this.#pathOf(checkId, expiredForMs),
    );
    this.#crashes = new CrashDetector({ ...options, confirm: (checkId) => this.#confirmCrash(checkId) });
    this.#connections = new HeldConnections(options.registry, this.#crashes);
    this.#link = new LeaderLink({
      env,
      send: (request) =>
        backend.write(floatingExchange, { ...request, node }, { ...this.#call(), isInterruptible: true }),
      takeRequests: () => this.#takeRequests(),
      onContact: (contact, error) => this.#onContact(contact, error),
      onVerdict: (verdict) => this.#apply(this.#requests.decided(verdict, this.#nowMs())),
      run: (task) => this.#run(task),
    });
  }

  /** Whether the servers are known to support protocol level 4. */
  get isSupported(): boolean {
    return this.#contact === 'established';
  }

  start(): void {
    this.#link.flush();
  }

  /** Ends a backoff, because a leader or a token has appeared. */
  reconnect(): void {
    if (this.#contact !== undefined) this.#link.retry();
  }

  stop(): void {
    this.#link.stop();
    this.#connections.stop();
    this.#crashes.stop();
    this.#isolation?.cancel();
    this.#timer?.cancel();
    for (const probe of this.#probes) probe.abort();
  }

  changed(change: LocalChange): void {
    if (change.kind === 'check-reported') return;
    const isService = change.kind === 'service-set' || change.kind === 'service-removed';
    const serviceId = isService ? change.id : change.serviceId;
    if (isService) this.#crashes.serviceChanged(serviceId);
    this.#connections.serviceChanged(serviceId);
  }

  /** A floating service has been registered through this gateway, or directly if the name is empty. */
  registered(serviceId: string, gateway: string): void {
    for (const checkId of this.#ttlChecksOf(serviceId)) this.#routes.registered(checkId, gateway);
  }

  /** Applies a TTL update to a floating or agent-local check. */
  heartbeat(checkId: string, result: CheckResult, source: HeartbeatSource | undefined): void {
    const apply = () => this.#options.registry().renewTtl(checkId, result);
    if (this.#floatingCheck(checkId) !== undefined)
      this.#routes.heartbeat(checkId, source?.gateway ?? '', this.#nowMs());
    if (this.#admits(checkId, result, apply, source)) apply();
  }

  /** @returns false if this agent does not have the service */
  recheck(serviceId: string, hold: HoldEvent | undefined): boolean {
    if (this.#options.registry().state.service(serviceId) === undefined) return false;
    if (hold === undefined) this.#crashes.recheck(serviceId);
    else if (hold === 'opened') this.#crashes.connected(serviceId);
    else this.#crashes.suspect(serviceId);
    for (const checkId of hold === 'closed' ? this.#ttlChecksOf(serviceId) : [])
      this.#routes.disconnected(checkId, this.#nowMs());
    return true;
  }

  probed(checkId: string, result: CheckResult, status: CheckStatus | undefined): CheckResult | undefined {
    if (!this.#admits(checkId, result, () => this.#options.registry().runner.publish(checkId, result)))
      return undefined;
    const check = result.status === 'passing' ? undefined : this.#floatingCheck(checkId)?.check;
    if (check === undefined) {
      this.#requests.forget(checkId);
      return result;
    }
    const changesStatus =
      status !== undefined && (isWorse(status, check.Status) || this.#isFirstResult(check.Output));
    // A failure below its threshold needs no second opinion yet.
    if (!changesStatus && check.Status === 'passing') return result;
    const published = this.#requests.failed(checkId, result, changesStatus, this.#nowMs());
    this.#flush();
    return published;
  }

  expired(checkId: string, result: CheckResult): CheckResult | undefined {
    if (this.#crashes.hasCrashed(checkId) && this.#isCritical(checkId)) return undefined;
    const record = this.#floatingCheck(checkId);
    if (record === undefined || record.check.Status === 'critical') return result;
    const published = this.#requests.expired(checkId, result, periodMs(record.definition), this.#nowMs());
    this.#flush();
    return published;
  }

  reset(checkId: string): void {
    this.#requests.forget(checkId);
  }

  stopped(checkId: string): void {
    this.#requests.forget(checkId);
    this.#released.delete(checkId);
    this.#routes.forget(checkId);
  }

  /** The check has been critical for longer than its `DeregisterCriticalServiceAfter`. */
  overdue(checkId: string): void {
    const record = this.#floatingCheck(checkId);
    if (record === undefined) return;
    const result = critical(record.check.Output);
    this.#apply(this.#requests.overdue(checkId, result, periodMs(record.definition), this.#nowMs()));
    this.#flush();
  }

  /** Whether another attempt to deliver this heartbeat has succeeded. Applying it again could undo a newer one. */
  wasRelayed(checkId: string, id: string | undefined): boolean {
    return this.#relayed?.has(`${id} ${checkId}`) ?? false;
  }

  isIsolated(checkId: string): boolean {
    return this.#contact === 'lost' && this.#floatingCheck(checkId) !== undefined;
  }

  /** Whether the check may have moved, so that only the leader knows where its heartbeats belong. */
  isReleased(checkId: string): boolean {
    const untilMs = this.#released.get(checkId);
    if (untilMs === undefined) return false;
    if (!this.isSupported || this.#nowMs() < untilMs) return true;
    this.#released.delete(checkId);
    return false;
  }

  /**
   * Sends a TTL update to the assigned agent through the leader. Rejects with a ConsulError.
   *
   * @returns false if no floating service has the check
   */
  async relay(given: RelayedHeartbeat, source: HeartbeatSource | undefined, token: string): Promise<boolean> {
    const { backend, datacenter, env } = this.#options;
    const heartbeat = source && this.#link.level >= CRASH_LEVEL ? { ...given, source } : given;
    for (let attempt = 1; ; attempt++) {
      try {
        return await backend.write(floatingHeartbeat, heartbeat, { datacenter, token });
      } catch (error) {
        // A gateway retries by itself, with a new lookup.
        if (
          heartbeat.unreachable !== '' ||
          attempt === HANDOVER_ATTEMPTS ||
          toConsulError(error).code !== 'timeout'
        )
          throw error;
      }
      await sleep(env.clock, HANDOVER_PAUSE_MS);
    }
  }

  /** Asks the leader to move this agent's services away now. Never rejects. */
  async drain(): Promise<void> {
    const { backend, log, nodeName: node } = this.#options;
    if (!this.isSupported) return;
    try {
      await backend.write(floatingDrain, { node }, this.#call());
    } catch (error) {
      log.warn('failed to drain floating services', { error: messageOf(error) });
    }
  }

  #run(task: Task): Observation | undefined | Promise<Observation | undefined> {
    if (task.kind === 'ping') return passing('');
    if (task.kind === 'probe') return this.#probe(task.definition, task.isUrgent);
    if (task.kind === 'recheck') return this.recheck(task.service, task.hold) ? passing('') : undefined;
    const registry = this.#options.registry();
    const record = this.#floatingCheck(task.check);
    if (record === undefined || !registry.runner.hasTtl(task.check)) return undefined;
    if (task.kind === 'heartbeat') this.#applyRelayed(task);
    else this.#released.set(task.check, this.#nowMs() + RELEASE_MS);
    const { Status } = record.check;
    const status = Status === 'passing' || Status === 'warning' ? Status : 'critical';
    return { status, output: task.kind === 'release' ? this.#routes.gatewayOf(task.check) : '' };
  }

  #applyRelayed({ check: checkId, id, result, source }: Task & { readonly kind: 'heartbeat' }): void {
    if (this.wasRelayed(checkId, id)) return;
    this.#relayed ??= new LruCache(MAX_RELAYED_IDS);
    if (id !== '') this.#relayed.set(`${id} ${checkId}`, true);
    this.heartbeat(checkId, result, source);
  }

  /** Whether a result applies now. A pass that may be older than a crash waits for the instance's port. */
  #admits(checkId: string, { status }: CheckResult, apply: () => void, source?: HeartbeatSource): boolean {
    if (status !== 'critical') return this.#crashes.admits(checkId, apply, source);
    this.#crashes.failed(checkId);
    return true;
  }

  /** An agent-local service has no witness. A floating one keeps its timing if the servers cannot provide one. */
  #confirmCrash(checkId: string): Promise<PortVerdict> {
    if (this.#floatingCheck(checkId) === undefined) return Promise.resolve({ kind: 'alone', witnesses: [] });
    if (this.#contact === 'unsupported' || (this.isSupported && this.#link.level < CRASH_LEVEL))
      return Promise.resolve({ kind: 'unconfirmed', witnesses: [] });
    return new Promise((settle) => {
      this.#requests.portClosed(checkId, settle);
      this.#flush();
    });
  }

  #pathOf(checkId: string, expiredForMs: number): HeartbeatPath | undefined {
    const { check, definition } = this.#floatingCheck(checkId) ?? {};
    const ttlMs = (definition?.TTL ?? 0) / NS_PER_MS;
    const mayWait = this.#link.level >= CRASH_LEVEL && expiredForMs < this.#options.floatingHeartbeatWaitMs;
    return ttlMs > 0 && mayWait
      ? this.#routes.pathOf(checkId, ttlMs, check?.Output ?? '', this.#nowMs())
      : undefined;
  }

  /** Only its port can show that the instance has died meanwhile. */
  #awaitPath(checkId: string, gateway: string): void {
    const { floatingHeartbeatWaitMs, registry } = this.#options;
    const check = this.#floatingCheck(checkId)?.check;
    if (check === undefined) return;
    const output = notCurrentOutput(gateway, floatingHeartbeatWaitMs);
    registry().report(checkId, { status: check.Status === 'passing' ? 'passing' : 'warning', output });
    this.#crashes.probe(check.ServiceID);
  }

  async #probe(stored: CheckDefinition | null, isUrgent: boolean): Promise<Observation | undefined> {
    const definition = upgradedCheck(stored ?? {});
    if (!isProbed(definition) || (isScript(definition) && !this.#options.enableScriptChecks))
      return undefined;
    if (this.#probes.size >= (isUrgent ? MAX_URGENT_PROBES : MAX_PROBES)) return undefined;
    const controller = new AbortController();
    this.#probes.add(controller);
    try {
      return clipped(await this.#options.registry().runner.createProbe(definition)(controller.signal));
    } catch (error) {
      return critical(messageOf(error));
    } finally {
      this.#probes.delete(controller);
    }
  }

  #onContact(contact: Contact, error: ConsulError | undefined): void {
    const before = this.#contact;
    this.#contact = contact;
    if (contact === 'unsupported' && before !== contact)
      this.#options.log.info('floating checks run without second opinions', { error: messageOf(error) });
    if (contact === 'lost' && before === 'established')
      this.#options.log.info('contact with the leader was lost; floating checks keep their status', {
        error: messageOf(error),
      });
    if (contact === 'established' && before !== undefined) this.#onReconnected();
    this.#apply(this.#requests.setContact(contact, this.#nowMs()));
    if (contact !== before) this.#announceIsolation(contact === 'lost');
  }

  /** Gossip may still reach the leader, which then moves this agent's services. */
  #announceIsolation(isLost: boolean): void {
    const { env, onIsolated, registry } = this.#options;
    this.#isolation?.cancel();
    if (isLost)
      this.#isolation = env.clock.setTimer(ISOLATED_AFTER_MS, () =>
        onIsolated?.(registry().state.hasPlacements),
      );
    else onIsolated?.(false);
  }

  /** Services may have moved meanwhile, and the placement watch may be in a long backoff. */
  #onReconnected(): void {
    for (const checkId of this.#released.keys()) this.#released.set(checkId, this.#nowMs() + RELEASE_MS);
    if (this.#options.registry().state.hasPlacements) this.#options.refresh();
  }

  #apply(effects: readonly OpinionRequestEffect[]): void {
    for (const effect of effects)
      if (effect.kind === 'publish') this.#options.registry().runner.publish(effect.check, effect.result);
      else if (effect.kind === 'wait') this.#awaitPath(effect.check, effect.gateway);
      else this.#options.remove(effect.check);
  }

  /** Arms a timer for the requests that become due without another event. */
  #takeRequests(): OpinionRequest[] {
    const requests = this.#requests.take(this.#nowMs());
    this.#timer?.cancel();
    if (this.#requests.isPending)
      this.#timer = this.#options.env.clock.setTimer(TICK_MS, () => this.#flush());
    return requests;
  }

  #flush(): void {
    if (this.isSupported && this.#requests.isPending) this.#link.flush();
  }

  /** A new check is critical without an output. Its first failure needs a second opinion like any other. */
  #isFirstResult(output: string): boolean {
    return output === '' && !this.#options.registry().discardsOutput;
  }

  #isCritical(checkId: string): boolean {
    return this.#options.registry().state.check(checkId)?.check.Status === 'critical';
  }

  #ttlChecksOf(serviceId: string): string[] {
    const { runner, state } = this.#options.registry();
    return state.checkIdsOf(serviceId).filter(runner.hasTtl);
  }

  #floatingCheck(checkId: string): CheckRecord | undefined {
    const { state } = this.#options.registry();
    return state.serviceOfCheck(checkId)?.floating === undefined ? undefined : state.check(checkId);
  }

  #call(): CallOptions {
    const { agentToken, datacenter, defaultToken } = this.#options;
    return { datacenter, token: agentToken?.() || (defaultToken?.() ?? '') };
  }

  #nowMs(): number {
    return this.#options.env.clock.monotonicMs();
  }
}

/** The check's TTL or interval. */
function periodMs(definition: CheckDefinition | undefined): number {
  return (definition?.TTL || definition?.Interval || 0) / NS_PER_MS;
}
