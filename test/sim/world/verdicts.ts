/** The checks on a run's operations, watches, locks and server states. */

import { createHash } from 'node:crypto';
import type { StateMachine } from '../../../node/raft/types.ts';
import { type KvOperation, kvModel } from '../../checkers/kv-model.ts';
import { checkLinearizable } from '../../checkers/linearizable.ts';
import { checkLocks, type Hold } from '../../checkers/locks.ts';
import { checkReadOrder, type IndexedRead } from '../../checkers/read-order.ts';
import { checkWatch, type WatchView } from '../../checkers/watch.ts';
import { Violation } from '../raft-invariants.ts';
import type { ServerAgent } from './agents.ts';
import type { Watcher } from './watchers.ts';

/** The search budget per key. A key that exceeds it counts as undecided. */
const MAX_CHECK_STEPS = 300_000;

/**
 * @returns the number of undecided keys
 * @throws Violation
 */
export function verifyOperations(operations: readonly KvOperation[]): number {
  const model = kvModel();
  let undecided = 0;
  for (const ofKey of Map.groupBy(operations, ({ key }) => key).values()) {
    const verdict = checkLinearizable(model, ofKey, { maxSteps: MAX_CHECK_STEPS });
    if (verdict.verdict === 'violation')
      throw new Violation(`linearizability of ${verdict.key}:\n${verdict.text}`);
    if (verdict.verdict === 'undecided') undecided++;
  }
  return undecided;
}

/** @throws Violation */
export function verifyWatchers(watchers: readonly Watcher[], final: WatchView): void {
  const events = Object.fromEntries(watchers.map((watcher) => [watcher.name, watcher.events]));
  const [first] = checkWatch(events, final);
  if (first !== undefined) throw new Violation(`watch: ${first.watcher}: ${first.kind}: ${first.text}`);
}

/** @throws Violation */
export function verifyReadOrder(reads: readonly IndexedRead[]): void {
  const [first] = checkReadOrder(reads);
  if (first !== undefined) throw new Violation(`read order: ${first}`);
}

/** @throws Violation */
export function verifyLocks(holds: readonly Hold[]): void {
  const [first] = checkLocks(holds);
  if (first !== undefined) throw new Violation(`lock held twice: ${first.text}`);
}

/** Servers that have applied the same log up to the same entry must be in the same state. */
export class StateComparison {
  /** The first server observed at each index, with its state hash. */
  readonly #seen = new Map<number, { readonly server: string; readonly hash: string }>();
  #compared = 0;

  get compared(): number {
    return this.#compared;
  }

  /**
   * Compares the servers' current states.
   *
   * @throws Violation
   */
  async check(servers: readonly ServerAgent[]): Promise<void> {
    const running = servers.filter(({ appliedIndex, machine }) => machine !== undefined && appliedIndex > 0);
    for (const ofIndex of Map.groupBy(running, ({ appliedIndex }) => appliedIndex).values()) {
      if (ofIndex.length < 2 && !this.#seen.has(ofIndex[0]?.appliedIndex ?? 0)) continue;
      for (const server of ofIndex) await this.#compare(server);
    }
  }

  async #compare({ appliedIndex, host, machine }: ServerAgent): Promise<void> {
    if (machine === undefined) return;
    const hash = await hashOf(machine);
    const known = this.#seen.get(appliedIndex);
    if (known === undefined) this.#seen.set(appliedIndex, { server: host.name, hash });
    else if (known.server !== host.name) this.#compared++;
    if (known !== undefined && known.hash !== hash)
      throw new Violation(
        `state: ${host.name} and ${known.server} have both applied ${appliedIndex} and differ (${hash} and ${known.hash})`,
      );
  }
}

async function hashOf(machine: StateMachine): Promise<string> {
  const view = machine.snapshot();
  try {
    const hash = createHash('sha256');
    for await (const chunk of view.chunks()) hash.update(chunk);
    return hash.digest('hex').slice(0, 16);
  } finally {
    view.release();
  }
}
