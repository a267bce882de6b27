/** Moves services with a check of a container or systemd unit to the agent on that machine, as soon as there is one. */

import { nameKey } from '../../../state/collections/byte-text.ts';
import type { FloatingRecord } from '../../../state/records.ts';
import { restoredIndex, tableIndex } from '../../../state/table-indexes.ts';
import { MOVES } from '../leader-metrics.ts';
import { betterHosts, homesOf, isAwayFromHome, machineOf } from './hosts.ts';
import type { LiveMover } from './live-mover.ts';
import { MoveBackoff } from './move-backoff.ts';
import type { FloatingParts } from './parts.ts';
import { hasSession } from './pins.ts';

/** Bounds the work of one tick to a few milliseconds. Comparing a service with one agent is one step. */
const STEPS_PER_TICK = 200_000;
const STEPS_PER_VISIT = 40;
const MOVES_PER_TICK = 256;

export class Homecomings {
  readonly #parts: FloatingParts;
  readonly #mover: LiveMover;
  /** Paces the moves that keep failing, for example because the agent has its own service with that ID. */
  readonly #backoff = new MoveBackoff();
  /** The placements that the current pass has yet to visit. */
  #unvisited: FloatingRecord[] = [];
  /** The machine-bound placements that this pass has found, and the index of the `floating` table at its start. */
  #pass = { tied: [] as FloatingRecord[], index: 0 };

  constructor(parts: FloatingParts, mover: LiveMover) {
    this.#parts = parts;
    this.#mover = mover;
  }

  /** Call once per second. */
  tick(): void {
    const { context, hosts } = this.#parts;
    const { floating } = context.tables();
    if (this.#unvisited.length === 0) this.#startPass();
    for (
      let steps = 0, moves = 0;
      steps < STEPS_PER_TICK && moves < MOVES_PER_TICK;
      steps += STEPS_PER_VISIT
    ) {
      const visited = this.#unvisited.pop();
      if (visited === undefined) return;
      if (machineOf(visited) === undefined) continue;
      this.#pass.tied.push(visited);
      steps += hosts.all().length;
      if (!isAwayFromHome(visited, hosts.all())) continue;
      const record = floating.get(nameKey(visited.id));
      if (record?.since !== visited.since || this.#mover.isMoving(record.id)) continue;
      moves++;
      void this.#move(record);
    }
  }

  /** If no placement has changed, the pass revisits only the machine-bound ones of the previous pass. */
  #startPass(): void {
    const tables = this.#parts.context.tables();
    const index = Math.max(tableIndex(tables, 'floating'), restoredIndex(tables));
    this.#unvisited = index === this.#pass.index ? this.#pass.tied.reverse() : tables.floating.values();
    this.#pass = { tied: [], index };
  }

  async #move(record: FloatingRecord): Promise<void> {
    const { context, hosts, mailboxes } = this.#parts;
    if (hasSession(context.tables(), record)) return;
    const { clock } = context.env;
    const homes = homesOf(record, hosts.all());
    const nodes = betterHosts(record, 'none', hosts.all())
      .filter((host) => homes.includes(host))
      .map(({ name }) => name)
      .filter((name) => mailboxes.isResponsive(name));
    if (nodes.length === 0 || !this.#backoff.mayMove(record.id, clock.monotonicMs())) return;
    if (await this.#mover.move(record, nodes)) context.metrics.counter(MOVES, { reason: 'balance' }).add();
    else this.#backoff.moved(record.id, clock.monotonicMs());
  }
}
