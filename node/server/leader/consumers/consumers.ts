/** The leader's memory of who looks services up. It is never logged, so it starts over with each term. */

import { SteadyTable } from '../../../../shared/consumers/steady-table.ts';
import { isLoopbackHost } from '../../../../shared/cross-origin.ts';
import { badRequest, permissionDenied, refused } from '../../../../shared/errors.ts';
import { plainAddress } from '../../../../shared/ip.ts';
import {
  type ConsumerList,
  type ConsumerReport,
  MAX_REPORTED_GATEWAYS,
  MAX_REPORTED_LOOKUPS,
  type ReportedLookup,
} from '../../../../shared/model/consumers.ts';
import { AclFilter, type Caller } from '../../../acl/caller.ts';
import type { Steps } from '../../../lib/steps.ts';
import { keysUnder, nameKey } from '../../../state/byte-text.ts';
import { snapshotOf, type Tables } from '../../../state/tables.ts';
import { executedQuery } from '../../access/facts.ts';
import { TimeSlicer } from '../../reads/time-slicer.ts';
import type { LeaderContext } from '../leader-context.ts';
import { addressIndexer, addressOnNode, callersOf } from './callers.ts';
import { type ConsumerRecord, decay, listConsumers } from './listing.ts';
import { currentUntilMs, Reporters, type Source } from './reporters.ts';

/** About 600 bytes each. */
const CAPACITY = { registered: 50_000, missing: 1000 };
const RETENTION_MS = 24 * 3_600_000;
/** A record that is idle for longer can be evicted. */
const STEADY_MS = 3_600_000;
const SWEEP_MS = 60_000;

export class Consumers {
  readonly #context: LeaderContext;
  readonly #registered: SteadyTable<ConsumerRecord>;
  /** Lookups of names that had no instance, apart from the others so that random names evict none of those. */
  readonly #missing: SteadyTable<ConsumerRecord>;
  readonly #reporters = new Reporters();
  readonly #slices: TimeSlicer;
  readonly #indexAddresses: ReturnType<typeof addressIndexer>;
  readonly #startMs: number;
  #sweptMs: number;
  #droppedMs = Number.NEGATIVE_INFINITY;

  constructor(context: LeaderContext, capacity = CAPACITY) {
    const { clock } = context.env;
    this.#context = context;
    this.#registered = new SteadyTable(capacity.registered);
    this.#missing = new SteadyTable(capacity.missing);
    this.#slices = new TimeSlicer(clock);
    this.#indexAddresses = addressIndexer(clock);
    this.#startMs = clock.monotonicMs();
    this.#sweptMs = this.#startMs;
  }

  /** @throws ConsulError */
  async report(source: Source, report: ConsumerReport): Promise<true> {
    // An error would only fill the logs of every sender.
    if (this.#context.consumerReportIntervalMs === 0) return true;
    if (report.Lookups.length > MAX_REPORTED_LOOKUPS || report.Gateways.length > MAX_REPORTED_GATEWAYS)
      throw badRequest(
        `a report holds at most ${MAX_REPORTED_LOOKUPS} lookups and ${MAX_REPORTED_GATEWAYS} gateways`,
      );
    const nowMs = this.#context.env.clock.monotonicMs();
    if (report.Lookups.length > 0) await this.#slices.run(this.#record(source, report, nowMs));
    if (report.HasDropped) this.#droppedMs = nowMs;
    this.#reporters.heard(source, report, nowMs);
    return true;
  }

  /** @param service '' for all @throws ConsulError */
  async list(service: string, { authorizer }: Caller): Promise<ConsumerList> {
    if (this.#context.consumerReportIntervalMs === 0)
      throw refused('lookups are not counted, because consumer_report_interval is 0 on the leader');
    if (authorizer.visibilityKey('service') === 'none')
      throw permissionDenied("the token lacks 'service:read'");
    const { env, tables } = this.#context;
    const nowMs = env.clock.monotonicMs();
    const originMs = env.clock.nowMs() - nowMs;
    const timeOf = (atMs: number) => `${new Date(originMs + atMs).toISOString().slice(0, 19)}Z`;
    const filter = new AclFilter(authorizer);
    const oldestMs = nowMs - RETENTION_MS;
    const records = [...this.#registered.values(), ...this.#missing.values()].filter(
      ({ seenMs }) => seenMs >= oldestMs,
    );
    // Taken before the records are read, so that a report in between cannot close a gap without adding its lookups.
    const coverage = {
      Since: timeOf(Math.max(this.#startMs, oldestMs)),
      HasDropped: this.#droppedMs >= oldestMs,
      Unreported: this.#reporters.unreported(this.#context, filter, nowMs),
    };
    const request = { service, filter, nowMs, timeOf };
    return {
      ...(await this.#slices.run(listConsumers(records, snapshotOf(tables()), request))),
      ...coverage,
    };
  }

  *#record(source: Source, report: ConsumerReport, nowMs: number): Steps<void> {
    const tables = snapshotOf(this.#context.tables());
    const servicesAt = yield* this.#indexAddresses(tables);
    if (nowMs - this.#sweptMs >= SWEEP_MS) yield* this.#sweep(nowMs);
    for (const lookup of report.Lookups) {
      yield;
      const record = this.#recordOf(source, report, lookup, tables, nowMs);
      if (record === undefined) continue;
      // The token of a DNS lookup is the listener's, not the client's.
      const accessor = lookup.Protocol === 'dns' ? '' : lookup.Accessor;
      record.callers = callersOf(
        tables,
        accessor,
        isLoopbackHost(plainAddress(lookup.Address)),
        servicesAt.get(record.Address),
      );
      record.lookups += lookup.Count;
      const periodMs = Math.max(report.PeriodMs, report.IntervalMs);
      record.weight =
        record.weight * decay(nowMs - record.reportedMs) +
        ((60_000 * lookup.Count) / periodMs) * (1 - decay(periodMs));
      record.intervalMs = report.IntervalMs;
      record.watchers = lookup.Watchers;
      record.seenMs = nowMs - Math.min(lookup.IdleMs, RETENTION_MS);
      record.reportedMs = nowMs;
      record.untilMs = currentUntilMs(report, nowMs);
    }
  }

  /** Finds or adds the record. @returns undefined if the lookup concerns no service of this datacenter */
  #recordOf(
    source: Source,
    report: ConsumerReport,
    { Kind, Name, Datacenter, Protocol, Accessor, ...lookup }: ReportedLookup,
    tables: Tables,
    nowMs: number,
  ): ConsumerRecord | undefined {
    const IsQuery = Kind === 'query';
    const name = IsQuery ? executedQuery(tables, Name)?.Service.Service : Name;
    if (!name || !['', this.#context.datacenter].includes(Datacenter.toLowerCase())) return undefined;
    const sent = plainAddress(lookup.Address);
    const Address = source === 'agent' && sent !== '' ? addressOnNode(tables, report.Name, sent) : sent;
    const key = JSON.stringify([source, report.Name, name.toLowerCase(), Protocol, IsQuery, sent, Accessor]);
    const registered = registeredName(tables, name);
    let record = this.#registered.get(key);
    const table = record === undefined && registered === undefined ? this.#missing : this.#registered;
    record ??= this.#missing.get(key);
    const isSteady = record !== undefined || lookup.IsSteady || lookup.Watchers > 0;
    const firstMs = nowMs - Math.max(report.PeriodMs, report.IntervalMs);
    const counts = {
      callers: { Caller: '', Candidates: [] },
      lookups: 0,
      weight: 0,
      watchers: 0,
      seenMs: 0,
      reportedMs: nowMs,
      untilMs: 0,
      intervalMs: 0,
    };
    record ??= { key, Service: name, Address, Accessor, Protocol, IsQuery, firstMs, ...counts };
    record.Service = registered ?? record.Service;
    if (table.get(key) === undefined) {
      this.#missing.delete(key);
      if (table.add(key, record) !== undefined) this.#droppedMs = nowMs;
    }
    if (isSteady) table.protect(key);
    return record;
  }

  *#sweep(nowMs: number): Steps<void> {
    this.#sweptMs = nowMs;
    for (const table of [this.#registered, this.#missing])
      for (const record of table.values()) {
        if (nowMs - record.seenMs > RETENTION_MS) table.delete(record.key);
        else if (nowMs - record.seenMs > STEADY_MS) table.unprotect(record.key);
        yield;
      }
  }
}

/** The spelling under which the service is registered, to which ACLs apply. */
function registeredName(tables: Tables, name: string): string | undefined {
  let found: string | undefined;
  tables.instancesByName.scan(keysUnder(nameKey(name)), ({ service }) => {
    found = service.Service;
    return false;
  });
  return found;
}
