/** Turns the leader's records of consumers into the part of a response that the caller may read. */

import { isHealthy } from '../../../../shared/dns/health.ts';
import type {
  Callers,
  Consumer,
  ConsumerList,
  Dependency,
  ReportedLookup,
  ServiceHealth,
} from '../../../../shared/model/consumers.ts';
import type { AclFilter } from '../../../acl/caller.ts';
import { type Steps, sorted } from '../../../lib/steps.ts';
import { canReadInstance } from '../../../rpc/visible.ts';
import { isPassing, serviceHealth } from '../../../state/catalog/health-queries.ts';
import { ALL } from '../../../state/collections/ordered-map.ts';
import { lastRemovals, summaryOf } from '../../../state/history/removals.ts';
import type { Tables } from '../../../state/tables.ts';
import { executedQuery } from '../../access/facts.ts';
import { CURRENT_INTERVALS } from '../members/member-table.ts';
import { findMonitors } from './monitors.ts';

const MINUTE_MS = 60_000;
const MAX_CONSUMERS = 1000;
const MAX_DEPENDENCIES = 10_000;
export const ACTIVE_MS = 600_000;
/** Covers a delayed report, and Prometheus, which by default watches a removed service for up to 30 s. */
const REACTION_INTERVALS = 1.5;
/** The time constant of the moving average. */
const RATE_WINDOW_MS = 300_000;

/** One client's lookups of one service at one agent or gateway. Times are monotonic. */
export interface ConsumerRecord {
  /** From the last report. */
  readonly lookup: ReportedLookup;
  readonly service: string;
  /** As of the last report, because the address may since have passed to another service. */
  readonly callers: Callers;
  readonly hasWatched: boolean;
  readonly total: number;
  /** Lookups per millisecond: the moving average at `reportedMs`, which started from 0 at `firstMs`. */
  readonly rate: number;
  readonly firstMs: number;
  readonly seenMs: number;
  /** The last lookup of the previous report. */
  readonly previousSeenMs: number | undefined;
  readonly reportedMs: number;
  readonly intervalMs: number;
}

export interface ListingRequest {
  /** '' lists all dependencies. */
  readonly service: string;
  /** Lists only the names without an instance. */
  readonly isMissingOnly: boolean;
  readonly filter: AclFilter;
  readonly nowMs: number;
  readonly oldestMs: number;
  /** The wall clock at the monotonic time 0. */
  readonly originMs: number;
  /** Formats a monotonic time. */
  timeOf(atMs: number): string;
}

export const decay = (elapsedMs: number): number => Math.exp(-elapsedMs / RATE_WINDOW_MS);

export function* listConsumers(
  records: ConsumerRecord[],
  tables: Tables,
  { service, isMissingOnly, filter, nowMs, oldestMs, originMs, timeOf }: ListingRequest,
): Steps<Omit<ConsumerList, 'Since' | 'Gaps'> & { omitted: number }> {
  const wanted = service.toLowerCase();
  const isRequested = (name: string) => name.toLowerCase() === wanted;
  const isReadable = (name: string) => name === '' || filter.canRead('service', name);
  // Records that look the same to the caller are merged into the latest one.
  const consumers = new Map<string, Consumer>();
  const dependencies = new Map<string, Dependency>();
  const monitored = new Map<string, Dependency>();
  const recent = records.filter(({ seenMs }) => seenMs >= oldestMs);
  const registered = new Set<string>();
  yield* tables.serviceTags.scanInSteps(ALL, ({ name }) => void registered.add(name.toLowerCase()));
  const missing = recent.filter((each) => !registered.has(each.service.toLowerCase()));
  const removals = yield* lastRemovals(
    tables,
    missing.map((each) => each.service.toLowerCase()),
  );
  const listed = isMissingOnly ? missing : recent;
  const isMonitor = yield* findMonitors(listed.length > 0 ? recent : [], registered);
  for (const record of yield* sorted(listed, (a, b) => b.seenMs - a.seenMs)) {
    yield;
    const { service: Service, lookup, seenMs } = record;
    const IsMonitor = isMonitor(record);
    // The service at a monitor's address is usually just an exporter.
    const isNamed = !IsMonitor || (record.callers.Caller !== '' && !record.callers.IsGuess);
    // Naming only the readable candidates would choose among them, and marking the gap would reveal the others.
    const callers =
      isNamed && namesOf(record.callers).every(isReadable) ? record.callers : { Caller: '', Candidates: [] };
    const isWanted = service === '' || [Service, ...namesOf(callers)].some(isRequested);
    if (!isWanted || !isReadable(Service)) continue;
    const edge = { Service, ...callers, LastSeen: timeOf(seenMs) };
    const dependency = firstOf(IsMonitor ? monitored : dependencies, [Service.toLowerCase(), callers], {
      ...edge,
      IsActive: false,
    });
    const removedMs = removals.get(Service.toLowerCase())?.[0].TimeMs;
    dependency.IsActive ||=
      removedMs === undefined
        ? nowMs - seenMs < ACTIVE_MS
        : stillDepends(tables, record, removedMs - originMs, nowMs);
    if (!isRequested(Service)) continue;
    const Address = filter.canRead('operator', '') ? lookup.address : '';
    const Accessor = filter.canRead('acl', '') ? lookup.accessor : '';
    const client = {
      ...callers,
      Address,
      Accessor,
      Protocol: lookup.protocol,
      IsQuery: lookup.kind === 'query',
      ...(IsMonitor && { IsMonitor }),
    };
    const consumer = firstOf(consumers, client, {
      ...edge,
      ...client,
      Lookups: 0,
      PerMinute: 0,
      Watchers: 0,
    });
    consumer.Lookups += record.total;
    consumer.PerMinute += perMinute(record, nowMs);
    if (nowMs - record.reportedMs <= CURRENT_INTERVALS * record.intervalMs)
      consumer.Watchers += lookup.watchers;
  }
  const Consumers = (yield* sorted([...consumers.values()], byLoad)).slice(0, MAX_CONSUMERS);
  for (const each of Consumers) each.PerMinute = Math.round(each.PerMinute * 10) / 10;
  const Dependencies = [...dependencies.values().take(MAX_DEPENDENCIES)];
  const Services: ConsumerList['Services'] = [];
  for (const Name of new Set([
    service,
    ...Dependencies.flatMap((each) => [each.Service, ...namesOf(each)]),
  ])) {
    if (Name === '') continue;
    const entries = removals.get(Name.toLowerCase()) ?? [];
    const readable = entries.filter(({ Node, Service }) => canReadInstance(filter, Node, Service));
    const Removal = summaryOf(readable, filter.canRead('acl', ''));
    Services.push({ Name, Health: yield* healthOf(tables, Name, filter), ...(Removal && { Removal }) });
    yield;
  }
  const Monitored = [...monitored.values().take(MAX_DEPENDENCIES)];
  const omitted =
    consumers.size +
    dependencies.size +
    monitored.size -
    Consumers.length -
    Dependencies.length -
    Monitored.length;
  return { Consumers, Dependencies, ...(Monitored.length > 0 && { Monitored }), Services, omitted };
}

/** Whether the client keeps looking up a service after its removal. A single lookup may only verify that. */
export function stillDepends(
  tables: Tables,
  { intervalMs, lookup, previousSeenMs, seenMs }: ConsumerRecord,
  removedMs: number,
  nowMs: number,
): boolean {
  const failover = lookup.kind === 'query' ? executedQuery(tables, lookup.name)?.Service.Failover : undefined;
  if (failover?.NearestN || failover?.Datacenters?.length || failover?.Targets?.length) return false;
  const earlierMs = lookup.watchers > 0 ? seenMs : (previousSeenMs ?? removedMs);
  const pauseMs = Math.min(ACTIVE_MS, 2 * (seenMs - earlierMs));
  const isRecent = nowMs - seenMs < Math.max(MINUTE_MS, 2 * intervalMs, pauseMs);
  return earlierMs > removedMs && isRecent && seenMs > removedMs + REACTION_INTERVALS * intervalMs;
}

const namesOf = ({ Caller, Candidates }: Callers) => [Caller, ...Candidates];
const byLoad = (a: Consumer, b: Consumer) => b.Watchers - a.Watchers || b.PerMinute - a.PerMinute;

/** Stores the row unless one with the same identity exists. @returns the stored one */
function firstOf<Row>(rows: Map<string, Row>, identity: object, row: Row): Row {
  const key = JSON.stringify(identity);
  if (!rows.has(key)) rows.set(key, row);
  return rows.get(key) ?? row;
}

/** A young average is scaled up to its age, but to no less than a minute, so that a single lookup is not extrapolated. */
function perMinute({ rate, firstMs, reportedMs, intervalMs }: ConsumerRecord, nowMs: number): number {
  // The lookups of the last interval may not have been reported yet.
  const knownMs = Math.max(reportedMs, nowMs - intervalMs);
  return (
    (MINUTE_MS * rate * decay(knownMs - reportedMs)) / (1 - decay(Math.max(MINUTE_MS, knownMs - firstMs)))
  );
}

function* healthOf(tables: Tables, name: string, filter: AclFilter): Steps<ServiceHealth> {
  const { value } = yield* serviceHealth(tables, name, 'service', [], {});
  // ACLs distinguish names by case, and the catalog does not.
  const entries = value.filter(({ Service }) => filter.canRead('service', Service.Service));
  if (entries.length === 0) return 'missing';
  if (entries.every(isPassing)) return 'passing';
  return entries.some((entry) => isHealthy(entry, false)) ? 'warning' : 'critical';
}
