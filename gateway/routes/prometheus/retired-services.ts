/** Reads the leader's list of retired services for the health metrics. It only ends alerts, so it never fails a scrape. */

import type { Clock } from '../../../shared/env.ts';
import { ConsulError } from '../../../shared/errors.ts';
import type { Retirement } from '../../../shared/model/ui.ts';
import { discard, type HeaderList, jsonOf } from '../../http/message.ts';
import { type Dispatch, internalRead } from '../../upstream/request.ts';
import type { Selection } from './selection.ts';

const TIMEOUT_MS = 1000;
/** An empty list rarely changes without the catalog, as when gossip forgets an agent that has left. */
const EMPTY_TTL_MS = 60_000;

/** @param dump identifies the version of the whole catalog, if the scrape has read it */
type ReadRetirements = (
  selection: Selection,
  credentials: HeaderList,
  dump: object | undefined,
) => Promise<readonly Retirement[]>;

export function retirementReader(live: Dispatch, clock: Clock): ReadRetirements {
  const emptyUntilMs = new WeakMap<object, number>();
  return async ({ datacenterQuery, services }, credentials, dump) => {
    if (dump !== undefined && clock.monotonicMs() < (emptyUntilMs.get(dump) ?? 0)) return [];
    const request = internalRead(
      `/v1/internal/ui/retirements?${datacenterQuery.replace(/^stale&?/, '')}`,
      credentials,
    );
    try {
      const response = await live({ ...request, retryForMs: TIMEOUT_MS, limitMs: TIMEOUT_MS });
      const list = response.status === 200 ? jsonOf(response) : undefined;
      discard(response);
      if (!Array.isArray(list)) return [];
      if (list.length === 0 && dump !== undefined) emptyUntilMs.set(dump, clock.monotonicMs() + EMPTY_TTL_MS);
      const selected = services && new Set(services.map((name) => name.toLowerCase()));
      return list.filter(({ Service }: Retirement) => selected?.has(Service.toLowerCase()) ?? true);
    } catch (error) {
      if (error instanceof ConsulError) return [];
      throw error;
    }
  };
}
