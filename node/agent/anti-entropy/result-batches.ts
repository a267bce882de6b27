/** Commits the check results of an agent's floating services together. */

import { type Clock, until } from '../../../shared/env.ts';
import type { FloatingResult } from '../../../shared/model/floating.ts';
import { OptionalCall } from '../../rpc/optional-call.ts';
import { outcomeOf } from './messages.ts';

/** A batch gathers results while the previous one is in flight, but no longer than this. */
const MAX_GATHER_MS = 10;

interface Batch {
  readonly results: FloatingResult[];
  readonly applied: Promise<readonly boolean[] | undefined>;
}

/** Invariant: `#open` has not been sent. The caller's limit on concurrent updates bounds its size. */
export class ResultBatches {
  readonly #clock: Clock;
  readonly #send: (results: FloatingResult[]) => Promise<readonly boolean[]>;
  readonly #call: OptionalCall;
  #open: Batch | undefined;
  #previous: Promise<unknown> = Promise.resolve();

  constructor(clock: Clock, send: (results: FloatingResult[]) => Promise<readonly boolean[]>) {
    this.#clock = clock;
    this.#send = send;
    // The servers refuse an agent token without `node:write` and a batch that is too large.
    this.#call = new OptionalCall(clock, (error) => outcomeOf(error) !== 'failed');
  }

  /**
   * @returns whether the result was applied. If not, a registration of the check succeeds or returns the error.
   * @throws ConsulError if no server responded
   */
  async add(result: FloatingResult): Promise<boolean> {
    this.#open ??= this.#newBatch();
    const { results, applied } = this.#open;
    const position = results.push(result) - 1;
    return (await applied)?.[position] === true;
  }

  #newBatch(): Batch {
    const results: FloatingResult[] = [];
    const gathered = until(this.#clock, MAX_GATHER_MS, (done) => {
      this.#previous.then(done, done);
      return () => undefined;
    });
    const applied = gathered.then(() => {
      this.#open = undefined;
      return this.#call.attempt(() => this.#send(results));
    });
    this.#previous = applied;
    return { results, applied };
  }
}
