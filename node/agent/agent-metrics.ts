/** Runtime and gossip pool metrics. */

import { hostname } from 'node:os';
import { PerformanceObserver } from 'node:perf_hooks';
import type { Logger } from '../../shared/log.ts';
import { CONSUL_API_VERSION } from '../../shared/model/agent.ts';
import { descriptorUse, watchDescriptors } from '../../shared/node/descriptor-use.ts';
import { onLostLines } from '../../shared/node/log-output.ts';
import { onUnhandledRejections } from '../../shared/node/unhandled-rejections.ts';
import type { Config } from '../config/config.ts';
import type { GossipPool } from '../gossip/types.ts';
import { defineMetric, type FamilyDefinition } from '../lib/metric-definitions.ts';
import { Metrics, type MetricsFilter } from '../lib/metrics.ts';

export function createMetrics(settings: Config['telemetry']): Metrics {
  const { dogstatsd, prometheusRetentionMs, statsd, statsite } = settings;
  // The hostname is needed only by external collectors, to distinguish agents.
  const isCollected = prometheusRetentionMs > 0 || [dogstatsd, statsd, statsite].some(Boolean);
  return new Metrics({
    prefix: settings.prefix,
    hostname: isCollected && !settings.disableHostname ? hostname() : undefined,
    ...metricsFilter(settings),
    prometheusRetentionMs,
  });
}

export function metricsFilter(settings: Config['telemetry']): MetricsFilter {
  return { prefixFilter: settings.prefixFilter, isKeptByDefault: settings.filterDefault };
}

const gauge = (name: string, unit: string, help: string) => defineMetric('gauge', name, unit, help);
const ALLOCATED = gauge('runtime.alloc_bytes', 'bytes', 'JavaScript heap in use.');
const RESIDENT = gauge('runtime.sys_bytes', 'bytes', 'Resident memory of the process.');
const HANDLES = gauge(
  'runtime.num_goroutines',
  'handles',
  'Open sockets, timers and pending system requests.',
);
const GC_RUNS = gauge('runtime.total_gc_runs', 'runs', 'Garbage collections since the start.');
const GC_TIME = gauge('runtime.total_gc_pause_ns', 'ns', 'Total garbage collection pause time.');
const VERSION = gauge(
  'version',
  '1',
  'Always 1. The label `version` is the Consul version whose API this agent serves.',
);
const GC_PAUSE = defineMetric(
  'sample',
  'runtime.gc_pause_ns',
  'ns',
  'Duration of a garbage collection pause.',
);
const LOST_LINES = defineMetric(
  'counter',
  'log.dropped',
  'lines',
  'Log lines lost because standard output or `log_file` was full, closed or not read.',
);
const REJECTIONS = defineMetric(
  'counter',
  'runtime.unhandled_rejections',
  'rejections',
  'Promises that rejected without a handler. Each is a bug, and the log has its stack trace.',
);

/** Collects process metrics. @returns a stop function */
export function collectRuntime(metrics: Metrics): () => void {
  const [allocated, system] = [metrics.gauge(ALLOCATED), metrics.gauge(RESIDENT)];
  const [handles, runs, pauses] = [metrics.gauge(HANDLES), metrics.gauge(GC_RUNS), metrics.gauge(GC_TIME)];
  const pause = metrics.sample(GC_PAUSE);
  const version = metrics.gauge(VERSION, { version: CONSUL_API_VERSION, pre_release: '' });
  const lostLines = metrics.counter(LOST_LINES);
  onLostLines((lines) => lostLines.add(lines));
  const rejections = metrics.counter(REJECTIONS);
  onUnhandledRejections((count) => rejections.add(count));
  let gcRuns = 0;
  let gcPauseNs = 0;
  const observer = new PerformanceObserver((list) => {
    for (const { duration } of list.getEntries()) {
      const ns = Math.round(duration * 1e6);
      gcRuns++;
      gcPauseNs += ns;
      pause.add(ns);
    }
  });
  observer.observe({ entryTypes: ['gc'] });
  metrics.onCollect(() => {
    try {
      const memory = process.memoryUsage();
      allocated.set(memory.heapUsed);
      system.set(memory.rss);
    } catch {
      // It opens a file in /proc. Without a free descriptor, the gauges keep their values.
    }
    handles.set(process.getActiveResourcesInfo().length);
    version.set(1);
    runs.set(gcRuns);
    pauses.set(gcPauseNs);
  });
  return () => observer.disconnect();
}

const OPEN_FDS = gauge('runtime.open_fds', 'descriptors', 'Open file descriptors (Linux).');
const MAX_FDS = gauge('runtime.max_fds', 'descriptors', 'Limit on open file descriptors (Linux).');
const RESERVE_CLOSED = defineMetric(
  'counter',
  'api.descriptor_limit.closed',
  'connections',
  'Idle HTTP and DNS connections closed because file descriptors were nearly used up.',
);
const RESERVE_REFUSED = defineMetric(
  'counter',
  'api.descriptor_limit.refused',
  'connections',
  'HTTP and DNS connections refused because file descriptors were nearly used up and none was idle.',
);

/** Starts the reserve of file descriptors, and collects its metrics. */
export function collectDescriptors(metrics: Metrics, log: Logger): void {
  const counters = { closed: metrics.counter(RESERVE_CLOSED), refused: metrics.counter(RESERVE_REFUSED) };
  const [open, limit] = [metrics.gauge(OPEN_FDS), metrics.gauge(MAX_FDS)];
  metrics.onCollect(() => {
    const use = descriptorUse();
    if (use === undefined) return;
    open.set(use.open);
    limit.set(use.limit);
  });
  watchDescriptors(log, (event) => counters[event].add());
}

const members = (name: string, help: string) =>
  defineMetric('counter', `serf.member.${name}`, 'agents', help);
const MEMBER_COUNTERS = {
  'member-join': members('join', 'Agents that joined, or came back.'),
  'member-leave': members('left', 'Agents that left.'),
  'member-failed': members('failed', 'Agents that failed. A spike suggests a network problem.'),
  'member-update': members('update', 'Agents that changed their tags.'),
  'member-reap': members('reap', 'Failed or departed agents that were reaped from the member list.'),
};
const EVENTS: FamilyDefinition = {
  total: defineMetric('counter', 'serf.events', 'events', 'User events that arrived.'),
  each: defineMetric(
    'counter',
    'serf.events.<name>',
    'events',
    'User events of one name, such as `consul:event:deploy`.',
  ),
  labels: [],
};

/** Counts a pool's events until it shuts down. */
export function collectPool(metrics: Metrics, pool: GossipPool): void {
  const counters = new Map(
    Object.entries(MEMBER_COUNTERS).map(([kind, definition]) => [kind, metrics.counter(definition)]),
  );
  const events = metrics.family(EVENTS);
  pool.subscribe((event) => {
    // Names that differ only in punctuation would be duplicates in Prometheus.
    if (event.kind === 'user') events.add(1, event.name.replace(/[^\w:]/g, '_'));
    else counters.get(event.kind)?.add(event.members.length);
  });
}

const queue = (name: string, what: string) =>
  defineMetric('sample', `serf.queue.${name}`, 'messages', `${what} queued for gossip.`);
/** Keyed by the name in the pool's statistics. */
const QUEUES = {
  event_queue: queue('Event', 'User events'),
  intent_queue: queue('Intent', 'Joins and leaves'),
  query_queue: queue('Query', 'Queries'),
};
const HEALTH = gauge(
  'memberlist.health.score',
  '0 to 7',
  'Local gossip health. 0 is healthy; higher values indicate an overloaded host or packet loss.',
);
const FAILED = gauge(
  'members.failed',
  'agents',
  'Agents in the LAN pool that have failed and not come back.',
);

/** Samples a pool's queue lengths, failed members and health score before every report. */
export function collectPoolStats(metrics: Metrics, pool: GossipPool): void {
  const queues = Object.entries(QUEUES).map(
    ([row, definition]) => [row, metrics.sample(definition)] as const,
  );
  const [failed, health] = [metrics.gauge(FAILED), metrics.gauge(HEALTH)];
  metrics.onCollect(() => {
    const stats = pool.stats();
    for (const [row, sample] of queues) sample.add(Number(stats[row] ?? 0));
    failed.set(Number(stats.failed ?? 0));
    health.set(Number(stats.health_score ?? 0));
  });
}
