/** Judges what the catalog publishes against the ground truth. */

import type { HealthEntry } from '../../../shared/model/catalog.ts';
import {
  DEREGISTER_AFTER_MS,
  INTERVAL_MS,
  type Instance,
  SUCCESSES_BEFORE_PASSING,
  TIMEOUT_MS,
  TTL_MS,
} from './instances.ts';
import { Twins } from './twins.ts';

/** The documented bounds, with half a second for messages. A move starts them again. */
const PROBE_BOUND_MS = INTERVAL_MS + TIMEOUT_MS + 2000 + 500;
const TTL_BOUND_MS = TTL_MS + 500;
/** For a gateway's first poll, the agent's next request, and the applications' held requests. */
const PATH_RETURN_MS = 3000;
/** The leader takes a gateway for down after this silence. */
const GATEWAY_SILENCE_MS = 2000;
/** A verdict on a crash may arrive this long after the restart. */
const VERDICT_MS = 1000;
/** After a fault of an agent or server: a dead connection's keepalive, and the longest anti-entropy backoff. */
const RECOVERY_MS = 40_000;
/** A removal may follow a probe that began this long ago. */
const CONFIRMATION_MS = TIMEOUT_MS + 1000;
/** Backoffs of 15 s to 4 min fit in one run. Each allows a move away and one back. */
const MAX_ELUSIVE_MOVES = 12;
/** Recognizing a server that serves one connection at a time takes about a second. */
const MAX_BLOCKED_MS = 1200;

export interface Published {
  readonly node: string;
  readonly status: string;
  readonly output: string;
  /** False if an output says that the status is not current. */
  readonly isCurrent: boolean;
}

export class Oracle {
  readonly violations: string[] = [];
  readonly #instances: readonly Instance[];
  readonly #nowMs: () => number;
  readonly #twins: Twins;
  readonly #published = new Map<string, Published>();
  readonly #moves = new Map<string, number[]>();
  /** Until when a fault may delay publication. */
  #disturbedUntilMs = 0;
  /** Until when a fault may keep a crash from being detected at once. */
  #unsettledUntilMs = 0;
  #pathBackMs = 0;
  #silentLossMs = 0;
  /** When the servers last had no leader after an outage. */
  serversBackMs = Number.NEGATIVE_INFINITY;
  /** No fault so far justifies a move. */
  forbidsMoves = false;
  onMove: (instance: Instance) => void = () => {};

  constructor(instances: readonly Instance[], nowMs: () => number, resumesTtl: boolean) {
    this.#instances = instances;
    this.#nowMs = nowMs;
    this.#twins = new Twins(instances, resumesTtl);
  }

  get moves(): number {
    return [...this.#moves.values()].flat().length;
  }

  of({ id }: Instance): Published | undefined {
    return this.#published.get(id);
  }

  isListedDead(instance: Instance): boolean {
    return !instance.isUp && this.of(instance)?.status === 'passing';
  }

  /** After an outage, a TTL starts again. The fault is over by then, so `doctor` has nothing to report. */
  hasRestartedTtl({ hasTtl }: Instance): boolean {
    return hasTtl && this.#nowMs() - this.serversBackMs < TTL_BOUND_MS;
  }

  /** Announces a fault of an agent, a server or a link between them. */
  disturb(forMs: number): void {
    this.#disturbedUntilMs = Math.max(this.#disturbedUntilMs, this.#nowMs() + forMs + RECOVERY_MS);
  }

  /** Announces a fault that may lose a hint, or a probe of a port. */
  unsettle(forMs: number): void {
    this.#unsettledUntilMs = Math.max(this.#unsettledUntilMs, this.#nowMs() + forMs);
  }

  /** Announces a fault between the applications and their agents. */
  losePath(forMs: number): void {
    this.#pathBackMs = this.#nowMs() + forMs + PATH_RETURN_MS;
    this.unsettle(forMs + PATH_RETURN_MS);
    this.loseHeartbeatsSilently(GATEWAY_SILENCE_MS);
  }

  /** Announces a loss of heartbeats that the cluster cannot observe. */
  loseHeartbeatsSilently(forMs: number): void {
    this.#silentLossMs = this.#nowMs() + forMs;
  }

  /** Whether no fault has had an effect for this long. */
  isCalm(forMs: number): boolean {
    return this.#nowMs() - forMs > Math.max(this.#unsettledUntilMs, this.#disturbedUntilMs);
  }

  report(violation: string): void {
    this.violations.push(`${violation} at ${Math.round(this.#nowMs())} ms`);
  }

  /** Takes each new state of the catalog. */
  observe(entries: readonly HealthEntry[]): void {
    this.#twins.observe(entries, this.#nowMs());
    for (const instance of this.#instances) {
      const before = this.of(instance);
      const [entry, second] = entries.filter(({ Service }) => Service.ID === instance.id);
      if (second !== undefined) this.report(`${instance.id} is registered twice`);
      if (entry === undefined) {
        if (this.#published.delete(instance.id)) this.#checkRemoval(instance);
        continue;
      }
      const failing = entry.Checks.find(({ Status }) => Status !== 'passing');
      const now = {
        node: entry.Node.Node,
        status: failing?.Status ?? 'passing',
        output: failing?.Output ?? '',
        isCurrent: !entry.Checks.some(({ Output }) => Output.includes('not current')),
      };
      this.#published.set(instance.id, now);
      if (before !== undefined && before.node !== now.node) this.#noteMove(instance);
      const wasAlwaysUp =
        instance.isUp &&
        instance.sinceMs === 0 &&
        instance.behaviour !== 'flapping' &&
        instance.behaviour !== 'secluded';
      if (wasAlwaysUp && now.status === 'critical')
        this.report(`healthy ${instance.id} is failing on ${now.node}: ${now.output}`);
      if (instance.restarts && before !== undefined && before.status !== now.status)
        this.#checkChange(instance, now);
    }
  }

  /** Call often. */
  checkBounds(): void {
    for (const violation of this.#twins.violations(this.#disturbedUntilMs, this.#silentLossMs, this.#nowMs()))
      this.report(violation);
    for (const instance of this.#instances) {
      if (instance.isHttp) this.#checkHarm(instance);
      if (!this.isListedDead(instance)) continue;
      // Only a closed port can show that an instance without a path for its heartbeats is down.
      const needsPath = instance.behaviour !== 'crashing' || this.moves > 0;
      const startMs = Math.max(
        needsPath ? this.#pathBackMs : 0,
        instance.sinceMs,
        instance.heartbeatMs,
        this.#disturbedUntilMs,
        this.#moves.get(instance.id)?.at(-1) ?? 0,
      );
      if (
        this.#nowMs() - startMs >
        (instance.hasTtl ? TTL_BOUND_MS : PROBE_BOUND_MS * (instance.isApplication ? 3 : 1))
      )
        this.report(`dead ${instance.id} is still in discovery`);
    }
  }

  /** Whether the live instances with a TTL say that their status is current. */
  checkCurrency(isCurrent: boolean): void {
    for (const instance of this.#instances)
      if (instance.behaviour === 'holding' && this.of(instance)?.isCurrent !== isCurrent)
        this.report(`the output of ${instance.id} hides whether its status is current`);
  }

  /** @param quietMs how long no service may have moved */
  checkSettled(quietMs: number): void {
    for (const instance of this.#instances) {
      const { behaviour, cuts, home, id } = instance;
      const published = this.of(instance);
      const moves = this.#moves.get(id) ?? [];
      if (behaviour === 'elusive' && moves.length > MAX_ELUSIVE_MOVES)
        this.report(`${id} moved ${moves.length} times`);
      if (behaviour === 'flapping' || behaviour === 'elusive') continue;
      if (moves.some((atMs) => this.#nowMs() - atMs < quietMs)) this.report(`${id} keeps moving`);
      if (published === undefined) continue;
      if (behaviour === 'mortal') this.report(`dead ${id} was not removed`);
      if (behaviour !== 'toggled' && published.status !== 'passing')
        this.report(`${id} has not settled on an agent that reaches it`);
      if (!cuts.has(home) && published.node !== home) this.report(`${home} did not get ${id} back`);
    }
  }

  #checkHarm({ emptyConnections, id, server, sinceMs }: Instance): void {
    if (server.blockedMs > MAX_BLOCKED_MS) this.report(`${id} is blocked by a held connection`);
    if (sinceMs === 0 && emptyConnections > 1) this.report(`the port of ${id} is probed without a reason`);
  }

  #checkChange(
    { hasTtl, heartbeatMs, id, isHttp, isUp, passes, readyMs, sinceMs }: Instance,
    { node, output, status }: Published,
  ): void {
    if (isHttp && status === 'passing' && passes < SUCCESSES_BEFORE_PASSING)
      this.report(`${id} is back below its threshold`);
    if (this.#nowMs() - sinceMs < VERDICT_MS && (isUp || !this.isCalm(VERDICT_MS))) return;
    // Until the new process's first heartbeat arrives, the old one's last may expire, as it does for the twin.
    const hasPassed = hasTtl ? heartbeatMs > readyMs : this.#nowMs() >= readyMs;
    if (isUp && hasPassed && status === 'critical')
      this.report(`healthy ${id} is failing on ${node}: ${output}`);
    if (!isUp && status === 'passing') this.report(`dead ${id} is back in discovery`);
  }

  #noteMove(instance: Instance): void {
    this.#moves.set(instance.id, [...(this.#moves.get(instance.id) ?? []), this.#nowMs()]);
    if (this.forbidsMoves) this.report(`${instance.id} moved without a reason`);
    this.onMove(instance);
  }

  #checkRemoval({ hasTtl, id, isUp, sinceMs }: Instance): void {
    const forMs = this.#nowMs() - sinceMs;
    if (isUp ? sinceMs === 0 || forMs > CONFIRMATION_MS : forMs < DEREGISTER_AFTER_MS)
      this.report(`healthy ${id} was removed`);
    if (this.#nowMs() - this.serversBackMs < (hasTtl ? TTL_MS : INTERVAL_MS))
      this.report(`${id} was removed right after an outage`);
  }
}
