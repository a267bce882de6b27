/** Ends the timed maintenance of floating services, whichever agent they are on. */

import { repeat, type Timer } from '../../../../shared/env.ts';
import { logRetried } from '../../../../shared/failure-log.ts';
import type { FloatingCheckChange } from '../../../../shared/model/floating.ts';
import { SERVICE_MAINTENANCE_PREFIX } from '../../../../shared/model/instance-state.ts';
import { maintenanceEndOf } from '../../../../shared/model/timed-maintenance.ts';
import { floatingChecks } from '../../../rpc/endpoints.ts';
import { keysFrom, nameKey } from '../../../state/collections/byte-text.ts';
import type { Tables } from '../../../state/tables.ts';
import type { LeaderContext } from '../leader-context.ts';

const STEP_MS = 1000;
const BATCH_SIZE = 256;

export function endMaintenanceOnTime({ clockGuard, env, log, state, tables }: LeaderContext): Timer {
  return repeat(env.clock, STEP_MS, async () => {
    const nowMs = env.clock.nowMs();
    const due = dueChanges(tables(), nowMs);
    // A clock that has jumped must not put instances back into discovery.
    if (due.length === 0 || clockGuard.trustedNowMs(nowMs) === undefined) return;
    await Promise.all(due.map((change) => state.write(floatingChecks, change))).catch((error: unknown) =>
      logRetried(log, 'failed to end maintenance mode', error),
    );
  });
}

function dueChanges(tables: Tables, nowMs: number): FloatingCheckChange[] {
  const due: FloatingCheckChange[] = [];
  // A placement is listed twice if its sidecar is in maintenance too.
  for (const { node, parts } of new Set(
    tables.floatingByCheck.values(keysFrom(SERVICE_MAINTENANCE_PREFIX)),
  )) {
    for (const { checks } of parts) {
      const check = checks.find(({ definition }) => definition === null)?.check;
      const end = maintenanceEndOf(check);
      if (check === undefined || end === undefined || Date.parse(end) > nowMs) continue;
      // A placement outlives its node until it is reassigned.
      if (tables.nodes.get(nameKey(node)) === undefined) continue;
      // 0.10.0 stored the caller's spelling of the ID, and the servers compare it exactly.
      const id = check.CheckID.slice(SERVICE_MAINTENANCE_PREFIX.length);
      due.push({ id, node, set: [], remove: [check.CheckID], expiredOutput: check.Output });
    }
    if (due.length >= BATCH_SIZE) break;
  }
  return due;
}
