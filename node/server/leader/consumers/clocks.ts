/** Tracks the wall clocks in the reports of agents and gateways, for `doctor` and the dates of tokens. The leader's own plays no part. */

import { LruCache } from '../../../../shared/collections/lru-cache.ts';
import type { ClockList } from '../../../../shared/model/clocks.ts';
import type { ConsumerReport } from '../../../../shared/model/consumers.ts';
import { gatewayNameOf } from '../../../../shared/model/gateway-status.ts';
import type { AclFilter } from '../../../acl/caller.ts';
import { CURRENT_INTERVALS, MAX_REPORTERS, type Source } from './reporters.ts';

/** Retries can hold a report this long, which makes its clock look behind. */
const MAX_DELAY_MS = 60_000;

interface Reading {
  readonly source: Source;
  readonly name: string;
  /** The sender's wall clock minus the leader's monotonic clock. */
  readonly originMs: number;
  readonly errorMs: number;
  readonly untilMs: number;
}

export class ReportedClocks {
  readonly #readings = new LruCache<string, Reading>(MAX_REPORTERS);

  record(
    source: Source,
    report: Pick<ConsumerReport, 'intervalMs' | 'name' | 'wallMs'>,
    nowMs: number,
  ): void {
    if (report.wallMs === undefined) return;
    const name = source === 'gateway' ? gatewayNameOf(report.name) : report.name;
    const key = `${source} ${name}`;
    const originMs = report.wallMs - nowMs;
    // Delays vary, so an offset that repeats belongs to the clock.
    const changeMs = Math.abs(originMs - (this.#readings.peek(key)?.originMs ?? Number.POSITIVE_INFINITY));
    const untilMs = nowMs + CURRENT_INTERVALS * report.intervalMs;
    this.#readings.set(key, { source, name, originMs, errorMs: Math.min(changeMs, MAX_DELAY_MS), untilMs });
  }

  origins(nowMs: number): number[] {
    return [...this.#readings].flatMap(([, { originMs, untilMs }]) => (untilMs >= nowMs ? originMs : []));
  }

  list(filter: AclFilter, nowMs: number): ClockList {
    return [...this.#readings].flatMap(([, { errorMs, name, originMs, source, untilMs }]) =>
      untilMs >= nowMs && (source === 'gateway' || filter.canRead('node', name))
        ? { Kind: source, Name: name, TimeMs: Math.round(originMs + nowMs), ErrorMs: Math.round(errorMs) }
        : [],
    );
  }
}
