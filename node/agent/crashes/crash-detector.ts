/**
 * Turns a hint that an instance has crashed into evidence: its port has accepted connections before, and now refuses
 * those of two agents. A timeout, or a missing witness, changes nothing.
 */

import { type Backoff, backoffMs } from '../../../shared/backoff.ts';
import { isLoopbackHost } from '../../../shared/cross-origin.ts';
import { until } from '../../../shared/env.ts';
import {
  CONFIRM_PAUSE_MS,
  HINT_DELAYS_MS,
  MAX_CONFIRM_ATTEMPTS,
  STALE_BURST_MS,
  STALE_HOLD_MS,
  STALE_PASS_MS,
} from '../../../shared/floating-timing.ts';
import type { Service } from '../../../shared/model/catalog.ts';
import type { CheckDefinition } from '../../../shared/model/definitions.ts';
import { CRASH_DETECTION_META } from '../../../shared/model/floating.ts';
import { type HeartbeatSource, portCheck, type Verdict } from '../../rpc/floating-messages.ts';
import { checkKind, isProbed, tcpTargetOf } from '../checks/kinds.ts';
import { type CheckResult, critical } from '../checks/types.ts';
import type { Registry } from '../local/registry.ts';
import type { LocalAgentOptions } from '../local/types.ts';

/** The witnesses' part in a verdict on a closed port. Undefined if the leader could not be asked. */
export type PortVerdict = Pick<Verdict, 'kind' | 'witnesses'> | undefined;

export interface CrashDetectorOptions
  extends Pick<LocalAgentOptions, 'env' | 'log' | 'nodeName' | 'advertiseAddress'> {
  readonly registry: () => Registry;
  /** Gets a second opinion on the port of the check's service. Never rejects. */
  readonly confirm: (checkId: string) => Promise<PortVerdict>;
}

/** A gateway's crash or a proxy's reset sends a hint for every instance at once. */
const MAX_CONNECTS = 128;
/** Between connections to a port that has never accepted one. */
const LEARN_BACKOFF: Backoff = { initialMs: 1000, maxMs: 300_000 };
const MIN_RECHECK_MS = 1000;

interface Port {
  readonly serviceId: string;
  readonly address: string;
  readonly check: CheckDefinition;
  hasAccepted: boolean;
  /** The times of the probes that are still to come, in ascending order. */
  dueMs: number[];
  /** Set while a loop works through `dueMs`. Ends its wait. */
  wake: (() => void) | undefined;
  crashedMs: number | undefined;
  /** When passes count again after a crash, even if the port does not accept. */
  trustAtMs: number;
  /** Applies the pass of each check that arrived since the crash, if the port accepts. */
  readonly heldPasses: Map<string, () => void>;
  confirmAttempts: number;
  learnAttempts: number;
  learnAtMs: number;
  recheckAtMs: number;
}

/** Invariant: each port has at most one probe in progress or waiting for one of the `MAX_CONNECTS` slots. */
export class CrashDetector {
  readonly #options: CrashDetectorOptions;
  /** Only the services that had a hint, or whose port this agent may connect to. */
  readonly #ports = new Map<string, Port>();
  readonly #waiting = new Set<() => void>();
  readonly #connects = new Set<AbortController>();
  #slots = MAX_CONNECTS;
  #isStopped = false;

  constructor(options: CrashDetectorOptions) {
    this.#options = options;
  }

  /** A connection to the instance has closed. */
  suspect(serviceId: string): void {
    const port = this.#portOf(serviceId);
    if (port === undefined) return;
    port.trustAtMs = Number.POSITIVE_INFINITY;
    this.#schedule(port, HINT_DELAYS_MS);
  }

  /** Probes the port once, for an instance whose heartbeats cannot arrive or whose connection cannot be reopened. */
  probe(serviceId: string): void {
    const port = this.#portOf(serviceId);
    if (port?.dueMs.length === 0 && this.#hasAccepted(port)) this.#schedule(port, [0]);
  }

  /** A new connection to or from the instance shows that its process is running. */
  connected(serviceId: string): void {
    const port = this.#portOf(serviceId);
    if (port === undefined) return;
    if (port.crashedMs !== undefined) {
      this.#trustAfter(port, STALE_HOLD_MS);
      this.#schedule(port, HINT_DELAYS_MS);
    } else if (port.hasAccepted) port.dueMs = [];
    else this.#learn(port);
  }

  /** A user asks for the current state. Also runs the instance's probed checks. */
  recheck(serviceId: string): void {
    const port = this.#portOf(serviceId);
    if (port === undefined) return;
    this.#schedule(port, HINT_DELAYS_MS);
    if (this.#nowMs() < port.recheckAtMs) return;
    port.recheckAtMs = this.#nowMs() + MIN_RECHECK_MS;
    this.#runChecks(port);
  }

  /**
   * Whether a result applies now. A pass that may be older than a crash waits for the port.
   *
   * @param source of a heartbeat
   * @returns false if the instance has just crashed. `apply` is then called as soon as its port accepts.
   */
  admits(checkId: string, result: CheckResult, apply: () => void, source?: HeartbeatSource): boolean {
    if (result.status === 'critical') {
      this.#portOfCheck(checkId)?.heldPasses.delete(checkId);
      return true;
    }
    const service = this.#options.registry().state.serviceOfCheck(checkId)?.service;
    if (service === undefined) return true;
    const mayConnect = this.#mayConnect(service, source);
    const port = mayConnect ? this.#portOf(service.ID) : this.#ports.get(service.ID);
    if (port === undefined) return true;
    this.#trustIfDue(port);
    if (port.crashedMs !== undefined) {
      if (this.#nowMs() - port.crashedMs >= STALE_PASS_MS) this.#trustAfter(port, STALE_BURST_MS);
      port.heldPasses.set(checkId, apply);
      this.#schedule(port, HINT_DELAYS_MS);
      return false;
    }
    if (mayConnect && !port.hasAccepted) this.#learn(port);
    return true;
  }

  /** Whether the check is critical because of a crash. */
  hasFailed(checkId: string): boolean {
    const status = this.#options.registry().state.check(checkId)?.check.Status;
    return status === 'critical' && this.#portOfCheck(checkId)?.crashedMs !== undefined;
  }

  /** Call when a service has been changed or removed. */
  serviceChanged(serviceId: string): void {
    const port = this.#ports.get(serviceId);
    if (port !== undefined && this.#checkOf(serviceId)?.check.TCP !== port.check.TCP)
      this.#ports.delete(serviceId);
  }

  stop(): void {
    this.#isStopped = true;
    for (const { wake } of this.#ports.values()) wake?.();
    for (const connect of this.#connects) connect.abort();
  }

  /** A TTL check is no consent to connections, except for one back to the sender of its heartbeats. */
  #mayConnect(service: Service, source: HeartbeatSource | undefined): boolean {
    if (service.Meta?.[CRASH_DETECTION_META] === 'true' || source?.watchesPort) return true;
    if (source === undefined) return false;
    const address = this.#addressOf(service);
    return source.address === address || (isLoopbackHost(source.address) && this.#isOwnMachine(address));
  }

  #trustAfter(port: Port, delayMs: number): void {
    port.trustAtMs = Math.min(port.trustAtMs, this.#nowMs() + delayMs);
  }

  /** The new process may register before it listens, or this agent may no longer reach it. */
  #trustIfDue(port: Port): boolean {
    if (port.crashedMs === undefined || this.#nowMs() < port.trustAtMs) return false;
    port.hasAccepted = false;
    this.#recovered(port);
    return true;
  }

  #learn(port: Port): void {
    if (port.wake !== undefined || this.#nowMs() < port.learnAtMs) return;
    port.learnAtMs = this.#nowMs() + backoffMs(LEARN_BACKOFF, port.learnAttempts++);
    this.#schedule(port, [0]);
  }

  #schedule(port: Port, delaysMs: readonly number[]): void {
    port.dueMs = delaysMs.map((delayMs) => this.#nowMs() + delayMs);
    if (port.wake === undefined) void this.#run(port);
    else port.wake();
  }

  async #run(port: Port): Promise<void> {
    let endWait: (() => void) | undefined;
    const listen = (happened: () => void) => {
      endWait = happened;
      return () => {
        endWait = undefined;
      };
    };
    port.wake = () => endWait?.();
    for (let [dueMs] = port.dueMs; dueMs !== undefined && this.#isCurrent(port); [dueMs] = port.dueMs)
      if (dueMs > this.#nowMs()) await until(this.#options.env.clock, dueMs - this.#nowMs(), listen);
      else await this.#examine(port);
    port.wake = undefined;
    port.heldPasses.clear();
    port.confirmAttempts = 0;
  }

  async #examine(port: Port): Promise<void> {
    const outcome = await this.#connect(port);
    if (!this.#isCurrent(port)) return;
    if (outcome === 'accepted') return this.#accepted(port);
    if (this.#trustIfDue(port)) return;
    const [checkId] = this.#checksOf(port);
    if (outcome !== 'refused' || checkId === undefined) return;
    if (port.crashedMs !== undefined || !this.#hasAccepted(port)) return;
    const verdict = await this.#options.confirm(checkId);
    if (!this.#isCurrent(port)) return;
    const isAlone = verdict?.kind === 'alone' && this.#isOwnMachine(port.address);
    if (verdict?.kind === 'confirmed' || isAlone) this.#crashed(port, verdict.witnesses);
    else if (verdict !== undefined) port.dueMs = [];
    else if (++port.confirmAttempts < MAX_CONFIRM_ATTEMPTS) port.dueMs = [this.#nowMs() + CONFIRM_PAUSE_MS];
  }

  async #connect(port: Port): Promise<'accepted' | 'refused' | 'unknown'> {
    if (this.#slots > 0) this.#slots--;
    else await new Promise<void>((resolve) => this.#waiting.add(resolve));
    const connect = new AbortController();
    try {
      // One probe stands for all that became due while it waited.
      const later = port.dueMs.filter((dueMs) => dueMs > this.#nowMs());
      if (later.length === port.dueMs.length || !this.#isCurrent(port)) return 'unknown';
      port.dueMs = later;
      this.#connects.add(connect);
      const result = await this.#options.registry().runner.createProbe(port.check)(connect.signal);
      if (result.status === 'passing') return 'accepted';
      return result.isRefused ? 'refused' : 'unknown';
    } finally {
      this.#connects.delete(connect);
      const [next] = this.#waiting;
      if (next === undefined) this.#slots++;
      else if (this.#waiting.delete(next)) next();
    }
  }

  #accepted(port: Port): void {
    port.hasAccepted = true;
    port.learnAttempts = 0;
    port.learnAtMs = 0;
    if (port.crashedMs !== undefined) this.#recovered(port);
  }

  #recovered(port: Port): void {
    port.crashedMs = undefined;
    port.dueMs = [];
    for (const apply of port.heldPasses.values()) apply();
    port.heldPasses.clear();
    this.#runChecks(port);
  }

  #crashed(port: Port, witnesses: readonly string[]): void {
    const { log, nodeName, registry } = this.#options;
    port.crashedMs = this.#nowMs();
    port.trustAtMs = Number.POSITIVE_INFINITY;
    port.dueMs = [];
    log.warn('port of service refuses connections; its checks are now critical', { service: port.serviceId });
    const observers = [nodeName, ...witnesses].join(' and ');
    const result = critical(
      `Instance stopped listening on ${port.check.TCP}: connection refused\nObserved by ${observers}.`,
    );
    for (const checkId of this.#checksOf(port)) registry().runner.force(checkId, result);
  }

  #runChecks(port: Port): void {
    for (const checkId of this.#checksOf(port)) this.#options.registry().runner.runNow(checkId);
  }

  /** A check that connects to the same port shows that it is a TCP port. */
  #hasAccepted({ check, hasAccepted, serviceId }: Port): boolean {
    const { state } = this.#options.registry();
    const isProbe = (id: string) => tcpTargetOf(state.check(id)?.definition ?? {}) === check.TCP;
    return hasAccepted || state.checkIdsOf(serviceId).some(isProbe);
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
    const target = known === undefined ? this.#checkOf(serviceId) : undefined;
    if (target === undefined) return known;
    const port: Port = {
      ...target,
      serviceId,
      hasAccepted: false,
      dueMs: [],
      wake: undefined,
      crashedMs: undefined,
      trustAtMs: Number.POSITIVE_INFINITY,
      heldPasses: new Map(),
      confirmAttempts: 0,
      learnAttempts: 0,
      learnAtMs: 0,
      recheckAtMs: 0,
    };
    this.#ports.set(serviceId, port);
    return port;
  }

  #portOfCheck(checkId: string): Port | undefined {
    return this.#ports.get(this.#options.registry().state.check(checkId)?.check.ServiceID ?? '');
  }

  /** A floating service without an address has that of whichever agent it is assigned to. */
  #checkOf(serviceId: string): Pick<Port, 'address' | 'check'> | undefined {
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

  #isCurrent(port: Port): boolean {
    return !this.#isStopped && this.#ports.get(port.serviceId) === port;
  }

  #nowMs(): number {
    return this.#options.env.clock.monotonicMs();
  }
}
