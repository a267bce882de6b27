/** Walks over the placements and picks the services to move in each second. Uses no clock or I/O. */

import { nameKey } from '../../../state/collections/byte-text.ts';
import type { FloatingRecord } from '../../../state/records.ts';
import type { Tables } from '../../../state/tables.ts';
import { betterHosts, type Host } from './hosts.ts';
import { createPins } from './pins.ts';

/** Lets gateways discover a new agent, and keeps one that restarts in a loop from receiving services. */
const SETTLE_MS = 10_000;
/** Repeats moves that a failed trial or a backoff prevented. */
const RESCAN_MS = 60_000;
const MOVES_PER_TICK = 25;
/** Bounds the work of one tick to a few milliseconds. */
const HASHES_PER_TICK = 20_000;

export interface PlannedMove {
  readonly record: FloatingRecord;
  /** Best first. */
  readonly hosts: readonly Host[];
}

export class BalanceScan {
  /** The service IDs that the current pass has yet to visit. */
  #unvisited: string[] = [];
  /** By host key: its traits, and when they will have been unchanged for long enough. */
  #hosts: ReadonlyMap<string, { readonly traits: string; readonly settledMs: number }> = new Map();
  #nextPassMs = Number.POSITIVE_INFINITY;

  /**
   * Call once per second.
   *
   * @param room how many more moves may start
   */
  tick(tables: Tables, hosts: readonly Host[], room: number, nowMs: number): PlannedMove[] {
    this.#noteHosts(hosts, nowMs);
    if (this.#unvisited.length === 0 && nowMs >= this.#nextPassMs) this.#startPass(tables, nowMs);
    const pinOf = createPins(tables);
    const planned: PlannedMove[] = [];
    const limit = Math.min(room, MOVES_PER_TICK);
    for (let hashes = 0; hashes < HASHES_PER_TICK && planned.length < limit; hashes += hosts.length + 1) {
      const id = this.#unvisited.pop();
      if (id === undefined) break;
      const record = tables.floating.get(nameKey(id));
      if (record === undefined) continue;
      // A pin can only prevent a move, and finding the pins reads every placement.
      if (betterHosts(record, 'none', hosts).length === 0) continue;
      const better = betterHosts(record, pinOf(record), hosts);
      const settledMs = this.#hosts.get(better[0]?.key ?? '')?.settledMs;
      if (settledMs === undefined) continue;
      if (nowMs < settledMs) this.#nextPassMs = Math.min(this.#nextPassMs, settledMs);
      else planned.push({ record, hosts: better });
    }
    return planned;
  }

  #noteHosts(hosts: readonly Host[], nowMs: number): void {
    const entries = hosts.map((host) => {
      const traits = Object.values(host).join();
      const known = this.#hosts.get(host.key);
      if (known?.traits === traits) return [host.key, known] as const;
      this.#nextPassMs = Math.min(this.#nextPassMs, nowMs + SETTLE_MS);
      return [host.key, { traits, settledMs: nowMs + SETTLE_MS }] as const;
    });
    this.#hosts = new Map(entries);
  }

  #startPass(tables: Tables, nowMs: number): void {
    this.#unvisited = tables.floating.values().map(({ id }) => id);
    this.#nextPassMs = nowMs + RESCAN_MS;
  }
}
