/** Decides when each reader must be right, and compares its answer with an uncached evaluation at the leader. */

import { sleep } from '../../../shared/env.ts';
import { type Answer, expectedAnswer } from './answers.ts';
import { type Deployment, uncachedReads } from './deployment.ts';
import { describe, isContinuous, MAX_AGE_MS, type Reader, type Subject } from './readers.ts';

/** Replication and two rounds of a blocking query, on healthy links. */
const PROPAGATION_MS = 150;
const BURST = 3;

export class Violation extends Error {}

/** What a step has done besides changing the state. */
export interface Disturbance {
  /** Resolves when the reader's documented bound has passed. Until then it may fail, and a copy may be outdated. */
  readonly recovered?: (reader: Reader) => Promise<void> | undefined;
  /** A server that has lost the leader. */
  readonly leaderless?: string;
}

export class Oracle {
  comparisons = 0;
  readonly #deployment: Deployment;
  readonly #violations: string[] = [];

  constructor(deployment: Deployment) {
    this.#deployment = deployment;
  }

  expected({ read, token }: Subject): Promise<Answer> {
    return expectedAnswer(read, uncachedReads(this.#deployment, token), this.#deployment.clock);
  }

  /**
   * Call as soon as a change has been acknowledged.
   *
   * @param leader the server that acknowledged it
   * @throws Violation
   */
  async verify(readers: readonly Reader[], leader: string, disturbance: Disturbance): Promise<void> {
    const bySubject = Map.groupBy(readers, ({ subject }) => subject);
    await Promise.all(
      [...bySubject].flatMap(([subject, group]) => {
        const expected = this.expected(subject);
        return group.map((reader) => this.#verify(reader, expected, leader, disturbance));
      }),
    );
    this.conclude();
  }

  /** Records a wrong answer. */
  report(reader: Reader, { actual, expected }: Mismatch): void {
    let at = 0;
    while (at < actual.text.length && actual.text[at] === expected.text[at]) at++;
    const excerpt = ({ text }: Answer) => JSON.stringify(text.slice(Math.max(0, at - 80), at + 80));
    const caller = reader.subject.token === this.#deployment.managementToken ? '' : ' (restricted token)';
    this.#violations.push(
      `${describe(reader)}${caller}\n  expected ${excerpt(expected)}\n  received ${excerpt(actual)}`,
    );
  }

  /** @throws Violation that lists the wrong answers, if there are any */
  conclude(): void {
    if (this.#violations.length > 0) throw new Violation(`wrong answers\n${this.#violations.join('\n')}`);
  }

  async #verify(
    reader: Reader,
    expected: Promise<Answer>,
    leader: string,
    { leaderless, recovered }: Disturbance,
  ): Promise<void> {
    const { clock, patienceMs } = this.#deployment;
    const { mode, via } = reader;
    const lagMs = lagMsOf(reader, leader);
    const recovery = recovered?.(reader);
    const isCutOff = via === leaderless;
    // Neither a DNS answer nor a query that is still waiting can say that it is outdated.
    if (isCutOff && (mode === 'dns' || isContinuous(mode))) return;
    const admitsIt = ({ isFailure, isMarkedStale }: Answer) => isFailure === true || isMarkedStale === true;
    if (lagMs === 0 && recovery !== undefined && isLinearizable(reader)) {
      const early = this.#mismatch(reader, expected, 0, admitsIt);
      const found = await Promise.race([early, recovery]);
      if (found !== undefined) return this.report(reader, found);
    }
    await recovery;
    const endMs = clock.monotonicMs() + patienceMs;
    for (;;) {
      const found = await this.#mismatch(reader, expected, lagMs, (answer) => isCutOff && admitsIt(answer));
      if (found === undefined) return;
      // A slow machine can delay a copy or cause an election, but excuses no wrong answer of a linearizable read.
      const mayBeSlow =
        lagMs > 0 ||
        admitsIt(found.actual) ||
        (!isLinearizable(reader) && leader !== (await this.#deployment.leader()));
      if (!mayBeSlow || clock.monotonicMs() >= endMs) return this.report(reader, found);
      if (this.#violations.length > 0) return;
      await sleep(clock, PROPAGATION_MS);
    }
  }

  /** Agents and the leader also change the state. If they do during the comparison, it starts over. */
  async #mismatch(
    reader: Reader,
    first: Promise<Answer>,
    lagMs: number,
    isExcused: (answer: Answer) => boolean,
  ): Promise<Mismatch | undefined> {
    // A report that arrives between the reader's request and a later expected one would go unnoticed.
    if (this.#deployment.patienceMs > 0 && FROM_REPORTS.test(reader.subject.read.target)) await first;
    for (let before = first; ;) {
      if (lagMs > 0) await sleep(this.#deployment.clock, lagMs);
      const answers = await Promise.all(
        Array.from({ length: reader.subject.isFrequent ? BURST : 1 }, reader.observe),
      );
      this.comparisons += answers.length;
      const expected = await before;
      const actual = answers.find((answer) => answer.text !== expected.text && !isExcused(answer));
      if (actual === undefined) return undefined;
      before = this.expected(reader.subject);
      if ((await before).text === expected.text) return { actual, expected };
    }
  }
}

/** These responses change with each periodic report of a real member. */
const FROM_REPORTS = /^\/v1\/(consumers|operator\/load)\b/;

interface Mismatch {
  readonly actual: Answer;
  readonly expected: Answer;
}

/** Agents serve their own endpoints from the `?cached` store in every mode. */
function isLinearizable({ mode, subject }: Reader): boolean {
  return (mode === 'default' || mode === 'consistent') && !subject.read.target.startsWith('/v1/agent/');
}

function lagMsOf(reader: Reader, leader: string): number {
  const { mode, subject, via } = reader;
  if (
    isLinearizable(reader) ||
    (via === leader && (mode === 'stale' || mode === 'dns') && !subject.read.target.startsWith('/v1/agent/'))
  )
    return 0;
  const isPolled =
    mode === 'cached' && subject.read.kind === 'api' && !subject.read.operation.query.includes('index');
  return PROPAGATION_MS + (isPolled ? MAX_AGE_MS : 0);
}
