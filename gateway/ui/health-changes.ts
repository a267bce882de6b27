/** Finds the last health change of services, nodes and checks in the servers' change history. */

import { useEffect, useRef } from 'preact/hooks';
import { parseJson } from './api.ts';
import { type CatalogChange, type FailingCheck, readChanges, type ServiceRow } from './model.ts';
import { useLive, useScope } from './scope.ts';

/** The time at which the current status began. */
export interface Onset {
  /** Wall-clock time. */
  readonly timeMs: number;
  /** The status predates the retained history, so it began at an unknown time before `timeMs`. */
  readonly isBefore: boolean;
}

export interface HealthChanges {
  /** The last change in Unix milliseconds, or undefined if it predates the retained history. */
  ofService(service: ServiceRow): number | undefined;
  ofCheck(check: Pick<FailingCheck, 'node' | 'id' | 'serviceId'>): Onset;
}

/** The largest limit that `/v1/history` accepts. */
const LIMIT = 1000;

/**
 * Returns undefined while loading and if the servers have no history.
 *
 * @param state the displayed health state; the history is fetched again when it changes
 */
export function useHealthChanges(state: unknown): HealthChanges | undefined {
  const { dc } = useScope();
  const query = { dc, kind: ['health', 'service'], limit: LIMIT };
  const live = useLive({ path: '/v1/history', query }, (response) =>
    response.isFound ? healthChanges(readChanges(parseJson(response))) : undefined,
  );
  const shown = useRef(state);
  useEffect(() => {
    if (shown.current !== state) live.refresh();
    shown.current = state;
  }, [live, state]);
  return live.value;
}

/** @param changes sorted newest first */
function healthChanges(changes: readonly CatalogChange[]): HealthChanges | undefined {
  const oldestMs = changes.at(-1)?.timeMs;
  if (oldestMs === undefined) return undefined;
  const latest = new Map<string, number>();
  const note = (key: string, timeMs: number) => latest.has(key) || latest.set(key, timeMs);
  for (const { node, service, serviceId, checkId, isNew, timeMs } of changes) {
    if (checkId !== '') note(`check ${node}\n${checkId}`, timeMs);
    if (isNew) note(`instance ${node}\n${serviceId}`, timeMs);
    // A node change affects all services on the node.
    note(service === '' ? `node ${node}` : `service ${service}`, timeMs);
  }
  return {
    ofCheck: ({ node, id, serviceId }) => {
      // A check that never changed has had its status since the instance was registered.
      const timeMs = latest.get(`check ${node}\n${id}`) ?? latest.get(`instance ${node}\n${serviceId}`);
      return { timeMs: timeMs ?? oldestMs, isBefore: timeMs === undefined };
    },
    ofService: ({ name, sidecars, nodes }) => {
      const keys = [
        ...[name, ...sidecars].map((each) => `service ${each}`),
        ...nodes.map((node) => `node ${node}`),
      ];
      return Math.max(...keys.map((key) => latest.get(key) ?? 0)) || undefined;
    },
  };
}
