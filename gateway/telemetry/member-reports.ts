/** Sends this gateway's member report to the leader: its presence, clock, conditions and counts. */

import { pause, repeat, type Timer } from '../../shared/env.ts';
import type { ConditionKind } from '../../shared/members/conditions.ts';
import { STATUS_INTERVAL_MS } from '../../shared/model/gateway-status.ts';
import {
  type Counts,
  MEMBER_REPORT_PATH,
  type MemberReport,
  type ReportedCondition,
} from '../../shared/model/member-report.ts';
import { credentials, textOf } from '../http/message.ts';
import { kindOf } from '../http/request-kind.ts';
import type { Upstream } from '../upstream/attempt.ts';
import { lacksPoolEndpoint } from '../upstream/backend.ts';
import { type Dispatch, internalRead, type PoolRequest } from '../upstream/request.ts';

const STEP_MS = 500;
const TIMEOUT_MS = 3000;
/** Outlasts an election, which a rolling upgrade can cause while it stops a gateway. */
const SHUTDOWN_MS = 3000;
/** On Workers, a caller's request waits for the report of its event. */
const EVENT_LIMITS = { retryForMs: 0, limitMs: 2000 };

/** Returns undefined if the kind has just been reported. Never rejects. */
export type ReportEvent = (kind: ConditionKind) => Promise<unknown> | undefined;

export class MemberReporter {
  readonly #live: Dispatch;
  readonly #upstream: Upstream;
  readonly #eventTimesMs = new Map<ConditionKind, number>();
  #timer: Timer | undefined;
  #latest: Promise<boolean> | undefined;
  #shutdown: Promise<void> | undefined;

  constructor(live: Dispatch, upstream: Upstream) {
    this.#live = live;
    this.#upstream = upstream;
  }

  /** Starts the periodic report. @param states returns the conditions that hold */
  start(states: () => ReportedCondition[]): void {
    const { clock, mode, poller } = this.#upstream;
    let dueMs = Number.NEGATIVE_INFINITY;
    this.#timer ??= repeat(clock, STEP_MS, () => {
      if (clock.monotonicMs() < dueMs || !poller.hasLeader() || poller.backend().kind !== 'proconsul') return;
      dueMs = clock.monotonicMs() + STATUS_INTERVAL_MS;
      const wallMs = Math.floor(clock.nowMs());
      this.#latest = this.#sendPresence(
        { presence: 'running', mode, wallMs, conditions: states() },
        TIMEOUT_MS,
      );
    });
  }

  /** Sends at once, because Workers have no timer, and at most once per interval, because every heartbeat can cause one. */
  readonly reportEvent: ReportEvent = (kind) => {
    const { clock, poller } = this.#upstream;
    const lastMs = this.#eventTimesMs.get(kind) ?? Number.NEGATIVE_INFINITY;
    if (clock.monotonicMs() - lastMs < STATUS_INTERVAL_MS) return undefined;
    this.#eventTimesMs.set(kind, clock.monotonicMs());
    if (lacksPoolEndpoint(poller.backend())) return Promise.resolve();
    const sent = this.#send({ conditions: [{ kind }] }, (request) =>
      this.#live({ ...request, ...EVENT_LIMITS }),
    );
    // The log has the event too, and the next one is reported again.
    return sent.catch(() => undefined);
  };

  /** Counts are large and wait for their tokens to resolve, so the periodic report does not wait for them. */
  reportCounts(counts: Counts): Promise<void> {
    return this.#send({ counts, wallMs: Math.floor(this.#upstream.clock.nowMs()) }, this.#live);
  }

  /** Reports the shutdown. It is idempotent and never rejects. */
  stop(): Promise<void> {
    this.#shutdown ??= this.#reportShutdown();
    return this.#shutdown;
  }

  async #reportShutdown(): Promise<void> {
    const { clock, pool, settings } = this.#upstream;
    this.#timer?.cancel();
    if (this.#latest === undefined) return;
    const endMs = clock.monotonicMs() + Math.min(SHUTDOWN_MS, settings.drainMs);
    const leftMs = (): number => Math.ceil(endMs - clock.monotonicMs());
    // A report that arrived later would list the gateway again.
    await this.#latest;
    while (!(await this.#sendPresence({ presence: 'stopped' }, Math.max(STEP_MS, leftMs())))) {
      if (leftMs() < STEP_MS || pool.usable(clock.monotonicMs()).length === 0) return;
      await pause(clock, STEP_MS);
    }
  }

  /** Like a poll, it bypasses the retry budget and the request metrics. @returns false if a retry may help */
  async #sendPresence(parts: Omit<MemberReport, 'name'>, timeoutMs: number): Promise<boolean> {
    const { clock, pool, transport } = this.#upstream;
    const node = pool.pick({ kind: 'leader' }, new Set(), clock.monotonicMs(), Number.POSITIVE_INFINITY);
    if (node === undefined) return false;
    try {
      await this.#send(parts, ({ body, headers, method, target }) =>
        transport.send(node.url, {
          method,
          target,
          headers,
          body,
          delivery: 'whole',
          isBlockingQuery: false,
          timeoutMs,
        }),
      );
      return true;
    } catch (error) {
      // The poller logs unreachable agents, and the leader notices the silence.
      return error instanceof RefusedReport && error.status < 429;
    }
  }

  async #send(parts: Omit<MemberReport, 'name'>, dispatch: Dispatch): Promise<void> {
    const { name, settings } = this.#upstream;
    const response = await dispatch(reportRequest({ name, ...parts }, settings.token));
    if (response.status !== 200) throw new RefusedReport(response.status, textOf(response));
  }
}

export function reportRequest(report: MemberReport, token: string): PoolRequest {
  return {
    ...internalRead(MEMBER_REPORT_PATH, credentials(token)),
    method: 'PUT',
    body: { kind: 'bytes', bytes: new TextEncoder().encode(JSON.stringify(report)), isChunked: false },
    kind: { ...kindOf('PUT', MEMBER_REPORT_PATH), isOwn: true },
  };
}

class RefusedReport extends Error {
  readonly status: number;

  constructor(status: number, message: string) {
    super(message);
    this.status = status;
  }
}
