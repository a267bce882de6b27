/** Turns the instances that a migration has left in Consul to `warning` after ten minutes, like unconfirmed pods. */

import { MAX_TXN_OPERATIONS } from '../../../shared/catalog/transaction-batches.ts';
import { repeat, type Timer } from '../../../shared/env.ts';
import { logRetried } from '../../../shared/failure-log.ts';
import { BLANK_CHECK, type HealthCheck, NO_INDEXES } from '../../../shared/model/catalog.ts';
import { LEFT_BEHIND, PLACEHOLDER_CHECK } from '../../../shared/model/instance-state.ts';
import { txnApply } from '../../rpc/endpoints.ts';
import { keysUnder, nameKey } from '../../state/collections/byte-text.ts';
import type { InstanceRecord } from '../../state/records.ts';
import type { Tables } from '../../state/tables.ts';
import type { LeaderContext } from './leader-context.ts';
import { UNCONFIRMED_LIMIT_MS, UNCONFIRMED_STEP_MS } from './unconfirmed-instances.ts';

const OUTPUT =
  'This status is not current: the migration has left the instance in Consul, and nothing updates its copy.';

/** Each leader counts from its election, or from when it first sees a node's mark. */
export function watchLeftBehind({ env, log, state, tables }: LeaderContext): Timer {
  /** By the index of each mark, when it was first seen. */
  let seenMs = new Map<number, number>();
  const step = async () => {
    const [earlier, nowMs, marks] = [seenMs, env.clock.monotonicMs(), marksIn(tables())];
    seenMs = new Map(marks.map(({ ModifyIndex }) => [ModifyIndex, earlier.get(ModifyIndex) ?? nowMs]));
    const ops = marks
      .filter(({ ModifyIndex }) => nowMs - (earlier.get(ModifyIndex) ?? nowMs) >= UNCONFIRMED_LIMIT_MS)
      .flatMap((mark) =>
        tables()
          .instances.values(keysUnder(nameKey(mark.Node)))
          .flatMap((instance) => outdatedChecks(instance, mark)),
      )
      // Check-and-set lets any update win. The next step repeats a batch that has failed.
      .map((check) => ({
        kind: 'check' as const,
        verb: 'cas',
        index: String(check.ModifyIndex),
        check: { ...check, Status: 'warning' as const, Output: OUTPUT },
      }));
    for (let at = 0; at < ops.length; at += MAX_TXN_OPERATIONS)
      await state.write(txnApply, { ops: ops.slice(at, at + MAX_TXN_OPERATIONS) });
  };
  return repeat(env.clock, UNCONFIRMED_STEP_MS, () =>
    step().catch((error: unknown) =>
      logRetried(log, 'failed to mark instances that are left in Consul', error),
    ),
  );
}

/** The checks with which `import -finish` has marked nodes, unless their agents have moved since. */
function marksIn(tables: Tables): HealthCheck[] {
  return tables.nodes.values().flatMap(({ checks }) => {
    const mark = checks.find(({ CheckID, Notes }) => CheckID === PLACEHOLDER_CHECK && Notes === LEFT_BEHIND);
    return mark === undefined || checks.some(({ CheckID }) => CheckID === 'serfHealth') ? [] : mark;
  });
}

/** The passing checks that nothing has written since the mark, or a new one for an instance without checks. */
function outdatedChecks(
  { checks, service }: InstanceRecord,
  { ModifyIndex, Node }: HealthCheck,
): HealthCheck[] {
  if (service.ModifyIndex > ModifyIndex || service.Service === 'consul') return [];
  if (checks.length > 0)
    return checks.filter((each) => each.Status === 'passing' && each.ModifyIndex <= ModifyIndex);
  const CheckID = `left-in-consul:${service.ID}`;
  return [
    {
      ...BLANK_CHECK,
      ...NO_INDEXES,
      Node,
      CheckID,
      Name: 'Left in Consul',
      ServiceID: service.ID,
      ServiceTags: null,
    },
  ];
}
