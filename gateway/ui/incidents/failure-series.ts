/** Reconstructs the number of failing instances over time, by undoing the history from the current state. */

import { isMaintenanceEntry, isMoveEntry } from '../../../shared/health/history-description.ts';
import type { HistoryEntry } from '../../../shared/model/history.ts';
import { instanceIdOf, instancesByNode } from '../diagnosis/causes.ts';
import type { Check, ServiceRow } from '../model.ts';

export interface CurrentFailures {
  /** The critical checks, without maintenance and pending ones. */
  readonly failures: readonly Check[];
  readonly services: readonly ServiceRow[];
}

/** The number of failing instances from `fromMs` until the next step. */
export interface Step {
  readonly fromMs: number;
  readonly count: number;
}

export function failingInstances(current: CurrentFailures): number {
  return new FailureCount(current).total;
}

/**
 * Returns the steps, oldest first. They start later than `sinceMs` if the state before is unknown: after a snapshot
 * restore, and after a failing instance was removed by servers that do not record its status.
 *
 * @param changes of the kinds `health`, `service` and `config`, newest first and complete from `sinceMs`
 */
export function failureSeries(
  current: CurrentFailures,
  changes: readonly HistoryEntry[],
  sinceMs: number,
): Step[] {
  const failing = new FailureCount(current);
  const steps: Step[] = [];
  /** When each instance was removed, and a node may have been with it. */
  const removedAtMs = new Map<string, number>();
  let startMs = sinceMs;
  for (const entry of changes) {
    const { Action, CheckID = '', From = '', Key, Kind, Node = '', Service, ServiceID = '', To } = entry;
    // The clocks of successive leaders may differ.
    const timeMs = Math.min(Date.parse(entry.Time), steps.at(-1)?.fromMs ?? Number.POSITIVE_INFINITY);
    if (Kind === 'config' && Key === 'snapshot') startMs = Math.max(startMs, timeMs);
    if (timeMs <= startMs) break;
    if (timeMs !== steps.at(-1)?.fromMs) steps.push({ fromMs: timeMs, count: failing.total });
    const isCounted = Service !== 'consul' && instanceIdOf(ServiceID) === ServiceID;
    const key = `${Node}\n${ServiceID}`;
    if (isMoveEntry(entry)) failing.move(ServiceID, Node, From, isCounted);
    else if (Kind === 'service' && Action !== 'changed') {
      if (isCounted) failing.addInstances(Node, Action === 'deleted' ? 1 : -1);
      if (Action === 'deleted') removedAtMs.set(key, timeMs).set(`${Node}\n`, timeMs);
      else removedAtMs.delete(key);
    } else if (Kind === 'health' && !isMaintenanceEntry(entry)) {
      const wasFailing = failing.set(Node, ServiceID, CheckID, From === 'critical');
      if (To === 'critical' && !wasFailing) startMs = Math.max(startMs, removedAtMs.get(key) ?? 0);
    }
  }
  const known = steps.filter(({ fromMs }) => fromMs >= startMs);
  if (known.at(-1)?.fromMs !== startMs) known.push({ fromMs: startMs, count: failing.total });
  return known.reverse().filter(({ count }, i, all) => count !== all[i - 1]?.count);
}

interface NodeState {
  instances: number;
  /** The IDs of the failing checks by instance. '' stands for the node itself, and no set is empty. */
  readonly failing: Map<string, Set<string>>;
}

/** Invariant: `total` counts all instances of failing nodes, and the failing instances of the other nodes. */
class FailureCount {
  total = 0;
  readonly #nodes = new Map<string, NodeState>();

  constructor({ failures, services }: CurrentFailures) {
    for (const [node, count] of instancesByNode(services)) this.addInstances(node, count);
    for (const { id, node, serviceId } of failures) this.set(node, serviceId, id, true);
  }

  addInstances(node: string, count: number): void {
    this.#change(node, (state) => {
      state.instances += count;
    });
  }

  /** @returns whether the check was failing */
  set(node: string, serviceId: string, checkId: string, isFailing: boolean): boolean {
    const id = instanceIdOf(serviceId);
    return this.#change(node, ({ failing }) => {
      const checks = failing.get(id) ?? new Set();
      const wasFailing = checks.delete(checkId);
      if (isFailing) checks.add(checkId);
      if (checks.size > 0) failing.set(id, checks);
      else failing.delete(id);
      return wasFailing;
    });
  }

  move(serviceId: string, from: string, to: string, isCounted: boolean): void {
    if (!isCounted) return;
    for (const checkId of [...(this.#nodes.get(from)?.failing.get(serviceId) ?? [])]) {
      this.set(from, serviceId, checkId, false);
      this.set(to, serviceId, checkId, true);
    }
    this.addInstances(from, -1);
    this.addInstances(to, 1);
  }

  #change<T>(node: string, change: (state: NodeState) => T): T {
    const state = this.#nodes.get(node) ?? { instances: 0, failing: new Map() };
    const count = () => (state.failing.has('') ? state.instances : state.failing.size);
    this.#nodes.set(node, state);
    this.total -= count();
    const result = change(state);
    this.total += count();
    return result;
  }
}
