/**
 * Orders the work of one event loop: by arrival, and during an overload by start-time fair queueing (Goyal, Vin and
 * Cheng, SIGCOMM 1996). A task waits only while the loop has other work, never for another request's response.
 */

import { watchAcceptedConnections } from '../async/accepted-connections.ts';
import type { Cancellation } from '../async/cancellation.ts';
import { DeadlineQueue } from '../collections/deadline-queue.ts';
import type { Clock } from '../env.ts';

/** A backlog that lasts longer is an overload. A load that needs under 70 % of every second cannot cause one. */
export const OVERLOAD_MS = 700;
/** The time for tasks per event-loop turn. It is long, so that sliced background work barely slows a burst. */
const SLICE_MS = 25;
/** Each Raft message, accepted connection and batch of datagrams waits for a turn. */
const OVERLOAD_SLICE_MS = 4;
/** While connections may be waiting too, a backlog gets about as much time per turn as accepting one takes. */
const ACCEPTING_SLICE_MS = 0.2;
/** Matches a gateway's batch. A task for each of its key reads would add a fifth to a server's CPU time. */
const MAX_REQUESTS_PER_TASK = 16;
/** `queueMicrotask` would create an async resource for each call. */
const RESOLVED = Promise.resolve();
/** A longer wait is reported, if an overload caused it. */
export const NOTABLE_WAIT_MS = 100;

/** One caller's queue. Only the scheduler changes its fields. */
export class Flow {
  readonly address: string;
  /** Virtual time: the processing time that the caller has used during overloads. */
  usedMs = 0;
  oldest: Task | undefined;
  newest: Task | undefined;
  isListed = false;

  constructor(address: string) {
    this.address = address;
  }

  /** Called after a notable wait. */
  onDelayed(): void {}
}

/** The work from the resolution of `ready` until the microtask queue is empty. */
export interface Task {
  /** False if the task was cancelled. */
  readonly ready: Promise<boolean>;
  readonly flow: Flow;
  readonly order: number;
  readonly sinceMs: number;
  /** Set while it waits. */
  resolve: ((mayRun: boolean) => void) | undefined;
  older: Task | undefined;
  newer: Task | undefined;
}

/**
 * Invariants: a flow with tasks has one entry in `#flows`, whose key is at most its `usedMs` and oldest `order`. Outside
 * an overload, all listed flows have the same `usedMs`. While there is a backlog, the end of the turn is scheduled.
 */
export class Scheduler {
  /** If false, all work starts at once, as it must where the program does not own a Node.js event loop. */
  isSlicing = true;
  /** If false, tasks always run in their order of arrival. */
  isSharing = true;
  /** The owner of the running task. */
  current: Flow | undefined;
  waiting = 0;
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  readonly #flows = new DeadlineQueue<Flow>();
  readonly #hasAccepted = watchAcceptedConnections();
  #isAccepting = false;
  #order = 0;
  /** A flow that was idle starts here, so idleness earns no credit. */
  #virtualMs = 0;
  #maxUsedMs = 0;
  #taskStartMs = 0;
  #taskRequests = 0;
  #sliceStartMs: number | undefined;
  #backlogStartMs: number | undefined;
  #awaitsMicrotasks = false;

  constructor(clock: Pick<Clock, 'monotonicMs'>) {
    this.#clock = clock;
  }

  /** @returns undefined if the work may run now */
  enqueue(flow: Flow, nowMs = this.#clock.monotonicMs()): Task | undefined {
    if (!this.isSlicing) return undefined;
    if (this.current === undefined && this.#backlogStartMs === undefined && this.#hasTime(nowMs)) {
      this.#start(flow, nowMs);
      return undefined;
    }
    const { promise: ready, resolve } = Promise.withResolvers<boolean>();
    const older = flow.newest;
    const task: Task = {
      ready,
      resolve,
      flow,
      order: this.#order++,
      sinceMs: nowMs,
      older,
      newer: undefined,
    };
    if (older === undefined) flow.oldest = task;
    else older.newer = task;
    flow.newest = task;
    this.waiting++;
    this.#backlogStartMs ??= nowMs;
    if (!flow.isListed) this.#list(flow);
    return task;
  }

  /** Like `enqueue`, but while nothing waits, a small request becomes part of its caller's running task. */
  enqueueSmall(flow: Flow, nowMs: number): Task | undefined {
    const mayJoin = flow === this.current && this.#backlogStartMs === undefined && this.#hasTime(nowMs);
    return mayJoin && this.#taskRequests++ < MAX_REQUESTS_PER_TASK ? undefined : this.enqueue(flow, nowMs);
  }

  /** Does nothing if the task has started. */
  cancel(task: Task): void {
    if (task.resolve !== undefined) this.#dequeue(task, false, this.#clock.monotonicMs());
  }

  /**
   * Queues a caller again after `pending`. One event can otherwise resume thousands of requests in one turn.
   *
   * @param gone a cancelled request is not queued, so that it frees its memory at once
   */
  resumeAfter<T>(pending: Promise<T>, flow = this.current, gone?: Cancellation): Promise<T> {
    if (flow === undefined) return pending;
    return pending.then((value) =>
      gone?.isCancelled ? value : (this.enqueue(flow)?.ready.then(() => value) ?? value),
    );
  }

  /** Charges the present callback to a caller, without queueing it. */
  charge(flow: Flow): void {
    if (this.current === undefined) this.#start(flow, this.#clock.monotonicMs());
  }

  /** Ends a task that started at once and left no microtasks, so that the next one can start at once too. */
  release(): void {
    this.current = undefined;
  }

  hasLastingBacklog(nowMs = this.#clock.monotonicMs()): boolean {
    return nowMs - (this.#backlogStartMs ?? nowMs) > OVERLOAD_MS;
  }

  #isOverloaded(nowMs: number): boolean {
    return this.isSharing && this.hasLastingBacklog(nowMs);
  }

  #hasTime(nowMs: number): boolean {
    const usedMs = nowMs - (this.#sliceStartMs ?? nowMs);
    if (this.#isAccepting) return usedMs < ACCEPTING_SLICE_MS;
    return usedMs < (this.#isOverloaded(nowMs) ? OVERLOAD_SLICE_MS : SLICE_MS);
  }

  #list(flow: Flow): void {
    flow.isListed = flow.oldest !== undefined;
    flow.usedMs = this.isSharing ? Math.max(flow.usedMs, this.#virtualMs) : this.#virtualMs;
    if (flow.oldest !== undefined) this.#flows.set(flow.usedMs, flow, flow.oldest.order);
  }

  #start(flow: Flow, nowMs: number): void {
    this.current = flow;
    this.#taskStartMs = nowMs;
    this.#taskRequests = 1;
    if (this.#sliceStartMs === undefined) setImmediate(this.#endTurn);
    this.#sliceStartMs ??= nowMs;
    if (!this.#awaitsMicrotasks) void RESOLVED.then(this.#afterMicrotasks);
    this.#awaitsMicrotasks = true;
  }

  /** A tick that a microtask schedules runs once the microtask queue is empty. */
  readonly #afterMicrotasks = (): void => process.nextTick(this.#endTask);

  readonly #endTask = (): void => {
    const flow = this.current;
    this.current = undefined;
    this.#awaitsMicrotasks = false;
    if (this.#backlogStartMs === undefined) return;
    const nowMs = this.#clock.monotonicMs();
    if (flow !== undefined && this.#isOverloaded(nowMs)) {
      flow.usedMs += nowMs - this.#taskStartMs;
      this.#maxUsedMs = Math.max(this.#maxUsedMs, flow.usedMs);
    }
    if (this.waiting === 0 || this.#hasTime(nowMs)) this.#startNext(nowMs);
  };

  readonly #endTurn = (): void => {
    this.#sliceStartMs = undefined;
    this.#isAccepting = this.#hasAccepted() && this.waiting > 0;
    if (this.#backlogStartMs !== undefined) this.#startNext(this.#clock.monotonicMs());
  };

  #startNext(nowMs: number): void {
    const task = this.#first();
    if (task === undefined) {
      this.#backlogStartMs = undefined;
      this.#virtualMs = this.#maxUsedMs;
      return;
    }
    this.#dequeue(task, true, nowMs);
    this.#start(task.flow, nowMs);
  }

  #first(): Task | undefined {
    for (let entry = this.#flows.first; entry !== undefined; entry = this.#flows.first) {
      const { oldest, usedMs } = entry.item;
      if (oldest?.order === entry.order && usedMs === entry.dueMs) {
        this.#virtualMs = usedMs;
        return oldest;
      }
      this.#flows.removeFirst();
      this.#list(entry.item);
    }
    return undefined;
  }

  #dequeue(task: Task, mayRun: boolean, nowMs: number): void {
    const { flow, older, newer } = task;
    if (older === undefined) flow.oldest = newer;
    else older.newer = newer;
    if (newer === undefined) flow.newest = older;
    else newer.older = older;
    this.waiting--;
    if (nowMs - task.sinceMs > NOTABLE_WAIT_MS && this.#isOverloaded(nowMs)) flow.onDelayed();
    task.resolve?.(mayRun);
    task.older = task.newer = task.resolve = undefined;
  }
}
