/** Decides which services move between live agents: for balance, off a draining or stopping agent, and after a disagreement. */

import { inParallel } from '../../../../shared/async/in-parallel.ts';
import { sleep, until } from '../../../../shared/env.ts';
import { STOP_MOVES_MS } from '../../../../shared/floating/floating-timing.ts';
import { floatingOn } from '../../../state/catalog/floating-records.ts';
import { nameKey } from '../../../state/collections/byte-text.ts';
import type { FloatingRecord } from '../../../state/records.ts';
import { MOVES } from '../leader-metrics.ts';
import { BalanceScan, type PlannedMove } from './balance-scan.ts';
import { isProbed } from './check-tasks.ts';
import { betterHosts, destinations } from './hosts.ts';
import type { LiveMover } from './live-mover.ts';
import { MoveBackoff } from './move-backoff.ts';
import type { FloatingParts } from './parts.ts';

/** Bounds the concurrent trials for balance, and those of each drain. */
const MAX_TRIALS = 128;
/** Services without a probe need no trial, and do not wait for those of others. */
const MAX_UNPROBED_MOVES = 512;
const MAX_DESTINATIONS = 3;
/** Below the gateway's write timeout. The periodic scan moves what is left. */
const DRAIN_MS = 10_000;
const DRAIN_ROUNDS = 4;
const DRAIN_PAUSE_MS = 600;
const STOP_PAUSE_MS = 100;

export class Balancer {
  readonly #parts: FloatingParts;
  readonly #mover: LiveMover;
  readonly #backoff = new MoveBackoff();
  readonly #scan = new BalanceScan();
  #trials = 0;

  constructor(parts: FloatingParts, mover: LiveMover) {
    this.#parts = parts;
    this.#mover = mover;
  }

  /** Call once per second. */
  tick(): void {
    const { context, hosts } = this.#parts;
    const room = MAX_TRIALS - this.#trials;
    for (const planned of this.#scan.tick(context.tables(), hosts.all(), room, this.#nowMs())) {
      this.#trials++;
      void this.#relocate(planned).finally(() => this.#trials--);
    }
  }

  /** Moves an agent's services away without the usual pacing. Resolves when no more can move, or after a time limit. */
  drain(node: string): Promise<void> {
    this.#parts.hosts.markDraining(node, DRAIN_MS);
    return this.#waitFor(this.moveAllFrom(node), DRAIN_MS);
  }

  /** Like a drain, but brief, and pinned services stay. No move starts after the time limit, when the agent is gone. */
  handOver(node: string): Promise<void> {
    const endMs = this.#nowMs() + STOP_MOVES_MS;
    this.#parts.hosts.markStopping(node, endMs);
    return this.#waitFor(this.moveAllFrom(node, STOP_PAUSE_MS, endMs), STOP_MOVES_MS);
  }

  /** A further round catches services that were being registered or had only just arrived. */
  async moveAllFrom(node: string, pauseMs = DRAIN_PAUSE_MS, endMs = Number.POSITIVE_INFINITY): Promise<void> {
    const { context, hosts } = this.#parts;
    const planFor = (record: FloatingRecord): PlannedMove => ({
      record,
      hosts: betterHosts(record, hosts.pinOf(record), hosts.all()),
    });
    const move = async (plan: PlannedMove) => {
      // The service may have changed during the pause or earlier moves.
      const record = context.tables().floating.get(nameKey(plan.record.id));
      if (record?.since !== plan.record.since || this.#nowMs() >= endMs) return;
      await this.#relocate(record === plan.record ? plan : planFor(record));
    };
    for (let round = 0; round < DRAIN_ROUNDS && this.#nowMs() < endMs; round++) {
      const plans = floatingOn(context.tables(), nameKey(node))
        .map(planFor)
        .filter((plan) => plan.hosts.length > 0);
      if (plans.length === 0) return;
      if (round > 0) await sleep(context.env.clock, pauseMs);
      const unprobed = plans.filter((plan) => !needsTrial(plan));
      await Promise.all([
        inParallel(unprobed, MAX_UNPROBED_MOVES, move),
        inParallel(plans.filter(needsTrial), MAX_TRIALS, move),
      ]);
    }
  }

  /** A service that may not move yet keeps the witness's status, because its agent asks again after every probe. */
  async moveToWitness(record: FloatingRecord, witness: string, check: string): Promise<void> {
    const { context, hosts } = this.#parts;
    if (this.#mover.isMoving(record.id) || !this.#backoff.mayMove(record.id, this.#nowMs())) return;
    const pair = [hosts.get(record.node) ?? [], hosts.get(witness) ?? []].flat();
    if (!destinations(record, hosts.pinOf(record), pair).some(({ name }) => name === witness)) return;
    if (!(await this.#mover.move(record, [witness], check))) return;
    this.#backoff.moved(record.id, this.#nowMs());
    context.metrics.counter(MOVES, { reason: 'disagreement' }).add();
  }

  async #relocate({ hosts: better, record }: PlannedMove): Promise<void> {
    const { context, findings, hosts, mailboxes } = this.#parts;
    const current = hosts.get(record.node);
    const reason = current?.isDraining || current?.isStopping || current?.isIsolated ? 'drain' : 'balance';
    if (reason === 'balance' && !this.#backoff.mayMove(record.id, this.#nowMs())) return;
    // A move would restart the `DeregisterCriticalServiceAfter` delay.
    if (reason === 'balance' && this.#mover.awaitsRemoval(record)) return;
    const nodes = better
      .slice(0, MAX_DESTINATIONS)
      .map(({ name }) => name)
      .filter((name) => reason === 'drain' || !findings.has(name, 'gateway-unreachable'));
    const isStarted = this.#mover.isMoving(record.id);
    const isMoved = await this.#mover.move(
      record,
      nodes.filter((name) => mailboxes.isResponsive(name)),
    );
    if (isMoved && !isStarted) context.metrics.counter(MOVES, { reason }).add();
  }

  #waitFor(moves: Promise<void>, limitMs: number): Promise<void> {
    return until(this.#parts.context.env.clock, limitMs, (happened) => {
      void moves.then(happened);
      return () => undefined;
    });
  }

  #nowMs(): number {
    return this.#parts.context.env.clock.monotonicMs();
  }
}

function needsTrial({ record }: PlannedMove): boolean {
  return record.parts.some(({ checks }) => checks.some(({ definition }) => isProbed(definition)));
}
