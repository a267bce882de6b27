/** Judges what the catalog publishes against the ground truth. */

import type { HealthEntry } from '../../../shared/model/catalog.ts';
import { DEREGISTER_AFTER_MS, INTERVAL_MS, type Instance, TIMEOUT_MS, TTL_MS } from './instances.ts';

/** The documented bounds, with half a second for messages. A move starts them again. */
const PROBE_BOUND_MS = INTERVAL_MS + TIMEOUT_MS + 2000 + 500;
const TTL_BOUND_MS = TTL_MS + 500;
/** After a fault of an agent or server: a dead connection's keepalive, and the longest anti-entropy backoff. */
const RECOVERY_MS = 40_000;
/** A removal may follow a probe that began this long ago. */
const CONFIRMATION_MS = TIMEOUT_MS + 1000;
/** Backoffs of 15 s to 4 min fit in one run. Each allows a move away and one back. */
const MAX_FLAPPING_MOVES = 12;

export interface Published {
  readonly node: string;
  readonly status: string;
  readonly output: string;
}

export class Oracle {
  readonly violations: string[] = [];
  readonly #instances: readonly Instance[];
  readonly #nowMs: () => number;
  readonly #published = new Map<string, Published>();
  readonly #moves = new Map<string, number[]>();
  /** Until when a fault may delay publication. */
  #disturbedUntilMs = 0;
  /** When the servers last had no leader after an outage. */
  serversBackMs = Number.NEGATIVE_INFINITY;
  /** No fault so far justifies a move. */
  forbidsMoves = false;
  onMove: (instance: Instance) => void = () => {};

  constructor(instances: readonly Instance[], nowMs: () => number) {
    this.#instances = instances;
    this.#nowMs = nowMs;
  }

  get moves(): number {
    return [...this.#moves.values()].flat().length;
  }

  of({ id }: Instance): Published | undefined {
    return this.#published.get(id);
  }

  /** Announces a fault of an agent, a server or a link between them. */
  disturb(forMs: number): void {
    this.#disturbedUntilMs = Math.max(this.#disturbedUntilMs, this.#nowMs() + forMs + RECOVERY_MS);
  }

  report(violation: string): void {
    this.violations.push(`${violation} at ${Math.round(this.#nowMs())} ms`);
  }

  /** Takes each new state of the catalog. */
  observe(entries: readonly HealthEntry[]): void {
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
    }
  }

  /** Call often. */
  checkBounds(): void {
    for (const instance of this.#instances) {
      if (instance.isUp || this.of(instance)?.status !== 'passing') continue;
      const startMs = Math.max(
        instance.sinceMs,
        instance.heartbeatMs,
        this.#disturbedUntilMs,
        this.#moves.get(instance.id)?.at(-1) ?? 0,
      );
      if (this.#nowMs() - startMs > (instance.hasTtl ? TTL_BOUND_MS : PROBE_BOUND_MS))
        this.report(`dead ${instance.id} is still in discovery`);
    }
  }

  /** @param quietMs how long no service may have moved */
  checkSettled(quietMs: number): void {
    for (const instance of this.#instances) {
      const { behaviour, cuts, home, id } = instance;
      const published = this.of(instance);
      const moves = this.#moves.get(id) ?? [];
      if (behaviour === 'flapping') {
        if (moves.length > MAX_FLAPPING_MOVES) this.report(`flapping ${id} moved ${moves.length} times`);
        continue;
      }
      if (moves.some((atMs) => this.#nowMs() - atMs < quietMs)) this.report(`${id} keeps moving`);
      if (published === undefined) continue;
      if (behaviour === 'mortal') this.report(`dead ${id} was not removed`);
      if (behaviour !== 'toggled' && published.status !== 'passing')
        this.report(`${id} has not settled on an agent that reaches it`);
      if (!cuts.has(home) && published.node !== home) this.report(`${home} did not get ${id} back`);
    }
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
