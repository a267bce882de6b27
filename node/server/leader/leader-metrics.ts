/** Metrics of the leader's background tasks. */

import { defineMetric, type MetricDefinition } from '../../lib/metric-definitions.ts';
import type { Metrics } from '../../lib/metrics.ts';
import type { LeaderContext } from './leader-context.ts';

export const MOVES = defineMetric(
  'counter',
  'floating.moves',
  'services',
  'Floating services moved between live agents, by `reason`: `disagreement`, `balance` or `drain`.',
);
export const OPINIONS = defineMetric(
  'counter',
  'floating.second_opinions',
  'verdicts',
  'Second opinions on failing floating checks, by `verdict`: `confirmed`, `overruled` or `unconfirmed`.',
);
export const SNAPSHOT_TIME = defineMetric(
  'sample',
  'snapshot_agent.save',
  'ms',
  'Time to save a scheduled snapshot.',
);
export const SNAPSHOT_FAILURES = defineMetric(
  'counter',
  'snapshot_agent.failure',
  'attempts',
  'Failed attempts to save a scheduled snapshot. Each is retried.',
);

const time = (name: string, help: string) => defineMetric('sample', name, 'ms', help);
export const LAST_CONTACT = time(
  'raft.leader.lastContact',
  'Time since the leader last heard from each other voter, sampled every 2 s. An idle follower is silent for up to a heartbeat interval, by default 100 ms.',
);
export const BARRIER_TIME = time(
  'leader.barrier',
  'Time that a new leader waited for earlier entries to be applied.',
);
export const RECONCILE_TIME = time(
  'leader.reconcile',
  'Time to reconcile the catalog with all gossip members.',
);
export const MEMBER_TIME = time(
  'leader.reconcileMember',
  'Time to reconcile the catalog with one gossip member.',
);
export const REAP_TIME = time('leader.reapTombstones', 'Time to reap the tombstones of deleted keys.');
export const INVALIDATE_TIME = time('session_ttl.invalidate', 'Time to end a session whose TTL has expired.');

const replication = (table: string, objects: string) => ({
  status: defineMetric(
    'gauge',
    `leader.replication.${table}.status`,
    '0 or 1',
    `Whether a secondary datacenter's leader last succeeded in replicating ${objects}.`,
  ),
  index: defineMetric(
    'gauge',
    `leader.replication.${table}.index`,
    'index',
    `The primary datacenter's index up to which ${objects} are replicated.`,
  ),
});
export const REPLICATION = {
  'acl-policies': replication('acl-policies', 'policies'),
  'acl-roles': replication('acl-roles', 'roles'),
  'acl-tokens': replication('acl-tokens', 'tokens'),
};

/** Creates the series on every server, so that a new leader's first event is an increase. */
export function registerLeaderMetrics(metrics: Metrics): void {
  for (const reason of ['disagreement', 'balance', 'drain']) metrics.counter(MOVES, { reason });
  for (const verdict of ['confirmed', 'overruled', 'unconfirmed']) metrics.counter(OPINIONS, { verdict });
  metrics.counter(SNAPSHOT_FAILURES);
  const times = [
    SNAPSHOT_TIME,
    LAST_CONTACT,
    BARRIER_TIME,
    RECONCILE_TIME,
    MEMBER_TIME,
    REAP_TIME,
    INVALIDATE_TIME,
  ];
  for (const definition of times) metrics.sample(definition);
}

/** @returns a function that records the time since this call */
export function startTiming(
  { env, metrics }: Pick<LeaderContext, 'env' | 'metrics'>,
  definition: MetricDefinition<'sample'>,
): () => void {
  const startMs = env.clock.monotonicMs();
  return () => metrics.sample(definition).add(env.clock.monotonicMs() - startMs);
}
