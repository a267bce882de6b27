/** Recognizes flapping checks. */

import { isMaintenanceEntry } from '../../../shared/health/history-description.ts';
import { failureReason } from '../../../shared/health/output-summary.ts';
import type { HistoryEntry } from '../../../shared/model/history.ts';
import type { Check, ServiceRow } from '../model.ts';
import { errorOf, instanceKeyOf, isDown } from './causes.ts';

export interface Flapping extends Pick<Check, 'id' | 'node' | 'service' | 'serviceId'> {
  /** The worst status that it reaches. */
  readonly status: 'critical' | 'warning';
  readonly reason: string;
}

const WINDOW_MS = 10 * 60_000;
/** Two restarts are four changes. */
const MIN_CHANGES = 5;
/** After this time without a change, a check is passing or failing like any other. */
const SETTLED_MS = 3 * 60_000;

/** @param history newest first, after `followMoves` */
export function findFlapping(history: readonly HistoryEntry[], nowMs: number): Flapping[] {
  const ageMs = ({ Time }: HistoryEntry) => nowMs - Date.parse(Time);
  const ofInstances = history.filter((entry) => entry.ServiceID && !isMaintenanceEntry(entry));
  return [...Map.groupBy(ofInstances, ({ Node, ServiceID }) => `${Node}\n${ServiceID}`).values()].flatMap(
    (all) => {
      const removal = all.findIndex(({ Action }) => Action === 'deleted');
      const changes = all
        .slice(0, removal < 0 ? undefined : removal)
        .filter(({ From = 'pending', Kind, To }) => Kind === 'health' && From !== 'pending' && From !== To);
      return [...Map.groupBy(changes, ({ CheckID = '' }) => CheckID)].flatMap(([id, own]): Flapping[] => {
        const [last] = own as [HistoryEntry];
        const recent = own.filter((entry) => ageMs(entry) - ageMs(last) <= WINDOW_MS);
        if (recent.length < MIN_CHANGES || ageMs(last) > SETTLED_MS) return [];
        const status = recent.some(({ To }) => To === 'critical') ? 'critical' : 'warning';
        const reason = failureReason(recent.find(({ To }) => To === status)?.Detail ?? '');
        const { Node: node = '', Service: service = '', ServiceID: serviceId = '' } = last;
        return [{ id, node, service, serviceId, status, reason }];
      });
    },
  );
}

/** More instances that flap with one error are an outage that recurs, and enough to look for what they share. */
const MAX_UNRELATED = 3;

/** Drops the failures that are only noise among the causes. It is no noise if all of several instances fail at once. */
export function withoutFlapping<T extends Check>(
  checks: readonly T[],
  flapping: readonly Flapping[],
  services: readonly ServiceRow[],
): T[] {
  const down = new Set(
    services
      .filter((row) => row.instances > 1 && isDown(row))
      .flatMap(({ name, sidecars }) => [name, ...sidecars]),
  );
  const byError = Map.groupBy(flapping, (each) => errorOf({ ...each, output: each.reason }));
  const noise = [...byError.values()].flatMap((group) =>
    new Set(group.map(instanceKeyOf)).size > MAX_UNRELATED ? [] : group,
  );
  const keys = new Set(noise.map(({ id, node }) => `${node}\n${id}`));
  return checks.filter(({ id, node, service }) => down.has(service) || !keys.has(`${node}\n${id}`));
}
