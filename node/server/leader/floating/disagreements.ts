/** Tells an agent's broken link from a target that fails at random, before the agent is blamed or loses a service. */

import { NS_PER_MS } from '../../../../shared/formats/durations.ts';
import type { CheckDefinition } from '../../../../shared/model/definitions.ts';
import type { FloatingCheck } from '../../../../shared/model/floating.ts';
import { isWorse, type Observation } from '../../../rpc/floating-messages.ts';
import { probeLimitMs, probeTask, timeoutMsOf } from './check-tasks.ts';
import type { FloatingParts } from './parts.ts';

/**
 * Pairs of probes per round, all of which must disagree. A target that fails at random does so in a pair with a
 * probability of at most 1/4, and in all twelve once in 16 million tries.
 */
const ROUNDS = [1, 3, 4, 4];
const MAX_TESTS_PER_AGENT = 16;
/** A test shortens the check's timeout to this multiple of the witness's response time, but not below the minimum. */
const TIMEOUT_FACTOR = 10;
const MIN_TIMEOUT_MS = 2000;

export class Disagreements {
  readonly #parts: FloatingParts;
  /** The checks under test, by suspect. */
  readonly #tests = new Map<string, Set<string>>();

  constructor(parts: FloatingParts) {
    this.#parts = parts;
  }

  /**
   * Takes a check that did worse on one agent than on another, and records a finding if that is repeatable.
   *
   * @returns whether the suspect is to blame
   */
  async examine(suspect: string, witness: string, { check, definition }: FloatingCheck): Promise<boolean> {
    const { findings } = this.#parts;
    const { CheckID: id } = check;
    const tests = this.#tests.get(suspect) ?? new Set();
    if (findings.isProven(suspect, id, this.#nowMs())) return true;
    if (tests.has(id)) return false;
    // An agent that reaches none of thousands of targets need not prove that for each.
    if (tests.size >= MAX_TESTS_PER_AGENT) return findings.corroborated(suspect, id, this.#nowMs());
    this.#tests.set(suspect, tests.add(id));
    const isRepeatable = await this.#isRepeatable(suspect, witness, definition ?? {});
    tests.delete(id);
    if (tests.size === 0) this.#tests.delete(suspect);
    if (isRepeatable) findings.disagreed(suspect, id, this.#nowMs());
    return isRepeatable;
  }

  /** Both agents probe at the same time, so that a target that comes and goes fails on both. */
  async #isRepeatable(suspect: string, witness: string, definition: CheckDefinition): Promise<boolean> {
    const startMs = this.#nowMs();
    const first = await this.#probe(witness, definition);
    if (first === undefined || first.status === 'critical') return false;
    const timeoutMs = Math.max(MIN_TIMEOUT_MS, Math.ceil(TIMEOUT_FACTOR * (this.#nowMs() - startMs)));
    const quick =
      timeoutMs < timeoutMsOf(definition) ? { ...definition, Timeout: timeoutMs * NS_PER_MS } : definition;
    const disagrees = async () => {
      const [own, other] = await Promise.all([this.#probe(suspect, quick), this.#probe(witness, quick)]);
      return own !== undefined && other !== undefined && isWorse(own.status, other.status);
    };
    for (const length of ROUNDS)
      if (!(await Promise.all(Array.from({ length }, disagrees))).every(Boolean)) return false;
    return true;
  }

  #probe(node: string, definition: CheckDefinition): Promise<Observation | undefined> {
    return this.#parts.mailboxes.ask(node, probeTask(definition, false), probeLimitMs(definition));
  }

  #nowMs(): number {
    return this.#parts.context.env.clock.monotonicMs();
  }
}
