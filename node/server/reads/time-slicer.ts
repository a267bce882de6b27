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
  #isScheduled = false;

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

  /** Queues a job. Rejects with its error, the signal's reason, or `rate-limited` if the queue is full. */
  run<T>(steps: Steps<T>, signal?: AbortSignal): Promise<T> {
    if (signal?.aborted) return Promise.reject(signal.reason);
    if (this.#jobs.length >= MAX_JOBS)
      return Promise.reject(new ConsulError('rate-limited', 429, 'too many long requests'));
    return this.#begin(steps, (job) => this.#jobs.push(job), signal);
  }

  /** Like `run`, for a response in progress: it is never rejected and goes to the front of the queue. */
  resume<T>(steps: Steps<T>): Promise<T> {
    return this.#begin(steps, (job) => this.#jobs.unshift(job));
  }

  #begin<T>(steps: Steps<T>, enqueue: (job: Job) => void, signal?: AbortSignal): Promise<T> {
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
      const job = { run };
      signal?.addEventListener('abort', () => {
        this.#remove(job);
        reject(signal.reason);
      });
      enqueue(job);
      this.#schedule();
    });
  }

  #remove(job: Job): void {
    const at = this.#jobs.indexOf(job);
    if (at !== -1) this.#jobs.splice(at, 1);
  }

  #schedule(): void {
    if (this.#isScheduled || this.#jobs.length === 0) return;
    this.#isScheduled = true;
    this.#afterEvents(this.#next);
  }

  readonly #next = () => {
    this.#isScheduled = false;
    if (this.#jobs.length === 0) return;
    this.#turn = (this.#turn + 1) % Math.min(this.#jobs.length, MAX_TURNS);
    if (this.#jobs[this.#turn]?.run() === true) this.#jobs.splice(this.#turn, 1);
    this.#schedule();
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
