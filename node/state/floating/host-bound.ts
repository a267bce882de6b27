/** Finds floating services whose address or checks refer to whichever machine they are assigned to. */

import { probesLocalhost } from '../../../shared/instances/local-checks.ts';
import { isHomeBound } from '../../../shared/instances/machine-checks.ts';
import type { HostBoundService } from '../../../shared/model/floating.ts';
import { isAddressless } from '../catalog/floating-records.ts';
import { type QueryResult, resultFrom } from '../query-result.ts';
import type { Tables } from '../tables.ts';
import { topic } from '../topics.ts';

export function hostBoundServices(tables: Tables): QueryResult<HostBoundService[]> {
  const value = tables.floating
    .values()
    .flatMap(({ parts }) => parts)
    .map(({ checks, service }) => ({
      ID: service.ID,
      HasAddress: service.Address !== '' || isAddressless(service),
      LocalChecks: checks
        .filter(
          ({ definition }) => definition !== null && probesLocalhost(definition) && !isHomeBound(definition),
        )
        .map(({ check }) => check.CheckID),
    }))
    .filter(({ HasAddress, LocalChecks }) => !HasAddress || LocalChecks.length > 0);
  return resultFrom(['floating'], [topic.floating], value, 200 * value.length);
}
