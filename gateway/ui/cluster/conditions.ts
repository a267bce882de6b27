/** Polls the gateways' conditions. Their texts stay in the script that loads on demand. */

import type { GatewayCondition } from '../../../shared/model/member-report.ts';
import { parseJson } from '../api.ts';
import type { Live } from '../live/live.ts';
import { useLive, useScope } from '../scope.ts';

const POLL_MS = 10_000;

export function useConditions(): Live<GatewayCondition[]> {
  return useLive(
    // A failure concerns only this list, and does not mark the page as outdated.
    {
      path: '/v1/internal/proconsul/conditions',
      query: { dc: useScope().dc },
      everyMs: POLL_MS,
      isConfiguration: true,
      withoutLeader: 'fail',
    },
    (response) => parseJson(response) as GatewayCondition[],
  );
}
