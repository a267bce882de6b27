/** Assembles the parts that stand between a check's result and its status, and connects them to the leader. */

import { type ConsulError, messageOf } from '../../../shared/errors.ts';
import type { CheckStatus } from '../../../shared/model/catalog.ts';
import type { CallOptions } from '../../rpc/backend.ts';
import { floatingDrain, floatingExchange } from '../../rpc/endpoints.ts';
import type { HoldEvent, Task, TaskResult } from '../../rpc/floating-messages.ts';
import { type CheckResult, passing } from '../checks/types.ts';
import { CrashDetector } from '../crashes/crash-detector.ts';
import { HeldConnections } from '../crashes/held-connections.ts';
import type { CheckReview } from '../local/check-runner.ts';
import type { LocalChange } from '../local/local-state.ts';
import { FailureReview } from './failure-review.ts';
import { GatewayWaits } from './gateway-waits.ts';
import { handOver } from './handover.ts';
import type { HealthOptions } from './health-options.ts';
import { HeartbeatDelivery } from './heartbeat-delivery.ts';
import { Isolation } from './isolation.ts';
import { LeaderLink } from './leader-link.ts';
import type { Contact } from './opinion-requests.ts';
import { SuspendedChecks } from './suspended-checks.ts';
import { Witness } from './witness.ts';

export class FloatingHealth implements CheckReview {
  readonly failures: FailureReview;
  readonly heartbeats: HeartbeatDelivery;
  readonly waits: GatewayWaits;
  readonly #options: HealthOptions;
  readonly #link: LeaderLink;
  readonly #crashes: CrashDetector;
  readonly #connections: HeldConnections;
  readonly #suspended: SuspendedChecks;
  readonly #witness: Witness;
  readonly #isolation: Isolation;

  constructor(options: HealthOptions) {
    const { backend, enableScriptChecks, env, nodeName: node, registry } = options;
    this.#options = options;
    this.#link = new LeaderLink({
      env,
      send: (request) =>
        backend.write(floatingExchange, { ...request, node }, { ...this.#call(), isInterruptible: true }),
      takeRequests: () => this.failures.takeRequests(),
      onContact: (before, contact, error) => this.#onContact(before, contact, error),
      onVerdict: (verdict) => this.failures.decided(verdict),
      run: (task) => this.#run(task),
    });
    this.#crashes = new CrashDetector({
      ...options,
      confirm: (id) => this.failures.confirmCrash(id),
      onOverridden: (id, status) => this.#suspended.suspend(id, status),
      onAccepted: (id) => this.#suspended.accepted(id),
    });
    this.#connections = new HeldConnections(options, this.#crashes);
    this.waits = new GatewayWaits(options, this.#link, this.#crashes);
    this.failures = new FailureReview(options, this.#link, this.waits);
    this.#suspended = new SuspendedChecks(options, this.#crashes, this.waits, (id, path) =>
      this.failures.inquire(id, { path }),
    );
    this.heartbeats = new HeartbeatDelivery(options, this.#link, this.#crashes, this.waits.routes);
    this.#witness = new Witness((check) => registry().runner.createProbe(check), enableScriptChecks);
    this.#isolation = new Isolation(options);
  }

  /** Whether the leader is known to accept this agent's exchanges. */
  get isSupported(): boolean {
    return this.#link.contact === 'established';
  }

  isIsolated(checkId: string): boolean {
    return (
      this.#link.contact === 'lost' && this.#options.registry().state.floatingCheck(checkId) !== undefined
    );
  }

  start(): void {
    this.#link.flush();
  }

  /** Ends a backoff, because a leader or a token has appeared. */
  reconnect(): void {
    if (this.#link.contact !== undefined) this.#link.retry();
  }

  stop(): void {
    this.#link.stop();
    this.#connections.stop();
    this.#crashes.stop();
    this.#suspended.stop();
    this.#isolation.stop();
    this.failures.stop();
    this.#witness.stop();
  }

  changed(change: LocalChange): void {
    if (change.kind === 'check-reported') {
      if (this.#options.registry().state.check(change.id)?.check.Status !== 'critical')
        this.#suspended.forget(change.id);
      if (!change.outputOnly) this.#connections.statusChanged(change.serviceId, change.id);
      return;
    }
    const isService = change.kind === 'service-set' || change.kind === 'service-removed';
    const serviceId = isService ? change.id : change.serviceId;
    if (isService) this.#crashes.serviceChanged(serviceId);
    this.#connections.serviceChanged(serviceId);
  }

  /** @returns false if this agent does not have the service */
  recheck(serviceId: string, hold: HoldEvent | undefined): boolean {
    if (this.#options.registry().state.service(serviceId) === undefined) return false;
    if (hold === undefined) this.#crashes.recheck(serviceId);
    else if (hold === 'opened') this.#crashes.connected(serviceId);
    else this.#crashes.suspect(serviceId);
    return true;
  }

  probed(checkId: string, result: CheckResult, status: CheckStatus | undefined): CheckResult | undefined {
    if (!this.#crashes.admits(checkId, result)) return undefined;
    return this.failures.probed(checkId, result, status);
  }

  expired(checkId: string, result: CheckResult): CheckResult | undefined {
    return this.failures.expired(checkId, result, this.#suspended.has(checkId));
  }

  admitsExpiry(checkId: string, result: CheckResult): boolean {
    this.#suspended.expired(checkId);
    return this.#crashes.admitsExpiry(checkId, result);
  }

  reset(checkId: string): void {
    this.failures.forget(checkId);
    this.#suspended.forget(checkId);
  }

  renewed(checkId: string): void {
    if (this.#options.registry().runner.hasTtl(checkId)) this.failures.forget(checkId);
    else this.failures.cancelRemoval(checkId);
  }

  started(checkId: string, resumedStatus: string | undefined): void {
    this.#suspended.started(checkId);
    if (resumedStatus === 'critical') this.#crashes.resumedCritical(checkId);
  }

  stopped(checkId: string): void {
    this.reset(checkId);
    this.heartbeats.forget(checkId);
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

  async handOver(): Promise<boolean> {
    return this.#link.hasResponded && handOver(this.#options, this.#call());
  }

  #run(task: Task): TaskResult | undefined | Promise<TaskResult | undefined> {
    if (task.kind === 'ping') return passing('');
    if (task.kind === 'sync') return this.#options.syncOutputs(task.service).then(() => passing(''));
    if (task.kind === 'probe') return this.#witness.probe(task.definition, task.isUrgent);
    if (task.kind === 'recheck') return this.recheck(task.service, task.hold) ? passing('') : undefined;
    if (task.kind === 'account')
      return this.#options.account(task).then((isDone) => (isDone ? passing('') : undefined));
    return task.kind === 'release' ? this.heartbeats.release(task.check) : this.heartbeats.deliver(task);
  }

  #onContact(before: Contact | undefined, contact: Contact, error: ConsulError | undefined): void {
    if (contact === 'established' && before !== undefined) {
      this.heartbeats.reconnected();
      // Services may have moved meanwhile, and the placement watch may be in a long backoff.
      if (this.#options.registry().state.hasPlacements) this.#options.refresh();
    }
    this.failures.setContact(contact);
    if (contact !== before) this.#isolation.contactChanged(before, contact, error);
  }

  #call(): CallOptions {
    const { agentToken, datacenter, defaultToken } = this.#options;
    return { datacenter, token: agentToken?.() || (defaultToken?.() ?? '') };
  }
}
