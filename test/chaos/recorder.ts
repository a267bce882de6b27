/** Records a run's history, with one clock for all clients. */

import type { KvOutput } from '../checkers/kv-model.ts';
import type { Hold } from '../checkers/locks.ts';
import type { IndexedRead } from '../checkers/read-order.ts';
import type { Outcome } from './exchange.ts';
import type { ChaosInput, ChaosOperation } from './run-history.ts';

export class Recorder {
  readonly operations: ChaosOperation[] = [];
  readonly holds: Hold[] = [];
  readonly reads: IndexedRead[] = [];
  /** The sessions that their clients left to expire. */
  readonly abandonedSessions: string[] = [];
  readonly faults: { readonly at: number; readonly text: string }[] = [];
  readonly #startedAt = performance.now();
  failed = 0;
  /** The number of acknowledged writes. */
  acknowledged = 0;
  /** The number of claims that `DenialClient` will check. */
  denied = 0;
  /** Counts of request failures by reason. */
  readonly reasons = new Map<string, number>();

  /** Milliseconds since the start of the run, with microsecond precision. */
  now(): number {
    return Math.round((performance.now() - this.#startedAt) * 1000) / 1000;
  }

  fault(text: string): void {
    this.faults.push({ at: Math.round(this.now()), text });
  }

  /**
   * Sends and records one operation.
   *
   * @param parse decodes the response; returns undefined if the operation had no effect
   * @returns the output, if any, with the outcome and start time
   */
  async operation(
    about: { readonly client: number; readonly key: string; readonly input: ChaosInput },
    send: () => Promise<Outcome>,
    parse: (status: number, text: string) => KvOutput | undefined,
  ): Promise<{ readonly output: KvOutput | undefined; readonly outcome: Outcome; readonly start: number }> {
    const start = this.now();
    const outcome = await send();
    if (outcome.kind === 'answered') {
      const output = parse(outcome.status, outcome.text);
      if (output === undefined) {
        this.failed++;
        this.note({ reason: `${outcome.status} ${outcome.text.trim()}` });
      } else {
        this.operations.push({ ...about, output, start, end: this.now() });
        if (output.kind === 'done' && output.applied) this.acknowledged++;
      }
      return { output, outcome, start };
    }
    this.note(outcome);
    // A read without a response does not constrain the history.
    if (outcome.kind === 'failed' || about.input.kind === 'get') this.failed++;
    else this.operations.push({ ...about, output: undefined, start, end: Number.POSITIVE_INFINITY });
    return { output: undefined, outcome, start };
  }

  /** Counts a failure reason. */
  note({ reason }: { readonly reason: string }): void {
    const known = reason.slice(0, 120).replaceAll(/[0-9a-f]{8}-[0-9a-f-]{27}/g, 'ID');
    this.reasons.set(known, (this.reasons.get(known) ?? 0) + 1);
  }
}
