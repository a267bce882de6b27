/** Drives `OpinionRequests`: selects the failures that need a second opinion, and applies the leader's verdicts. */

import type { Timer } from '../../../shared/env.ts';
import { NS_PER_MS } from '../../../shared/formats/durations.ts';
import type { CheckStatus } from '../../../shared/model/catalog.ts';
import type { CheckDefinition } from '../../../shared/model/definitions.ts';
import {
  confirmationLimitMs,
  isWorse,
  type OpinionRequest,
  type Verdict,
} from '../../rpc/floating-messages.ts';
import { type CheckResult, critical } from '../checks/types.ts';
import type { PortVerdict } from '../crashes/port-watch.ts';
import type { CheckRecord } from '../local/local-state.ts';
import type { GatewayWaits } from './gateway-waits.ts';
import type { HealthOptions } from './health-options.ts';
import type { LeaderLink } from './leader-link.ts';
import {
  type Contact,
  type OpinionRequestEffect,
  OpinionRequests,
  type Subject,
} from './opinion-requests.ts';

const TICK_MS = 500;

export class FailureReview {
  readonly #options: HealthOptions;
  readonly #link: LeaderLink;
  readonly #waits: GatewayWaits;
  readonly #requests: OpinionRequests;
  #timer: Timer | undefined;

  constructor(options: HealthOptions, link: LeaderLink, waits: GatewayWaits) {
    this.#options = options;
    this.#link = link;
    this.#waits = waits;
    this.#requests = new OpinionRequests(options.nodeName, (checkId, expiredForMs) =>
      waits.pathOf(checkId, expiredForMs),
    );
  }

  /** See `CheckReview`. */
  probed(checkId: string, result: CheckResult, status: CheckStatus | undefined): CheckResult | undefined {
    const check = result.status === 'passing' ? undefined : this.#floatingCheck(checkId)?.check;
    if (check === undefined) {
      this.#requests.forget(checkId);
      return result;
    }
    const changesStatus =
      status !== undefined && (isWorse(status, check.Status) || this.#isFirstResult(check.Output));
    // A failure below its threshold needs no second opinion yet.
    if (!changesStatus && check.Status === 'passing') return result;
    const published = this.#requests.failed(checkId, result, changesStatus, this.#nowMs());
    this.#flush();
    return published;
  }

  /** @param isSuspended the check is critical only because of a crash */
  expired(checkId: string, result: CheckResult, isSuspended: boolean): CheckResult | undefined {
    const record = this.#floatingCheck(checkId);
    if (record === undefined || (record.check.Status === 'critical' && !isSuspended)) return result;
    const published = this.#requests.expired(checkId, result, periodMs(record.definition), this.#nowMs());
    this.#flush();
    return published;
  }

  /** The check has been critical for longer than its `DeregisterCriticalServiceAfter`. */
  overdue(checkId: string): void {
    const record = this.#floatingCheck(checkId);
    if (record === undefined) return;
    const result = critical(record.check.Output);
    // The wait allows for heartbeats that an outage has lost. A later one has superseded them.
    const isCurrent = this.#waits.routes.wasHeardSince(checkId, this.#requests.contactSinceMs);
    const waitMs = isCurrent ? 0 : periodMs(record.definition);
    const limitMs = confirmationLimitMs(record.definition ?? null);
    this.#apply(this.#requests.overdue(checkId, result, waitMs, this.#nowMs(), limitMs));
    this.#flush();
  }

  /** An agent-local service has no witness. A floating one keeps its timing if the servers cannot provide one. */
  confirmCrash(checkId: string): Promise<PortVerdict> {
    if (this.#floatingCheck(checkId) === undefined) return Promise.resolve({ kind: 'alone', witnesses: [] });
    if (this.#link.contact === 'unsupported') return Promise.resolve({ kind: 'unconfirmed', witnesses: [] });
    return this.inquire(checkId, { isPortClosed: true });
  }

  /** Resolves to undefined if the leader could not be asked. */
  inquire(checkId: string, subject: Subject): Promise<Verdict | undefined> {
    return new Promise((settle) => {
      this.#requests.inquire(checkId, subject, settle);
      this.#flush();
    });
  }

  cancelRemoval(checkId: string): void {
    this.#requests.cancelRemoval(checkId);
  }

  forget(checkId: string): void {
    this.#requests.forget(checkId);
  }

  /** Arms a timer for the requests that become due without another event. */
  takeRequests(): OpinionRequest[] {
    const requests = this.#requests.take(this.#nowMs());
    this.#timer?.cancel();
    if (this.#requests.isPending)
      this.#timer = this.#options.env.clock.setTimer(TICK_MS, () => this.#flush());
    return requests;
  }

  decided(verdict: Verdict): void {
    this.#apply(this.#requests.decided(verdict, this.#nowMs()));
  }

  setContact(contact: Contact): void {
    this.#apply(this.#requests.setContact(contact, this.#nowMs()));
  }

  stop(): void {
    this.#timer?.cancel();
  }

  #apply(effects: readonly OpinionRequestEffect[]): void {
    for (const effect of effects)
      if (effect.kind === 'publish') this.#options.registry().runner.publish(effect.check, effect.result);
      else if (effect.kind === 'wait') this.#waits.wait(effect.check, effect.gateway);
      else this.#options.remove(effect.check);
  }

  #flush(): void {
    if (this.#link.contact === 'established' && this.#requests.isPending) this.#link.flush();
  }

  /** A new check is critical without an output. Its first failure needs a second opinion like any other. */
  #isFirstResult(output: string): boolean {
    return output === '' && !this.#options.registry().discardsOutput;
  }

  #floatingCheck(checkId: string): CheckRecord | undefined {
    return this.#options.registry().state.floatingCheck(checkId);
  }

  #nowMs(): number {
    return this.#options.env.clock.monotonicMs();
  }
}

/** The check's TTL or interval. */
function periodMs(definition: CheckDefinition | undefined): number {
  return (definition?.TTL || definition?.Interval || 0) / NS_PER_MS;
}
