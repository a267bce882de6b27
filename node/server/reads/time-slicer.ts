/**
 * Runs long jobs in time slices, so that heartbeats, fsync completions and short requests are handled in
 * between.
 */

import type { Clock } from '../../../shared/env.ts';
import { ConsulError } from '../../../shared/errors.ts';
import type { Steps } from '../../lib/steps.ts';

/** Approximate time for which a slice blocks the event loop. */
const SLICE_MS = 2;
/** Maximum jobs that run round-robin. The others wait, which limits the memory held by partial results. */
const MAX_TURNS = 4;
const MAX_JOBS = 1024;

interface Job {
  /** Runs one slice and returns whether the job has finished. */
  run(): boolean;
}

export class TimeSlicer {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  readonly #afterEvents: (run: () => void) => void;
  readonly #jobs: Job[] = [];
  #turn = 0;

  /** @param afterEvents schedules a callback after pending I/O events */
  constructor(
    clock: Pick<Clock, 'monotonicMs'>,
    afterEvents: (run: () => void) => void = (run) => void setImmediate(run),
  ) {
    this.#clock = clock;
    this.#afterEvents = afterEvents;
  }

  /** Runs the steps for one slice. Returns their result, or undefined if they did not finish. */
  tryOnce<T>(steps: Steps<T>): { readonly made: T } | undefined {
    return this.#slice(steps);
  }

  /** Queues a job. Rejects with its error, or with `rate-limited` if the queue is full. */
  run<T>(steps: Steps<T>): Promise<T> {
    if (this.#jobs.length >= MAX_JOBS)
      return Promise.reject(new ConsulError('rate-limited', 429, 'too many long requests'));
    return this.#begin(steps, (job) => this.#jobs.push(job));
  }

  /** Like `run`, for a response in progress: it is never rejected and goes to the front of the queue. */
  resume<T>(steps: Steps<T>): Promise<T> {
    return this.#begin(steps, (job) => this.#jobs.unshift(job));
  }

  #begin<T>(steps: Steps<T>, enqueue: (job: Job) => void): Promise<T> {
    return new Promise((resolve, reject) => {
      const run = () => {
        try {
          const done = this.#slice(steps);
          if (done !== undefined) resolve(done.made);
          return done !== undefined;
        } catch (error) {
          reject(error);
          return true;
        }
      };
      enqueue({ run });
      if (this.#jobs.length === 1) this.#afterEvents(this.#next);
    });
  }

  readonly #next = () => {
    this.#turn = (this.#turn + 1) % Math.min(this.#jobs.length, MAX_TURNS);
    if (this.#jobs[this.#turn]?.run() === true) this.#jobs.splice(this.#turn, 1);
    if (this.#jobs.length > 0) this.#afterEvents(this.#next);
  };

  #slice<T>(steps: Steps<T>): { readonly made: T } | undefined {
    const endMs = this.#clock.monotonicMs() + SLICE_MS;
    do {
      const step = steps.next();
      if (step.done === true) return { made: step.value };
    } while (this.#clock.monotonicMs() < endMs);
    return undefined;
  }
}
