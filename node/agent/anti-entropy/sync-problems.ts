/** Tracks whether the agent's catalog updates are refused or stalled, and announces each change of that. */

import type { Env, Timer } from '../../../shared/env.ts';
import type { Operation } from './core.ts';

export interface SyncProblemOptions {
  readonly env: Env;
  /** Called when the servers start or stop refusing this agent's updates. */
  readonly onSyncRefused?: ((isRefused: boolean) => void) | undefined;
  /** Called when an update has reached no server for some seconds, and when that ends. */
  readonly onSyncStalled?: ((isStalled: boolean) => void) | undefined;
}

/** Time from a failed update until the agent calls its sync stalled, which outlasts a retry after an election. */
const STALL_MS = 5000;

export class SyncProblems {
  readonly #options: SyncProblemOptions;
  /** Operations that the servers rejected since the last full sync, which retries all of them. */
  readonly #refusals = new Set<string>();
  #isRefusalReported = false;
  /** Set from a failed update until one gets a response, or none is left. */
  #stall: Timer | undefined;

  constructor(options: SyncProblemOptions) {
    this.#options = options;
  }

  get isRefused(): boolean {
    return this.#refusals.size > 0;
  }

  refused(operation: Operation | 'comparison'): void {
    this.#refusals.add(operation === 'comparison' ? operation : subjectOf(operation));
  }

  accepted(operation: Operation): void {
    if (this.#refusals.size === 0) return;
    this.#refusals.delete(subjectOf(operation));
    if (operation.kind === 'register-service')
      for (const checkId of operation.checks) this.#refusals.delete(checkSubject(checkId));
  }

  checkRemoved(checkId: string): void {
    this.#refusals.delete(checkSubject(checkId));
  }

  clearRefusals(): void {
    this.#refusals.clear();
  }

  /** Recovery is reported only once the retries have finished, so that a lasting refusal does not flap. */
  reportRefusals(inFlight: number): void {
    const { isRefused } = this;
    if (isRefused === this.#isRefusalReported || (!isRefused && inFlight > 0)) return;
    this.#isRefusalReported = isRefused;
    this.#options.onSyncRefused?.(isRefused);
  }

  beginStall(): void {
    this.#stall ??= this.#options.env.clock.setTimer(STALL_MS, () => this.#options.onSyncStalled?.(true));
  }

  endStall(): void {
    if (this.#stall === undefined) return;
    this.#stall.cancel();
    this.#stall = undefined;
    this.#options.onSyncStalled?.(false);
  }

  stop(): void {
    this.#stall?.cancel();
  }
}

function subjectOf(operation: Operation): string {
  if ('check' in operation) return checkSubject(operation.check);
  return 'service' in operation ? `service ${operation.service}` : 'node';
}

function checkSubject(checkId: string): string {
  return `check ${checkId}`;
}
