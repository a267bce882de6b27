/** Finds floating services whose address or checks refer to whichever machine they are assigned to. */

import type { CheckDefinition } from '../../shared/model/definitions.ts';
import type { HostBoundService } from '../../shared/model/floating.ts';
import { type QueryResult, resultFrom } from './query-result.ts';
import type { Tables } from './tables.ts';
import { topic } from './topics.ts';

/** A URL or `host:port` whose host is loopback, unspecified or omitted. */
const LOCAL_TARGET =
  /^(?:https?:\/\/(?:[^/@]*@)?)?(?:(?:[\w.-]+\.)?localhost\.?|127(?:\.\d+){1,3}|0\.0\.0\.0|\[::1?\]|(?=:\d))(?:[:/?#]|$)/i;

export function hostBoundServices(tables: Tables): QueryResult<HostBoundService[]> {
  const value = tables.floating
    .values()
    .flatMap(({ parts }) => parts)
    .map(({ checks, service }) => ({
      ID: service.ID,
      HasAddress: service.Address !== '',
      LocalChecks: checks
        .filter(({ definition }) => definition !== null && probesLocalhost(definition))
        .map(({ check }) => check.CheckID),
    }))
    .filter(({ HasAddress, LocalChecks }) => !HasAddress || LocalChecks.length > 0);
  return resultFrom(['floating'], [topic.floating], value, 200 * value.length);
}

export function probesLocalhost({ GRPC, H2PING, HTTP, TCP, UDP }: CheckDefinition): boolean {
  return [GRPC, H2PING, HTTP, TCP, UDP].some((target = '') => LOCAL_TARGET.test(target));
}
