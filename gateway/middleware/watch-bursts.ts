/** Counts the blocking queries that a burst leaves queued against the memory limit. */

import { requestMemory } from '../../shared/http/request-memory.ts';
import { coalescingKey } from '../cache/cache-key.ts';
import type { Exchange } from '../http/exchange.ts';
import { requestHeaders } from '../http/headers.ts';
import { kindOf } from '../upstream/request.ts';

/** Reserves the memory of one upstream wait for all queued blocking queries that will be coalesced. */
export function waitReservations(): (exchange: Exchange, untilReady: Promise<boolean>) => void {
  const groups = new Map<string, { queued: number }>();
  return ({ target, headers, clientAddress }, untilReady) => {
    const key = coalescingKey(target, requestHeaders(headers, clientAddress));
    const known = groups.get(key);
    // Only duplicates are classified, because this work is not scheduled.
    const group = known !== undefined && isCoalesced(target) ? known : { queued: 0 };
    groups.set(key, group);
    if (group.queued++ === 0) requestMemory.addWaits(1);
    void untilReady.then(() => {
      if (--group.queued > 0) return;
      groups.delete(key);
      requestMemory.addWaits(-1);
    });
  };
}

/** The gateway's own routes have no operation. */
function isCoalesced(target: string): boolean {
  const { isShareable, operation } = kindOf('GET', target);
  return isShareable && operation !== undefined;
}
