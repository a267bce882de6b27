/** Turns the leader's records of consumers into the part of a response that the caller may read. */

import { isHealthy } from '../../../../shared/dns/health.ts';
import type {
  Consumer,
  ConsumerList,
  Dependency,
  ServiceHealth,
} from '../../../../shared/model/consumers.ts';
import type { AclFilter } from '../../../acl/caller.ts';
import { type Steps, sorted } from '../../../lib/steps.ts';
import { isPassing, serviceHealth } from '../../../state/health-queries.ts';
import type { Tables } from '../../../state/tables.ts';

const MAX_CONSUMERS = 1000;
const MAX_DEPENDENCIES = 10_000;
const ACTIVE_MS = 600_000;
/** The time constant of the moving average. */
const RATE_WINDOW_MS = 300_000;

/** One client's lookups of one service at one agent or gateway. Times are monotonic. */
export interface ConsumerRecord
  extends Pick<Consumer, 'Service' | 'Address' | 'Accessor' | 'Protocol' | 'IsQuery'> {
  readonly key: string;
  readonly firstMs: number;
  /** As of the last report, because the address may since have passed to another service. */
  callers: Pick<Dependency, 'Caller' | 'Candidates'>;
  lookups: number;
  /** The lookups per minute, decayed exponentially until `reportedMs`. */
  weight: number;
  watchers: number;
  seenMs: number;
  reportedMs: number;
  /** Without another report by then, the client has stopped. */
  untilMs: number;
  intervalMs: number;
}

export interface ListingRequest {
  /** '' lists all dependencies. */
  readonly service: string;
  readonly filter: AclFilter;
  readonly nowMs: number;
  /** Formats a monotonic time. */
  timeOf(atMs: number): string;
}

export const decay = (elapsedMs: number): number => Math.exp(-elapsedMs / RATE_WINDOW_MS);

export function* listConsumers(
  records: readonly ConsumerRecord[],
  tables: Tables,
  request: ListingRequest,
): Steps<Pick<ConsumerList, 'Consumers' | 'Dependencies' | 'Services' | 'Omitted'>> {
  const { service, filter, nowMs, timeOf } = request;
  const isRequested = (name: string) => name.toLowerCase() === service.toLowerCase();
  const isReadable = (name: string) => filter.canRead('service', name);
  const consumers = new Map<string, Consumer>();
  const dependencies = new Map<string, Dependency>();
  for (const record of records) {
    yield;
    // Naming only the readable candidates would choose among them, and marking the gap would reveal the others.
    const named = [record.callers.Caller, ...record.callers.Candidates].filter(Boolean);
    const { Caller, Candidates } = named.every(isReadable) ? record.callers : { Caller: '', Candidates: [] };
    const { Service, seenMs } = record;
    if (!isReadable(Service) || (service !== '' && ![Service, Caller, ...Candidates].some(isRequested)))
      continue;
    const edge = { Service, Caller, Candidates, LastSeen: timeOf(seenMs) };
    const key = JSON.stringify([Service.toLowerCase(), Caller, Candidates]);
    if (edge.LastSeen > (dependencies.get(key)?.LastSeen ?? ''))
      dependencies.set(key, { ...edge, IsActive: nowMs - seenMs < ACTIVE_MS });
    if (isRequested(Service)) addConsumer(consumers, edge, record, request);
  }
  const byLoad = yield* sorted(
    [...consumers.values()],
    (a, b) => b.Watchers - a.Watchers || b.PerMinute - a.PerMinute,
  );
  const Consumers = byLoad
    .slice(0, MAX_CONSUMERS)
    .map((each) => ({ ...each, PerMinute: rounded(each.PerMinute) }));
  // The steady records come first, so they are the last to be omitted.
  const Dependencies = [...dependencies.values().take(MAX_DEPENDENCIES)];
  const names = Dependencies.flatMap(({ Service, Caller, Candidates }) => [Service, Caller, ...Candidates]);
  const Services: ConsumerList['Services'] = [];
  for (const Name of new Set([service, ...names])) {
    if (Name !== '') Services.push({ Name, Health: yield* healthOf(tables, Name, isReadable) });
    yield;
  }
  const Omitted = consumers.size - Consumers.length + dependencies.size - Dependencies.length;
  return { Consumers, Dependencies, Services, Omitted };
}

/** Merges the records that look the same to the caller. */
function addConsumer(
  consumers: Map<string, Consumer>,
  edge: Omit<Dependency, 'IsActive'>,
  record: ConsumerRecord,
  { filter, nowMs }: ListingRequest,
): void {
  const { Protocol, IsQuery, firstMs, reportedMs, untilMs } = record;
  const Address = filter.canRead('operator', '') ? record.Address : '';
  const Accessor = filter.canRead('acl', '') ? record.Accessor : '';
  const key = JSON.stringify([edge.Caller, edge.Candidates, Address, Accessor, Protocol, IsQuery]);
  const before = consumers.get(key);
  // The lookups since the last report are unknown until the next one is overdue.
  const knownMs = Math.max(reportedMs, nowMs - record.intervalMs);
  const share = 1 - decay(Math.max(60_000, knownMs - firstMs));
  consumers.set(key, {
    ...edge,
    LastSeen: before !== undefined && before.LastSeen > edge.LastSeen ? before.LastSeen : edge.LastSeen,
    Address,
    Accessor,
    Protocol,
    IsQuery,
    Lookups: (before?.Lookups ?? 0) + record.lookups,
    PerMinute: (before?.PerMinute ?? 0) + (record.weight * decay(knownMs - reportedMs)) / share,
    Watchers: (before?.Watchers ?? 0) + (nowMs > untilMs ? 0 : record.watchers),
  });
}

const rounded = (rate: number): number => Math.round(rate * 10) / 10;

function* healthOf(
  tables: Tables,
  name: string,
  isReadable: (name: string) => boolean,
): Steps<ServiceHealth> {
  const { value } = yield* serviceHealth(tables, name, 'service', [], {});
  // ACLs distinguish names by case, and the catalog does not.
  const entries = value.filter(({ Service }) => isReadable(Service.Service));
  if (entries.length === 0) return 'missing';
  if (entries.every(isPassing)) return 'passing';
  return entries.some((entry) => isHealthy(entry, false)) ? 'warning' : 'critical';
}
