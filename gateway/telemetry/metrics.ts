/** The gateway's metrics, for `/metrics` and OTLP export. */

import type { Scheduler } from '../../shared/load/scheduler.ts';
import type { MetricFamily } from '../../shared/telemetry/telemetry-export.ts';
import type { Views } from '../cache/views.ts';
import { type Counters, counterFamilies } from '../counters.ts';
import type { Gauge } from '../gauge.ts';
import type { NodePool } from '../upstream/node-pool.ts';
import type { OutageDetector } from '../upstream/outage.ts';

export interface MetricSources {
  readonly counters: Counters;
  readonly inFlight: Pick<Gauge, 'total'>;
  readonly scheduler: Pick<Scheduler, 'queued' | 'waitedMs'>;
  readonly pool: Pick<NodePool, 'nodes' | 'usable' | 'dead' | 'leader' | 'unreachable'>;
  readonly poller: Pick<OutageDetector, 'isReported'>;
  readonly cluster: { foreignAgents(): number };
  readonly views: Pick<Views, 'size'>;
  readonly retained: Pick<Views, 'size'>;
  readonly certificateLeftMs?: (() => number) | undefined;
  /** This process's number, and how long its event loop has been busy. */
  readonly busy?: (() => readonly [process: string, seconds: number]) | undefined;
  /** This process's number and file descriptors, where they are measured. */
  readonly descriptors?:
    | (() => { readonly process: string; readonly open: number; readonly limit: number } | undefined)
    | undefined;
  readonly holds: { size(): number };
  readonly changes: { size(): { readonly feeds: number; readonly streams: number; readonly bytes: number } };
}

/** Collects the current value of every metric. */
export function metricFamilies(
  {
    cluster,
    counters,
    inFlight,
    scheduler,
    pool,
    poller,
    views,
    retained,
    changes,
    holds,
    busy,
    descriptors,
    certificateLeftMs,
  }: MetricSources,
  redis: { isDegraded(): boolean } | undefined,
  nowMs: number,
): MetricFamily[] {
  const gauge = (
    name: string,
    unit: string,
    help: string,
    states: Readonly<Record<string, number>>,
  ): MetricFamily => {
    const label = '' in states ? '' : 'state';
    const values = Object.entries(states);
    return { name: `proconsul_gateway_${name}`, unit, help, kind: 'gauge', label, values };
  };
  const [all, usable] = [pool.nodes().length, pool.usable(nowMs).length];
  const [viewStats, retainedStats, watchStats] = [views.size(), retained.size(), changes.size()];
  const leftS = Math.floor((certificateLeftMs?.() ?? Number.POSITIVE_INFINITY) / 1000);
  const families: MetricFamily[] = [
    ...counterFamilies(counters),
    {
      ...gauge('queue_waiting', 'requests', 'Work that waits in the run queue.', scheduler.queued),
      label: 'class',
    },
    {
      ...gauge('queue_waited_seconds_total', 's', 'The time that work has spent in the run queue.', {}),
      kind: 'sum',
      label: 'class',
      values: Object.entries(scheduler.waitedMs).map(([kind, ms]) => [kind, ms / 1000]),
    },
    gauge('in_flight', 'requests', 'Requests in progress.', { '': inFlight.total() }),
    {
      ...gauge('pool_nodes', 'agents', 'Agents in the pool.', {
        usable,
        unusable: all - usable,
        dead: pool.dead().length,
        leader: pool.leader(nowMs) === undefined ? 0 : 1,
        client: pool.nodes().filter(({ role }) => role === 'client').length,
      }),
      isCommon: true,
    },
    {
      ...gauge(
        'outage',
        '0 or 1',
        '1 while no server responds to the gateway, even through a client agent.',
        {
          '': poller.isReported() ? 1 : 0,
        },
      ),
      isCommon: true,
    },
    {
      ...gauge(
        'foreign_agents',
        'agents',
        'Agents that the gateway ignores, because they belong to another cluster or were dropped in a recovery.',
        { '': cluster.foreignAgents() },
      ),
      isCommon: true,
    },
    {
      ...gauge(
        'unreachable_agent',
        'processes',
        'Agents that gossip reports alive and that this gateway cannot reach.',
        {},
      ),
      label: 'node',
      values: pool.unreachable().map(({ name }) => [name, 1] as const),
    },
    gauge('views', 'reads', 'Open materialized views and watched topics.', {
      views: viewStats.count + retainedStats.count,
      topics: watchStats.feeds,
    }),
    gauge('view_bytes', 'bytes', 'Memory used by materialized views and watched topics.', {
      views: viewStats.bytes + retainedStats.bytes,
      topics: watchStats.bytes,
    }),
    gauge('streams', 'streams', 'Open watch streams.', { open: watchStats.streams }),
    gauge('held_requests', 'requests', 'Open held requests of registered instances.', { '': holds.size() }),
  ];
  if (busy !== undefined)
    families.push({
      name: 'proconsul_gateway_busy_seconds_total',
      unit: 's',
      help: 'Time for which each process of a standalone gateway was busy. A rate near 1 means that it is saturated.',
      kind: 'sum',
      label: 'process',
      values: [busy()],
    });
  const use = descriptors?.();
  if (use !== undefined)
    for (const [name, help, value] of [
      ['open_fds', 'Open file descriptors of each process of a standalone gateway (Linux).', use.open],
      [
        'max_fds',
        'Limit on the file descriptors of each process of a standalone gateway (Linux).',
        use.limit,
      ],
    ] as const)
      families.push({ ...gauge(name, 'descriptors', help, { [use.process]: value }), label: 'process' });
  if (Number.isFinite(leftS))
    families.push({
      ...gauge(
        'tls_cert_expiry',
        's',
        'Time until the earliest expiry among the certificates that this gateway uses.',
        { '': leftS },
      ),
      isCommon: true,
    });
  if (redis === undefined) return families;
  const degraded = redis.isDegraded() ? 1 : 0;
  const states = { up: 1 - degraded, degraded };
  return [
    ...families,
    gauge('redis', '0 or 1', 'Redis connection state: 1 for the current state, otherwise 0.', states),
  ];
}

/** Renders the Prometheus text format. */
export function renderMetrics(families: readonly MetricFamily[]): string {
  const lines: string[] = [];
  for (const { help, kind, label, name, values } of families) {
    lines.push(`# HELP ${name} ${help}`, `# TYPE ${name} ${kind === 'sum' ? 'counter' : 'gauge'}`);
    for (const [text, value] of values)
      lines.push(label === '' ? `${name} ${value}` : `${name}{${label}="${escaped(text)}"} ${value}`);
  }
  return `${lines.join('\n')}\n`;
}

function escaped(labelValue: string): string {
  return labelValue.replace(/["\\]/g, '\\$&').replaceAll('\n', '\\n');
}
