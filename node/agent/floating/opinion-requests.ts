/**
 * Defers the failures of floating checks until the leader has a second opinion, and decides when a failing
 * service may be removed. Uses no clock or I/O.
 */

import { SECOND_OPINION_MS, VERDICT_MS } from '../../../shared/floating/floating-timing.ts';
import { formatDurationMs } from '../../../shared/formats/durations.ts';
import {
  type HeartbeatPath,
  MAX_BATCH,
  type OpinionRequest,
  type Verdict,
} from '../../rpc/floating-messages.ts';
import type { CheckResult } from '../checks/types.ts';

/**
 * - `lost`: the leader is unreachable. Nothing can be published, so failures wait.
 * - `unsupported`: the servers refuse this agent's token. The agent decides alone.
 */
export type Contact = 'established' | 'lost' | 'unsupported';

export type OpinionRequestEffect =
  | { readonly kind: 'publish'; readonly check: string; readonly result: CheckResult }
  | { readonly kind: 'remove'; readonly check: string }
  /** An expired TTL check keeps its status, because its heartbeats had no path. */
  | { readonly kind: 'wait'; readonly check: string; readonly gateway: string };

/** A published failure is checked again at doubling intervals up to this one. */
const MAX_RECHECK_MS = 15_000;
/** Leaves most of the `MAX_BATCH` open requests to failures that are not published yet. */
const MAX_OPEN_RECHECKS = 64;
/** The longest time that heartbeats get to resume after an outage. */
const MAX_HEARTBEAT_GRACE_MS = 30_000;

interface Failure {
  readonly sinceMs: number;
  /** This agent's latest result. */
  own: CheckResult;
  /** Whether `own` waits for a verdict. */
  isDeferred: boolean;
  /** The published status is another agent's, so every result needs a second opinion. */
  isOverruled: boolean;
  wantsRemoval: boolean;
  /** How long a witness may need to confirm the removal. */
  confirmationMs: number;
  /** Until this time, another request would discard the confirmation that a witness is working on. */
  removalUntilMs: number;
  /** How long the contact must have lasted before the request is sent. */
  graceMs: number;
  /** The request is not sent before this time. */
  retryAtMs: number;
  /** Of the latest request, or 0 if its verdicts no longer apply. */
  serial: number;
  attempts: number;
  recheckAtMs: number;
  /** Names the agents behind the published status. */
  note: string;
}

/** A port that has refused a connection, or the path of a suspended check's heartbeats. */
export type Subject = { readonly isPortClosed: true } | { readonly path: HeartbeatPath };

interface Inquiry {
  readonly check: string;
  readonly subject: Subject;
  readonly settle: (verdict: Verdict | undefined) => void;
  /** Undefined until it is sent. */
  expiresMs: number | undefined;
}

/** @returns undefined unless the check's expiry depends on a gateway, and may wait for it any longer */
export type PathOf = (check: string, expiredForMs: number) => HeartbeatPath | undefined;

/**
 * Invariant: a check in `#urgent`, `#rechecks` or `#open` has a failure and is in only one of them. A deferred failure is
 * always in `#urgent` or `#open`.
 */
export class OpinionRequests {
  readonly #node: string;
  readonly #failures = new Map<string, Failure>();
  readonly #urgent = new Set<string>();
  readonly #rechecks = new Set<string>();
  /** Requests that await their first verdict, with the time at which they are repeated. */
  readonly #open = new Map<string, number>();
  readonly #pathOf: PathOf;
  /** Requests without a failure, by serial. They are neither repeated nor kept across a loss of contact. */
  readonly #inquiries = new Map<number, Inquiry>();
  #contact: Contact = 'lost';
  #contactSinceMs = 0;
  #lastSerial = 0;

  constructor(node: string, pathOf: PathOf = () => undefined) {
    this.#pathOf = pathOf;
    this.#node = node;
  }

  /** Whether `take` may return something later without another input. */
  get isPending(): boolean {
    return this.#urgent.size + this.#rechecks.size + this.#open.size + this.#inquiries.size > 0;
  }

  /**
   * Takes a probe's result other than `passing`.
   *
   * @param changesStatus the result would make the published status worse, or is the check's first
   * @returns the result to publish now, or undefined if it is deferred
   */
  failed(check: string, result: CheckResult, changesStatus: boolean, nowMs: number): CheckResult | undefined {
    if (this.#contact === 'unsupported') return result;
    const failure = this.#failureOf(check, result, nowMs);
    if (changesStatus || failure.isOverruled) {
      this.#defer(check, failure, result);
      return undefined;
    }
    // A deferred result is worse than this one.
    if (failure.isDeferred) this.#withdraw(check, failure);
    failure.own = result;
    if (nowMs >= failure.recheckAtMs && !this.#open.has(check) && !isConfirming(failure, nowMs))
      this.#rechecks.add(check);
    return withNote(result, failure.note);
  }

  /**
   * Takes the expiry of a TTL. The round trip to the leader proves that relayed heartbeats could have arrived.
   *
   * @returns the result to publish now, or undefined if it is deferred
   */
  expired(check: string, result: CheckResult, ttlMs: number, nowMs: number): CheckResult | undefined {
    if (this.#contact === 'unsupported') return result;
    const failure = this.#failureOf(check, result, nowMs);
    failure.graceMs = Math.min(ttlMs, MAX_HEARTBEAT_GRACE_MS);
    this.#defer(check, failure, result);
    return undefined;
  }

  /**
   * Requests one verdict, which does not affect the check's failure.
   *
   * @param settle called once, with undefined if there is no verdict
   */
  inquire(check: string, subject: Subject, settle: Inquiry['settle']): void {
    if (this.#contact !== 'established') settle(undefined);
    else this.#inquiries.set(++this.#lastSerial, { check, subject, settle, expiresMs: undefined });
  }

  /** The check has passed, received a heartbeat or stopped. */
  forget(check: string): void {
    if (this.#failures.delete(check)) this.#dequeue(check);
  }

  /**
   * The check has been critical for long enough to remove its service.
   *
   * @param periodMs its TTL or interval
   * @param confirmationMs how long the leader waits for a witness
   */
  overdue(
    check: string,
    result: CheckResult,
    periodMs: number,
    nowMs: number,
    confirmationMs = 0,
  ): OpinionRequestEffect[] {
    if (this.#contact === 'unsupported') return [{ kind: 'remove', check }];
    if (this.#contact === 'lost' || nowMs - this.#contactSinceMs < periodMs) return [];
    const failure = this.#failureOf(check, result, nowMs);
    if (failure.isDeferred || isConfirming(failure, nowMs)) return [];
    // Only a probe that starts from now on is a fresh confirmation.
    this.#withdraw(check, failure);
    failure.wantsRemoval = true;
    failure.confirmationMs = confirmationMs;
    failure.removalUntilMs = 0;
    this.#rechecks.add(check);
    return [];
  }

  cancelRemoval(check: string): void {
    const failure = this.#failures.get(check);
    if (failure !== undefined) failure.wantsRemoval = false;
  }

  get contactSinceMs(): number {
    return this.#contactSinceMs;
  }

  /** Call on every failed exchange, and whenever the leader's epoch changes. */
  setContact(contact: Contact, nowMs: number): OpinionRequestEffect[] {
    this.#contact = contact;
    this.#contactSinceMs = nowMs;
    for (const serial of this.#inquiries.keys()) this.#settleInquiry(serial, undefined);
    const deferred = [...this.#failures].filter(([, { isDeferred }]) => isDeferred);
    for (const [check, failure] of this.#failures) this.#withdraw(check, failure);
    if (contact !== 'unsupported') {
      for (const [check, failure] of deferred) this.#defer(check, failure, failure.own);
      return [];
    }
    this.#failures.clear();
    return deferred.map(([check, { own }]) => ({ kind: 'publish', check, result: own }));
  }

  /** The requests to send now. */
  take(nowMs: number): OpinionRequest[] {
    if (this.#contact !== 'established') return [];
    for (const [check, repeatAtMs] of this.#open) {
      if (nowMs < repeatAtMs) break;
      this.#open.delete(check);
      const failure = this.#failures.get(check);
      if (failure !== undefined) failure.removalUntilMs = 0;
      if (failure?.isDeferred) this.#urgent.add(check);
    }
    const inquiries = this.#takeInquiries(nowMs);
    const maxOpen = MAX_BATCH - inquiries.length;
    return [
      ...inquiries,
      ...this.#takeFrom(this.#urgent, maxOpen, nowMs),
      ...this.#takeFrom(this.#rechecks, Math.min(maxOpen, MAX_OPEN_RECHECKS), nowMs),
    ];
  }

  decided(verdict: Verdict, nowMs: number): OpinionRequestEffect[] {
    this.#settleInquiry(verdict.serial, verdict);
    const { check, kind, result } = verdict;
    const failure = this.#failures.get(check);
    if (failure?.serial !== verdict.serial) return [];
    const { isDeferred, own, wantsRemoval } = failure;
    this.#open.delete(check);
    if (kind === 'no-path') {
      failure.retryAtMs = nowMs + (verdict.retryMs ?? 0);
      this.#urgent.add(check);
      return [{ kind: 'wait', check, gateway: verdict.gateway ?? '' }];
    }
    this.#urgent.delete(check);
    failure.isDeferred = false;
    failure.isOverruled = result !== null;
    failure.note = noteOn(verdict, this.#node, own);
    if (result !== null) {
      failure.wantsRemoval = false;
      // The next request goes to the same witness.
      failure.attempts--;
      return [{ kind: 'publish', check, result: withNote(result, failure.note) }];
    }
    if (isDeferred) return [{ kind: 'publish', check, result: withNote(own, failure.note) }];
    if (verdict.witnesses.length === 0) failure.removalUntilMs = 0;
    if (!wantsRemoval || kind === 'unconfirmed') return [];
    failure.wantsRemoval = false;
    return [{ kind: 'remove', check }];
  }

  #takeInquiries(nowMs: number): OpinionRequest[] {
    const requests: OpinionRequest[] = [];
    let open = 0;
    for (const [serial, request] of this.#inquiries) {
      if (nowMs >= (request.expiresMs ?? Number.POSITIVE_INFINITY)) this.#settleInquiry(serial, undefined);
      else if (++open > MAX_BATCH) break;
      if (request.expiresMs !== undefined) continue;
      request.expiresMs = nowMs + VERDICT_MS;
      const { check, subject } = request;
      requests.push({ serial, check, status: 'critical', attempt: 0, isUrgent: true, ...subject });
    }
    return requests;
  }

  #settleInquiry(serial: number, verdict: Verdict | undefined): void {
    const request = this.#inquiries.get(serial);
    this.#inquiries.delete(serial);
    request?.settle(verdict);
  }

  #takeFrom(queue: Set<string>, maxOpen: number, nowMs: number): OpinionRequest[] {
    const requests: OpinionRequest[] = [];
    for (const check of queue) {
      if (this.#open.size >= maxOpen) break;
      const failure = this.#failures.get(check);
      if (failure === undefined || nowMs - this.#contactSinceMs < failure.graceMs) continue;
      if (nowMs < failure.retryAtMs) continue;
      queue.delete(check);
      this.#open.set(check, nowMs + VERDICT_MS);
      failure.serial = ++this.#lastSerial;
      failure.removalUntilMs = nowMs + failure.confirmationMs + VERDICT_MS;
      failure.recheckAtMs = nowMs + Math.min(MAX_RECHECK_MS, nowMs - failure.sinceMs);
      const { isDeferred: isUrgent, own, serial } = failure;
      const path = isUrgent ? this.#pathOf(check, nowMs - failure.sinceMs) : undefined;
      requests.push({
        serial,
        check,
        status: own.status,
        attempt: failure.attempts++,
        isUrgent,
        ...(path && { path }),
      });
    }
    return requests;
  }

  #defer(check: string, failure: Failure, result: CheckResult): void {
    if (!failure.isDeferred || failure.own.status !== result.status) {
      this.#withdraw(check, failure);
      this.#urgent.add(check);
    }
    failure.own = result;
    failure.isDeferred = true;
  }

  #withdraw(check: string, failure: Failure): void {
    this.#dequeue(check);
    failure.serial = 0;
    failure.isDeferred = false;
    failure.wantsRemoval = false;
  }

  #dequeue(check: string): void {
    this.#urgent.delete(check);
    this.#rechecks.delete(check);
    this.#open.delete(check);
  }

  #failureOf(check: string, own: CheckResult, nowMs: number): Failure {
    const failure = this.#failures.get(check) ?? {
      sinceMs: nowMs,
      own,
      isDeferred: false,
      isOverruled: false,
      wantsRemoval: false,
      confirmationMs: 0,
      removalUntilMs: 0,
      graceMs: 0,
      retryAtMs: 0,
      serial: 0,
      attempts: 0,
      recheckAtMs: nowMs,
      note: '',
    };
    this.#failures.set(check, failure);
    return failure;
  }
}

function isConfirming({ removalUntilMs, wantsRemoval }: Failure, nowMs: number): boolean {
  return wantsRemoval && nowMs < removalUntilMs;
}

function noteOn({ kind, witnesses }: Verdict, node: string, own: CheckResult): string {
  const others = witnesses.join(', ');
  switch (kind) {
    case 'confirmed':
      return `Observed by ${node} and ${others}.`;
    case 'overruled':
      return `Observed by ${others}. The check is ${own.status} on ${node}.`;
    case 'unconfirmed':
      return others === ''
        ? `Observed by ${node}. No other agent could run the check.`
        : `Observed by ${node}. It did not pass on ${others} within ${formatDurationMs(SECOND_OPINION_MS)}.`;
    case 'alone':
    case 'no-path':
      return '';
  }
}

/** The note comes last, because the history and the UI show an output's first line. */
function withNote(result: CheckResult, note: string): CheckResult {
  return note === '' ? result : { ...result, output: `${result.output.trimEnd()}\n${note}`.trimStart() };
}
