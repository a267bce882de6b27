/**
 * Runs long jobs in time slices, so that heartbeats, fsync completions and short requests are handled in
 * between.
 */

import type { Signal } from '../../../shared/async/signal.ts';
import type { Clock } from '../../../shared/env.ts';
import { ConsulError } from '../../../shared/errors.ts';
import { NOTABLE_WAIT_MS, OVERLOAD_MS } from '../../../shared/load/limits.ts';
import type { Flow, Scheduler } from '../../../shared/load/scheduler.ts';
import type { Steps } from '../../lib/steps.ts';

/** Approximate time for which a slice blocks the event loop. */
const SLICE_MS = 2;
/** Maximum jobs that run round-robin. The others wait, which limits the memory held by partial results. */
const MAX_RUNNING = 4;
/** Queue capacity. A caller is refused once its jobs equal the free slots, so it can fill at most half. */
const MAX_JOBS = 2048;

interface Job {
  /** Undefined for the server's own work. */
  readonly caller: Flow | undefined;
  readonly sinceMs: number;
  /** Runs one slice and returns whether the job has finished. */
  run(): boolean;
}

export class TimeSlicer {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  readonly #scheduler: Scheduler | undefined;
  readonly #jobs: Job[] = [];
  /** Set while there are more jobs than may run. */
  #backlogStartMs: number | undefined;
  #turn = 0;
  #isScheduled = false;

  /** @param scheduler identifies each job's caller, and charges it for the slices */
  constructor(clock: Pick<Clock, 'monotonicMs'>, scheduler?: Scheduler) {
    this.#clock = clock;
    this.#scheduler = scheduler;
  }

  /** The caller whose work is running. */
  get caller(): Flow | undefined {
    return this.#scheduler?.current;
  }

  /** Runs the steps for one slice. Returns their result, or undefined if they did not finish. */
  tryOnce<T>(steps: Steps<T>): { readonly made: T } | undefined {
    return this.#slice(steps);
  }

  /** Queues a job. Rejects with its error, the signal's reason, or `rate-limited` if the queue is full. */
  run<T>(steps: Steps<T>, signal?: Signal): Promise<T> {
    if (signal?.aborted) return Promise.reject(signal.reason);
    const { caller } = this;
    if (this.#jobs.filter((job) => job.caller === caller).length >= MAX_JOBS - this.#jobs.length)
      return Promise.reject(new ConsulError('rate-limited', 429, 'too many long requests'));
    return this.#begin(steps, caller, (job) => this.#jobs.push(job), signal);
  }

  /** Like `run`, for a response in progress: it is never rejected and goes to the front of the queue. */
  resume<T>(steps: Steps<T>, caller?: Flow): Promise<T> {
    return this.#begin(steps, caller, (job) => this.#jobs.unshift(job));
  }

  #begin<T>(
    steps: Steps<T>,
    caller: Flow | undefined,
    enqueue: (job: Job) => void,
    signal?: Signal,
  ): Promise<T> {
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
      const job = { run, caller, sinceMs: this.#clock.monotonicMs() };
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
    if (at === -1) return;
    this.#jobs.splice(at, 1);
    if (this.#isOverloaded() && this.#clock.monotonicMs() - job.sinceMs > NOTABLE_WAIT_MS)
      job.caller?.onDelayed();
  }

  #isOverloaded(): boolean {
    return (
      this.#backlogStartMs !== undefined && this.#clock.monotonicMs() - this.#backlogStartMs > OVERLOAD_MS
    );
  }

  /** The first jobs, and during an overload the first of each caller before any other. */
  #runningJobs(): Job[] {
    const first = this.#jobs.slice(0, MAX_RUNNING);
    if (!this.#isOverloaded()) return first;
    const byCaller = new Map<Flow | undefined, Job>();
    for (const job of this.#jobs) if (!byCaller.has(job.caller)) byCaller.set(job.caller, job);
    return [...new Set([...byCaller.values(), ...first])].slice(0, MAX_RUNNING);
  }

  #schedule(): void {
    if (this.#isScheduled || this.#jobs.length === 0) return;
    this.#isScheduled = true;
    setImmediate(this.#next);
  }

  readonly #next = () => {
    this.#isScheduled = false;
    if (this.#jobs.length <= MAX_RUNNING || !this.#scheduler?.isSharing) this.#backlogStartMs = undefined;
    else this.#backlogStartMs ??= this.#clock.monotonicMs();
    const running = this.#runningJobs();
    this.#turn = (this.#turn + 1) % Math.max(1, running.length);
    const job = running[this.#turn];
    if (job?.caller !== undefined) this.#scheduler?.charge(job.caller);
    if (job?.run()) this.#remove(job);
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
