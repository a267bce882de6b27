/** Tells a discovery request that lacks its token from one that has no targets. Prometheus reports only the former. */

import { LruCache } from '../../../shared/collections/lru-cache.ts';
import { textHash } from '../../../shared/collections/text-hash.ts';
import { type Clock, until } from '../../../shared/env.ts';
import { ConsulError } from '../../../shared/errors.ts';
import type { Logger } from '../../../shared/log.ts';
import { type BufferedResponse, headerOf, jsonOf } from '../../http/message.ts';
import type { ScrapeRead, Selection } from './selection.ts';

/**
 * Judges the result of a request without a token.
 *
 * @throws ConsulError 403 if it is empty only because no node is visible
 */
export type CheckAnonymous = (selection: Selection, hasTargets: boolean, read: ScrapeRead) => Promise<void>;

export interface MissingTokenOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  /** Undefined until an agent has responded. */
  readonly aclsEnabled: () => boolean | undefined;
}

/** During an outage, the probe must not delay a result that is stored. */
const PROBE_MS = 1000;
/** Covers several of Prometheus's default one-minute refresh intervals. */
const REMEMBER_MS = 300_000;
const MAX_SELECTIONS = 1000;
const LOG_INTERVAL_MS = 60_000;
const DENIED =
  'Permission denied: the request has no token, and no node is visible without one. Prometheus 2 sends its token to http_sd_configs only if authorization has "type: Bearer".';

export function missingTokenCheck({ aclsEnabled, clock, logger }: MissingTokenOptions): CheckAnonymous {
  // The last visible nodes may have left with their service, and after a 403 Prometheus would keep its targets.
  const servedMs = new LruCache<number, number>(MAX_SELECTIONS);
  let loggedMs = Number.NEGATIVE_INFINITY;
  return async (selection, hasTargets, read) => {
    const key = textHash(`${selection.services}\n${selection.instanceQuery}`);
    const nowMs = clock.monotonicMs();
    if (hasTargets) return void servedMs.set(key, nowMs);
    const hadTargets = nowMs - (servedMs.get(key) ?? Number.NEGATIVE_INFINITY) < REMEMBER_MS;
    if (hadTargets || aclsEnabled() === false || !(await seesNoNode(selection, read, clock))) return;
    // Prometheus logs only the status.
    if (nowMs - loggedMs >= LOG_INTERVAL_MS) {
      loggedMs = nowMs;
      logger.warn('refused a Prometheus discovery request', { error: DENIED });
    }
    throw new ConsulError('permission-denied', 403, DENIED);
  };
}

/** Every catalog lists its servers, so an empty one was filtered. False unless an agent says so in time. */
async function seesNoNode({ datacenterQuery }: Selection, read: ScrapeRead, clock: Clock): Promise<boolean> {
  let isEmpty = false;
  const probe = read(`/v1/catalog/nodes?${datacenterQuery}`).then((response) => {
    isEmpty = isCurrentAndEmpty(response);
  });
  await until(clock, PROBE_MS, (settled) => {
    probe.then(settled, settled);
    return () => undefined;
  });
  return isEmpty;
}

function isCurrentAndEmpty(response: BufferedResponse): boolean {
  if (response.status !== 200 || headerOf(response.headers, 'x-proconsul-stale') !== undefined) return false;
  const nodes = response.list?.items ?? jsonOf(response);
  return Array.isArray(nodes) && nodes.length === 0;
}
