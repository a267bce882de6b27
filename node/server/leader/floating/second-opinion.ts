/** Decides one request: which witnesses probe the check, and what their results mean. Uses no clock or I/O. */

import { MAX_WITNESSES, REPOLL_MS, SECOND_OPINION_MS } from '../../../../shared/floating/floating-timing.ts';
import {
  isWorse,
  type Observation,
  type OpinionRequest,
  type TaskResult,
  type Verdict,
} from '../../../rpc/floating-messages.ts';

export type OpinionInput =
  | { readonly kind: 'tick' }
  /** The witness is running the probe. */
  | { readonly kind: 'started'; readonly witness: string }
  /** `result` is undefined if the witness could not run the probe or never replied. */
  | { readonly kind: 'finished'; readonly witness: string; readonly result: TaskResult | undefined };

export type OpinionEffect =
  | { readonly kind: 'ask'; readonly witness: string }
  | { readonly kind: 'verdict'; readonly verdict: Verdict };

/** Invariants: the first verdict comes by the deadline, and a later one is always stronger. */
export class SecondOpinion {
  readonly #request: OpinionRequest;
  readonly #unasked: string[];
  /** Whether each witness without a result has started its probe. */
  readonly #asked = new Map<string, boolean>();
  readonly #isAlone: boolean;
  #deadlineMs: number;
  #nextAskMs: number;
  #verdict: Verdict['kind'] | undefined;

  /**
   * @param witnesses best first
   * @param reconnectedMs when the agents have found a new leader. Until then, silence does not count against a check.
   */
  constructor(request: OpinionRequest, witnesses: readonly string[], nowMs: number, reconnectedMs: number) {
    this.#request = request;
    this.#unasked = witnesses.slice(0, MAX_WITNESSES);
    this.#isAlone = witnesses.length === 0;
    this.#nextAskMs = nowMs;
    this.#deadlineMs = Math.max(nowMs + SECOND_OPINION_MS, reconnectedMs);
  }

  /** The time of the next tick, or undefined if none is needed. */
  get nextDueMs(): number | undefined {
    if (this.#verdict !== undefined) return undefined;
    return this.#needsWitness() ? Math.min(this.#nextAskMs, this.#deadlineMs) : this.#deadlineMs;
  }

  step(input: OpinionInput, nowMs: number): OpinionEffect[] {
    if (input.kind === 'started' && this.#asked.has(input.witness)) {
      this.#asked.set(input.witness, true);
      this.#deadlineMs = Math.min(this.#deadlineMs, nowMs + SECOND_OPINION_MS);
    }
    if (input.kind === 'finished') {
      this.#asked.delete(input.witness);
      if (input.result !== undefined && this.#isTelling(input.result))
        return this.#judge(input.witness, input.result);
      this.#nextAskMs = nowMs;
    }
    if (this.#verdict !== undefined) return [];
    if (nowMs >= this.#deadlineMs || this.#asked.size + this.#unasked.length === 0)
      return this.#decide(this.#isAlone ? 'alone' : 'unconfirmed', [...this.#asked.keys()]);
    const witness = this.#needsWitness() && nowMs >= this.#nextAskMs ? this.#unasked.shift() : undefined;
    if (witness === undefined) return [];
    this.#asked.set(witness, false);
    this.#nextAskMs = nowMs + REPOLL_MS;
    return [{ kind: 'ask', witness }];
  }

  /** Only a refusal confirms a closed port. A witness with any other failure is replaced. */
  #isTelling(result: TaskResult): boolean {
    return !this.#request.isPortClosed || result.status === 'passing' || result.isRefused === true;
  }

  #needsWitness(): boolean {
    return this.#unasked.length > 0 && ![...this.#asked.values()].includes(true);
  }

  #judge(witness: string, { output, status }: Observation): OpinionEffect[] {
    if (this.#verdict === 'overruled') return [];
    if (isWorse(this.#request.status, status))
      return this.#decide('overruled', [witness], { status, output });
    return this.#verdict === 'confirmed' ? [] : this.#decide('confirmed', [witness]);
  }

  #decide(kind: Verdict['kind'], witnesses: string[], result: Observation | null = null): OpinionEffect[] {
    this.#verdict = kind;
    const { check, serial } = this.#request;
    return [{ kind: 'verdict', verdict: { serial, check, kind, witnesses, result } }];
  }
}
