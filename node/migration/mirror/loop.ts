/** The loop of `import -follow` and `import -mirror`, which repeats a pass whenever a cluster changes. */

import { pause, until } from '../../../shared/env.ts';
import { messageOf } from '../../../shared/errors.ts';
import type { ApiClient } from '../../cli-runtime/api-client.ts';
import type { CliIo } from '../../cli-runtime/io.ts';
import { printableLine } from '../../cli-runtime/table.ts';
import { Superseded } from '../ledger.ts';
import { type Part, watchPart } from '../sources/sources.ts';

export interface Task {
  readonly part: Part;
  /** The clusters whose changes to the part start a pass. */
  readonly watched: readonly ApiClient[];
  /** The longest time between passes. */
  readonly maxIdleMs?: number;
  /** @param isFirst no pass has succeeded yet */
  pass(isFirst: boolean): Promise<PassResult>;
}

export interface PassResult {
  readonly problems: readonly string[];
  /** Work remains that no watch will announce. */
  readonly isPending: boolean;
}

const RETRY_MS = 1000;
const MAX_IDLE_MS = 30_000;
const MIN_REST_MS = 100;
/** Revocations must not wait long for the end of a rest. */
const SHORT_REST_MS = 250;
const MAX_REST_MS = 10_000;

/** Invariant: `#dueMs` is set from a wake-up until the next pass starts. */
export class Loop {
  problems: readonly string[] = [];
  /** The error of the last pass, if the one before it failed too. A single failure may be a lost race. */
  failure: string | undefined;
  readonly #task: Task;
  readonly #io: CliIo;
  readonly #passed = Promise.withResolvers<void>();
  #dueMs: number | undefined;
  /** When the work of the running or failed pass became due. */
  #workingMs: number | undefined;
  #onWake: (() => void) | undefined;

  constructor(task: Task, io: CliIo) {
    this.#task = task;
    this.#io = io;
    this.wake();
  }

  get hasPassed(): Promise<void> {
    return this.#passed.promise;
  }

  get lagMs(): number {
    const nowMs = this.#io.clock.monotonicMs();
    return nowMs - (this.#workingMs ?? this.#dueMs ?? nowMs);
  }

  wake(): void {
    this.#dueMs ??= this.#io.clock.monotonicMs();
    this.#onWake?.();
  }

  /** Runs until `io.interrupted`. @throws Superseded */
  async run(): Promise<void> {
    const { part, watched } = this.#task;
    const watches = watched.map((client) => watchPart(client, part, this.#io.interrupted, () => this.wake()));
    await Promise.all([...watches, this.#repeat()]);
  }

  async #repeat(): Promise<void> {
    const { clock, err, interrupted } = this.#io;
    const { maxIdleMs = MAX_IDLE_MS, part } = this.#task;
    let isFirst = true;
    let lastFailure = '';
    while (!interrupted.aborted) {
      const startMs = clock.monotonicMs();
      this.#workingMs ??= this.#dueMs ?? startMs;
      this.#dueMs = undefined;
      let idleMs = RETRY_MS;
      try {
        const { isPending, problems } = await this.#task.pass(isFirst);
        for (const problem of new Set(problems).difference(new Set(this.problems)))
          err(printableLine(problem));
        this.problems = problems;
        this.failure = undefined;
        this.#workingMs = undefined;
        this.#passed.resolve();
        [isFirst, lastFailure, idleMs] = [false, '', isPending ? RETRY_MS : maxIdleMs];
      } catch (error) {
        if (error instanceof Superseded) throw error;
        if (interrupted.aborted) return;
        if (messageOf(error) !== lastFailure) err(`Trying again: ${messageOf(error)}\n`);
        if (lastFailure !== '') this.failure = messageOf(error);
        lastFailure = messageOf(error);
      }
      // Rest as long as the pass took, to limit the read load on a large cluster. A failed pass mostly waited.
      const maxRestMs = part === 'acl' || lastFailure !== '' ? SHORT_REST_MS : MAX_REST_MS;
      await pause(clock, Math.min(maxRestMs, MIN_REST_MS + clock.monotonicMs() - startMs), interrupted);
      if (this.#dueMs === undefined) await this.#idle(idleMs);
    }
  }

  async #idle(maxMs: number): Promise<void> {
    const { clock, interrupted } = this.#io;
    if (interrupted.aborted) return;
    await until(clock, maxMs, (happened) => {
      this.#onWake = happened;
      interrupted.addEventListener('abort', happened);
      return () => {
        this.#onWake = undefined;
        interrupted.removeEventListener('abort', happened);
      };
    });
  }
}
