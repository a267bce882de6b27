/** Drives a `PortWatch` for each instance that uses crash detection: runs its timer and probes, and updates its checks. */

import type { Timer } from '../../../shared/env.ts';
import { messageOf } from '../../../shared/errors.ts';
import { isLoopbackHost } from '../../../shared/http/cross-origin.ts';
import { checkKind } from '../../../shared/instances/check-kinds.ts';
import type { Service } from '../../../shared/model/catalog.ts';
import type { CheckDefinition } from '../../../shared/model/definitions.ts';
import { CRASH_DETECTION_META } from '../../../shared/model/floating.ts';
import { type HeartbeatSource, portCheck } from '../../rpc/floating-messages.ts';
import { isProbed, tcpTargetOf } from '../checks/kinds.ts';
import { recoveryPauseMs, recoveryWindowMs } from '../checks/quick-runs.ts';
import { type CheckResult, critical } from '../checks/types.ts';
import type { Registry } from '../local/registry.ts';
import type { LocalAgentOptions } from '../local/types.ts';
import { type PortEffect, type PortInput, type PortVerdict, PortWatch } from './port-watch.ts';

export interface CrashDetectorOptions
  extends Pick<LocalAgentOptions, 'env' | 'log' | 'nodeName' | 'advertiseAddress'> {
  readonly registry: () => Registry;
  /** Gets a second opinion on the port of the check's service. Never rejects. */
  readonly confirm: (checkId: string) => Promise<PortVerdict>;
  /** The check would have this status if its instance had not crashed. */
  readonly onOverridden: (checkId: string, status: string) => void;
  /** The port of the check's service has accepted a probe. */
  readonly onAccepted: (checkId: string) => void;
}

/** A gateway's crash or a proxy's reset sends a hint for every instance at once. */
const MAX_PROBES = 128;

interface Port {
  readonly serviceId: string;
  readonly check: CheckDefinition;
  readonly watch: PortWatch;
  timer?: Timer;
}

/** Invariant: a port whose watch needs a tick has a timer, or is in `#due` while `MAX_PROBES` are running. */
export class CrashDetector {
  readonly #options: CrashDetectorOptions;
  /** Only the services that had a hint, or whose port this agent may connect to. */
  readonly #ports = new Map<string, Port>();
  /** A sign of a crash or restart goes before the other probes of crashed instances, which may all time out. */
  readonly #due = { first: new Set<Port>(), last: new Set<Port>() };
  /** The ports of crashed instances that are still probed. */
  readonly #awaited = new Set<Port>();
  readonly #probes = new Set<AbortController>();
  #isStopped = false;

  constructor(options: CrashDetectorOptions) {
    this.#options = options;
  }

  suspect(serviceId: string): void {
    this.#step(this.#portOf(serviceId), { kind: 'hint' });
  }

  probe(serviceId: string): void {
    this.#step(this.#portOf(serviceId), { kind: 'poll' });
  }

  probeForRestart(serviceId: string): void {
    this.#step(this.#portOf(serviceId), { kind: 'no-path' });
  }

  connected(serviceId: string): void {
    this.#step(this.#portOf(serviceId), { kind: 'connected' });
  }

  recheck(serviceId: string): void {
    this.#step(this.#portOf(serviceId), { kind: 'recheck' });
  }

  /**
   * Whether a result applies now. A pass that may be older than a crash waits for the port.
   *
   * @param source of a heartbeat
   */
  admits(check: string, result: CheckResult, source?: HeartbeatSource): boolean {
    const service = this.#options.registry().state.serviceOfCheck(check)?.service;
    if (service === undefined) return true;
    const mayConnect = this.#mayConnect(service, source);
    const port = mayConnect ? this.#portOf(service.ID) : this.#ports.get(service.ID);
    if (port === undefined) return true;
    const isHeartbeat = this.#options.registry().runner.hasTtl(check);
    this.#step(port, { kind: 'result', check, result, isHeartbeat, mayConnect });
    if (result.status === 'critical' || port.watch.state !== 'crashed') return true;
    this.#options.onOverridden(check, result.status);
    return false;
  }

  /** Whether the expiry of a TTL applies. The output of a crash says more. */
  admitsExpiry(checkId: string, result: CheckResult): boolean {
    const check = this.#options.registry().state.check(checkId)?.check;
    const port = this.#ports.get(check?.ServiceID ?? '');
    this.#step(port, { kind: 'result', check: checkId, result, isHeartbeat: false, mayConnect: false });
    return check?.Status !== 'critical' || port?.watch.state !== 'crashed';
  }

  /** The check's previous agent may have been waiting for a restart. */
  resumedCritical(checkId: string): void {
    const { runner, state } = this.#options.registry();
    if (state.serviceOfCheck(checkId)?.service.Meta?.[CRASH_DETECTION_META] === 'true')
      runner.runUntilPassing(checkId);
  }

  /** Call when a service has been changed or removed. */
  serviceChanged(serviceId: string): void {
    const port = this.#ports.get(serviceId);
    if (port === undefined || this.#targetOf(serviceId)?.check.TCP === port.check.TCP) return;
    port.timer?.cancel();
    this.#ports.delete(serviceId);
    this.#awaited.delete(port);
    // The instance has restarted on another port.
    if (port.watch.state === 'crashed') this.#apply(port, { kind: 'run-checks' });
  }

  stop(): void {
    this.#isStopped = true;
    for (const { timer } of this.#ports.values()) timer?.cancel();
    for (const probe of this.#probes) probe.abort();
  }

  #step(port: Port | undefined, input: PortInput): void {
    if (port === undefined || this.#isStopped || this.#ports.get(port.serviceId) !== port) return;
    const { clock } = this.#options.env;
    for (const effect of port.watch.step(input, clock.monotonicMs())) this.#apply(port, effect);
    port.timer?.cancel();
    const dueMs = port.watch.nextDueMs;
    if (port.watch.awaitsRestart) this.#awaited.add(port);
    else this.#awaited.delete(port);
    if (dueMs === undefined) return;
    const delayMs = dueMs - clock.monotonicMs();
    if (delayMs > 0) port.timer = clock.setTimer(Math.ceil(delayMs), () => this.#tick(port));
    else this.#tick(port);
  }

  #tick(port: Port): void {
    if (this.#probes.size < MAX_PROBES) this.#step(port, { kind: 'tick' });
    else this.#due[port.watch.isUrgent ? 'first' : 'last'].add(port);
  }

  #apply(port: Port, effect: PortEffect): void {
    const registry = this.#options.registry();
    switch (effect.kind) {
      case 'probe':
        void this.#probe(port);
        return;
      case 'confirm':
        void this.#confirm(port);
        return;
      case 'fail-checks':
        this.#failChecks(port, effect.witnesses);
        return;
      case 'run-checks':
        for (const checkId of this.#checksOf(port)) registry.runner.runUntilPassing(checkId);
        return;
      case 'apply':
        if (registry.runner.hasTtl(effect.check)) registry.report(effect.check, effect.result);
        return;
      default:
        effect satisfies never;
    }
  }

  async #probe(port: Port): Promise<void> {
    const probe = new AbortController();
    this.#probes.add(probe);
    const { isRefused, status } = await this.#options
      .registry()
      .runner.createProbe(port.check)(probe.signal)
      .catch((error: unknown) => critical(messageOf(error)));
    this.#probes.delete(probe);
    for (const queue of [this.#due.first, this.#due.last])
      for (const next of queue) {
        if (this.#probes.size >= MAX_PROBES) break;
        queue.delete(next);
        this.#tick(next);
      }
    const failure = isRefused ? 'refused' : 'unknown';
    this.#step(port, { kind: 'probed', outcome: status === 'passing' ? 'accepted' : failure });
    if (status === 'passing') for (const checkId of this.#checksOf(port)) this.#options.onAccepted(checkId);
  }

  async #confirm(port: Port): Promise<void> {
    const [checkId] = this.#checksOf(port);
    const verdict: PortVerdict =
      checkId === undefined ? { kind: 'unconfirmed', witnesses: [] } : await this.#options.confirm(checkId);
    this.#step(port, { kind: 'verdict', verdict });
  }

  #failChecks(port: Port, witnesses: readonly string[]): void {
    const { log, nodeName, registry } = this.#options;
    log.warn('port of service refuses connections; its checks are now critical', { service: port.serviceId });
    const observers = [nodeName, ...witnesses].join(' and ');
    const result = critical(
      `Instance stopped listening on ${port.check.TCP}: connection refused\nObserved by ${observers}.`,
    );
    for (const checkId of this.#checksOf(port)) {
      const before = registry().state.check(checkId);
      registry().runner.force(checkId, result);
      this.#options.onOverridden(checkId, before?.suspendedStatus ?? before?.check.Status ?? 'critical');
    }
  }

  /** A TTL check is no consent to connections, except for one back to the sender of its heartbeats. */
  #mayConnect(service: Service, source: HeartbeatSource | undefined): boolean {
    if (service.Meta?.[CRASH_DETECTION_META] === 'true' || source?.watchesPort) return true;
    if (source === undefined) return false;
    const address = this.#addressOf(service);
    return source.address === address || (isLoopbackHost(source.address) && this.#isOwnMachine(address));
  }

  /** The checks that a pass or a heartbeat can restore. */
  #checksOf({ serviceId }: Port): string[] {
    const { state } = this.#options.registry();
    return state.checkIdsOf(serviceId).filter((id) => {
      const definition = state.check(id)?.definition ?? {};
      return checkKind(definition) === 'ttl' || isProbed(definition);
    });
  }

  #portOf(serviceId: string): Port | undefined {
    const known = this.#ports.get(serviceId);
    const target = known === undefined ? this.#targetOf(serviceId) : undefined;
    if (target === undefined) return known;
    const { address, check } = target;
    const { state } = this.#options.registry();
    const definitions = () => state.checkIdsOf(serviceId).flatMap((id) => state.check(id)?.definition ?? []);
    const watch = new PortWatch({
      isOwnMachine: this.#isOwnMachine(address),
      isChecked: () => definitions().some((definition) => tcpTargetOf(definition) === check.TCP),
      hasProbedCheck: () => definitions().some(isProbed),
      recoveryWindowMs: () => Math.max(0, ...definitions().map(recoveryWindowMs)),
      recoveryPauseMs: () => recoveryPauseMs(this.#awaited.size),
    });
    const port = { serviceId, check, watch };
    this.#ports.set(serviceId, port);
    return port;
  }

  /** A floating service without an address has that of whichever agent it is assigned to. */
  #targetOf(serviceId: string): { readonly address: string; readonly check: CheckDefinition } | undefined {
    const { floating, service } = this.#options.registry().state.service(serviceId) ?? {};
    if (!service?.Port || service.Meta?.[CRASH_DETECTION_META] === 'false') return undefined;
    if (floating !== undefined && service.Address === '') return undefined;
    const address = this.#addressOf(service);
    return { address, check: portCheck(address, service.Port) };
  }

  #addressOf({ Address }: Service): string {
    return Address || this.#options.advertiseAddress;
  }

  #isOwnMachine(address: string): boolean {
    return address === this.#options.advertiseAddress || isLoopbackHost(address);
  }
}
