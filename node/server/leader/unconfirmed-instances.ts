/** Turns the passing checks of Kubernetes instances to `warning` when no syncer has confirmed them for ten minutes. */

import { MAX_TXN_OPERATIONS } from '../../../shared/catalog/transaction-batches.ts';
import { repeat, type Timer } from '../../../shared/env.ts';
import { logRetried } from '../../../shared/failure-log.ts';
import { READINESS_CHECK_TYPE } from '../../../shared/health/unknown-health.ts';
import type { HealthCheck } from '../../../shared/model/catalog.ts';
import { txnApply } from '../../rpc/endpoints.ts';
import { nodeOf } from '../../state/catalog/catalog-queries.ts';
import { unconfirmedClusterOf } from '../../state/catalog/unknown-health.ts';
import { ALL } from '../../state/collections/ordered-map.ts';
import type { InstanceRecord } from '../../state/records.ts';
import type { LeaderContext } from './leader-context.ts';

export const UNCONFIRMED_STEP_MS = 15_000;
export const UNCONFIRMED_LIMIT_MS = 600_000;

interface Since {
  readonly monotonicMs: number;
  /** For the output only. */
  readonly time: string;
}

interface Due {
  readonly instance: InstanceRecord;
  readonly check: HealthCheck;
  readonly since: Since;
}

/** Each leader counts from its election, so that an outage of the registry is no evidence against a syncer. */
export class UnconfirmedInstances {
  readonly #context: LeaderContext;
  /** By the key of each instance that is unconfirmed and not critical. */
  #since = new Map<string, Since>();
  #timer: Timer | undefined;

  constructor(context: LeaderContext) {
    this.#context = context;
  }

  get count(): number {
    return this.#since.size;
  }

  start(): void {
    const { env, log } = this.#context;
    this.#timer = repeat(env.clock, UNCONFIRMED_STEP_MS, () =>
      this.#mark(this.#findDue()).catch((error: unknown) =>
        logRetried(log, 'failed to mark instances that no Kubernetes syncer confirms', error),
      ),
    );
  }

  stop(): void {
    this.#timer?.cancel();
  }

  #findDue(): Due[] {
    const { env, tables } = this.#context;
    const now = { monotonicMs: env.clock.monotonicMs(), time: new Date(env.clock.nowMs()).toISOString() };
    const [earlier, clusterOf] = [this.#since, unconfirmedClusterOf(tables())];
    const due: Due[] = [];
    this.#since = new Map();
    tables().instances.scan(ALL, (instance, key) => {
      if (clusterOf(instance.service) === undefined) return;
      const check = instance.checks.find(({ Type }) => Type === READINESS_CHECK_TYPE);
      if (check === undefined || check.Status === 'critical') return;
      const since = earlier.get(key) ?? now;
      this.#since.set(key, since);
      if (check.Status === 'passing' && now.monotonicMs - since.monotonicMs >= UNCONFIRMED_LIMIT_MS)
        due.push({ instance, check, since });
    });
    return due;
  }

  /** Uses check-and-set, so that a returning syncer wins. The next step repeats a batch that has failed. */
  async #mark(due: readonly Due[]): Promise<void> {
    const { log, state, tables } = this.#context;
    if (due.length > 0)
      log.warn('no Kubernetes syncer has confirmed these instances for ten minutes', {
        instances: due.length,
      });
    for (let at = 0; at < due.length; at += MAX_TXN_OPERATIONS) {
      const clusterOf = unconfirmedClusterOf(tables());
      const ops = due
        .slice(at, at + MAX_TXN_OPERATIONS)
        .filter(({ instance }) => clusterOf(instance.service) !== undefined)
        .map(({ check, instance, since }) => ({
          kind: 'check' as const,
          verb: 'cas',
          index: String(check.ModifyIndex),
          check: {
            ...check,
            Node: nodeOf(tables(), instance.nodeKey).node.Node,
            Status: 'warning' as const,
            Output: `This status is not current: no syncer has confirmed it since ${since.time}. The endpoint was ready.`,
          },
        }));
      if (ops.length > 0) await state.write(txnApply, { ops });
    }
  }
}
