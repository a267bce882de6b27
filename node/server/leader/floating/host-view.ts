/** The leader's view of the agents that can run floating services, and of the services that must stay on theirs. */

import { nameKey } from '../../../state/collections/byte-text.ts';
import type { FloatingRecord } from '../../../state/records.ts';
import type { LeaderContext } from '../leader-context.ts';
import { type Host, hostsOf } from './hosts.ts';
import type { LinkFindings } from './link-findings.ts';
import { createPins, type Pin } from './pins.ts';

/** Invariant: nothing is cached for longer than the time between two calls of `invalidate`. */
export class HostView {
  readonly #context: LeaderContext;
  readonly #findings: LinkFindings;
  /** Agents whose drain request may be ahead of their gossip tag, with the time until which it counts. */
  readonly #draining = new Map<string, number>();
  /** Likewise for the agents that are about to stop, which have no tag. */
  readonly #stopping = new Map<string, number>();
  #hosts: readonly Host[] | undefined;
  #pins: ((record: FloatingRecord) => Pin) | undefined;

  constructor(context: LeaderContext, findings: LinkFindings) {
    this.#context = context;
    this.#findings = findings;
  }

  all(): readonly Host[] {
    const { lan, tables } = this.#context;
    this.#hosts ??= hostsOf(lan.members(), this.#context, tables()).map((host) => ({
      ...host,
      isDraining: host.isDraining || this.#draining.has(host.key),
      isStopping: this.#stopping.has(host.key),
      isIsolated: host.isIsolated && this.#findings.has(host.name, 'leader-unreachable'),
    }));
    return this.#hosts;
  }

  get(node: string): Host | undefined {
    const own = nameKey(node);
    return this.all().find(({ key }) => key === own);
  }

  pinOf(record: FloatingRecord): Pin {
    this.#pins ??= createPins(this.#context.tables());
    return this.#pins(record);
  }

  markDraining(node: string, forMs: number): void {
    this.#draining.set(nameKey(node), this.#context.env.clock.monotonicMs() + forMs);
    this.#hosts = undefined;
  }

  markStopping(node: string, untilMs: number): void {
    this.#stopping.set(nameKey(node), untilMs);
    this.invalidate();
  }

  membersChanged(): void {
    this.#hosts = undefined;
  }

  invalidate(): void {
    const nowMs = this.#context.env.clock.monotonicMs();
    this.#hosts = undefined;
    this.#pins = undefined;
    for (const marks of [this.#draining, this.#stopping])
      for (const [key, untilMs] of marks) if (nowMs >= untilMs) marks.delete(key);
  }
}
