/**
 * The run queue of one event loop. It orders work by arrival, and during an overload by start-time fair queueing (Goyal, Vin and
 * Cheng, SIGCOMM 1996). A task waits only while the loop has other work, never for another request's response.
 */

import type { Cancellation } from '../async/cancellation.ts';
import { DeadlineQueue } from '../collections/deadline-queue.ts';
import type { Clock } from '../env.ts';
import { NOTABLE_WAIT_MS, OVERLOAD_MS, SLICE_MS, STORM_MS } from './limits.ts';

/** Work that waits for time on the event loop, and work that waits for a condition. */
export const QUEUE_CLASSES = ['handshake', 'request', 'response', 'memory', 'upload', 'socket'] as const;
export type QueueClass = (typeof QUEUE_CLASSES)[number];

/** With more waiting, accepting has no priority, which leaves further connections to the kernel's queue. */
const MAX_HANDSHAKES = 8192;
/**
 * While turns accept connections, tasks get their time in one of this many. Tasks cause responses and writes that take several
 * times as long outside the queue, so with time in every turn, all turns would stay too long to accept even a few clients a second.
 */
const TURNS_PER_CREDIT = 4;
/** Most conditions have no event. */
const POLL_MS = 5;
/** Matches a gateway's batch. A task for each of its key reads would add a fifth to a server's CPU time. */
const MAX_REQUESTS_PER_TASK = 16;
/** `queueMicrotask` would create an async resource for each call. */
const RESOLVED = Promise.resolve();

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
  readonly kind: QueueClass;
  readonly order: number;
  readonly sinceMs: number;
  /** Set while it waits. */
  resolve: ((mayRun: boolean) => void) | undefined;
  older: Task | undefined;
  newer: Task | undefined;
}

export interface Wait {
  /** Takes what the work needs, if that is available. */
  readonly tryStart: (waitedMs: number) => boolean;
  readonly isCancelled: () => boolean;
  readonly timeoutMs?: number;
  /** Is told of a notable wait. */
  readonly flow?: Flow | undefined;
}

interface PendingWait extends Wait {
  readonly kind: QueueClass;
  readonly sinceMs: number;
  readonly resolve: (hasStarted: boolean) => void;
  isReported: boolean;
}

const perClass = () =>
  Object.fromEntries(QUEUE_CLASSES.map((kind) => [kind, 0])) as Record<QueueClass, number>;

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
  /** Calls back at the end of the turn by which a connection that is now in the kernel's queue will have been accepted. */
  awaitConnection: (callback: () => void) => unknown = (callback) => setImmediate(callback);
  /** The number of connections accepted so far. */
  accepted = 0;
  /** The tasks that wait for time. */
  waiting = 0;
  /** What waits now, and how long everything has waited that no longer does. */
  readonly queued = perClass();
  readonly waitedMs = perClass();
  readonly #clock: Clock;
  readonly #waits = new Set<PendingWait>();
  readonly #flows = new DeadlineQueue<Flow>();
  #acceptedAtTurnEnd = 0;
  /** The consecutive turns that have accepted a connection during a backlog. */
  #acceptingTurns = 0;
  /** The time that they have spent outside tasks since the last credit. */
  #otherMs = 0;
  /** Set while every turn accepts a connection: how far tasks have exceeded their time since. */
  #debtMs: number | undefined;
  /** When the latest turn or task of a backlog ended. */
  #yieldedMs = 0;
  #order = 0;
  /** A flow that was idle starts here, so idleness earns no credit. */
  #virtualMs = 0;
  #maxUsedMs = 0;
  #taskStartMs = 0;
  #taskRequests = 0;
  /** Set while the end of the turn is scheduled. */
  #sliceStartMs: number | undefined;
  #backlogStartMs: number | undefined;
  #awaitsMicrotasks = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** @returns undefined if the work may run now */
  enqueue(flow: Flow, kind: QueueClass = 'request', nowMs = this.#clock.monotonicMs()): Task | undefined {
    if (!this.isSlicing) return undefined;
    if (this.current === undefined && this.#backlogStartMs === undefined && this.#hasTime(nowMs)) {
      if (kind !== 'handshake') return void this.#start(flow, nowMs);
      // Only the end of the turn shows whether it is the first of a storm.
      this.#beginSlice(nowMs);
    }
    const { promise: ready, resolve } = Promise.withResolvers<boolean>();
    const older = flow.newest;
    const task: Task = {
      ready,
      resolve,
      flow,
      kind,
      order: this.#order++,
      sinceMs: nowMs,
      older,
      newer: undefined,
    };
    if (older === undefined) flow.oldest = task;
    else older.newer = task;
    flow.newest = task;
    this.waiting++;
    this.queued[kind]++;
    this.#backlogStartMs ??= nowMs;
    if (!flow.isListed) this.#list(flow);
    return task;
  }

  /** Like `enqueue`, but while nothing waits, a small request becomes part of its caller's running task. */
  enqueueSmall(flow: Flow, nowMs: number): Task | undefined {
    const mayJoin = flow === this.current && this.#backlogStartMs === undefined && this.#hasTime(nowMs);
    return mayJoin && this.#taskRequests++ < MAX_REQUESTS_PER_TASK
      ? undefined
      : this.enqueue(flow, 'request', nowMs);
  }

  /** Waits for a condition. Earlier waits try first, but none blocks another. @returns false after a cancellation or the timeout */
  until(kind: QueueClass, wait: Wait): Promise<boolean> {
    if (this.#waits.size === 0) this.#clock.setTimer(POLL_MS, this.#poll);
    this.queued[kind]++;
    const sinceMs = this.#clock.monotonicMs();
    return new Promise((resolve) => this.#waits.add({ ...wait, kind, sinceMs, resolve, isReported: false }));
  }

  /** Node.js accepts one connection per listener and turn, so turns must be short while more wait in the kernel's queue. */
  noteAccepted(): void {
    this.accepted++;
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
      gone?.isCancelled ? value : (this.enqueue(flow, 'response')?.ready.then(() => value) ?? value),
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
    if (this.#debtMs !== undefined) return this.#debtMs < 0;
    const usedMs = nowMs - (this.#sliceStartMs ?? nowMs);
    return usedMs < (this.#isOverloaded(nowMs) ? SLICE_MS.overload : SLICE_MS.usual);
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
    this.#beginSlice(nowMs);
    if (!this.#awaitsMicrotasks) void RESOLVED.then(this.#afterMicrotasks);
    this.#awaitsMicrotasks = true;
  }

  #beginSlice(nowMs: number): void {
    if (this.#sliceStartMs === undefined) setImmediate(this.#endTurn);
    this.#sliceStartMs ??= nowMs;
  }

  /** A tick that a microtask schedules runs once the microtask queue is empty. */
  readonly #afterMicrotasks = (): void => process.nextTick(this.#endTask);

  readonly #endTask = (): void => {
    const flow = this.current;
    this.current = undefined;
    this.#awaitsMicrotasks = false;
    if (this.#backlogStartMs === undefined) return;
    const nowMs = this.#clock.monotonicMs();
    this.#yieldedMs = nowMs;
    if (this.#debtMs !== undefined) this.#debtMs += Math.min(nowMs - this.#taskStartMs, SLICE_MS.overload);
    if (flow !== undefined && this.#isOverloaded(nowMs)) {
      flow.usedMs += nowMs - this.#taskStartMs;
      this.#maxUsedMs = Math.max(this.#maxUsedMs, flow.usedMs);
    }
    // A debt outlasts an empty queue, because the rest of a storm is still in the kernel's.
    if (this.#hasTime(nowMs) || (this.waiting === 0 && this.#debtMs === undefined)) this.#startNext(nowMs);
  };

  readonly #endTurn = (): void => {
    this.#sliceStartMs = undefined;
    const nowMs = this.#clock.monotonicMs();
    const isAccepting =
      this.accepted > this.#acceptedAtTurnEnd &&
      this.#backlogStartMs !== undefined &&
      this.queued.handshake < MAX_HANDSHAKES;
    this.#acceptingTurns = isAccepting ? this.#acceptingTurns + 1 : 0;
    if (!isAccepting) this.#otherMs = 0;
    const creditMs = isAccepting ? this.#creditMs(nowMs) : 0;
    this.#yieldedMs = nowMs;
    this.#acceptedAtTurnEnd = this.accepted;
    this.#debtMs = isAccepting ? Math.max(0, this.#debtMs ?? 0) - creditMs : undefined;
    if ((this.#debtMs ?? 0) > 0) {
      this.#sliceStartMs = nowMs;
      this.awaitConnection(this.#endTurn);
    } else if (this.#backlogStartMs !== undefined) this.#startNext(nowMs);
  };

  /** The time for tasks after a turn that has accepted a connection. */
  #creditMs(nowMs: number): number {
    const otherMs = nowMs - this.#yieldedMs;
    const isEarly = nowMs - (this.#backlogStartMs ?? nowMs) < STORM_MS;
    // A storm's handshakes lose nothing by waiting for the rest of it, which takes longer on a busy machine or from a primary process.
    if (this.waiting === this.queued.handshake && isEarly && otherMs < SLICE_MS.usual)
      return SLICE_MS.accepting;
    this.#otherMs += otherMs;
    if (this.#acceptingTurns % TURNS_PER_CREDIT !== 0) return SLICE_MS.accepting;
    // If something else makes turns long, a few ordinary clients connect in every one. Tasks keep a quarter of the time.
    const creditMs = Math.min(SLICE_MS.usual, Math.max(SLICE_MS.accepting, this.#otherMs / 3));
    this.#otherMs = 0;
    return creditMs;
  }

  readonly #poll = (): void => {
    const nowMs = this.#clock.monotonicMs();
    for (const wait of this.#waits) {
      const waitedMs = nowMs - wait.sinceMs;
      if (waitedMs > NOTABLE_WAIT_MS && !wait.isReported) {
        wait.isReported = true;
        wait.flow?.onDelayed();
      }
      const isCancelled = wait.isCancelled();
      const hasStarted = !isCancelled && wait.tryStart(waitedMs);
      if (!hasStarted && !isCancelled && waitedMs < (wait.timeoutMs ?? Number.POSITIVE_INFINITY)) continue;
      this.#waits.delete(wait);
      this.#count(wait.kind, waitedMs);
      wait.resolve(hasStarted);
    }
    // Each pass visits all waits.
    if (this.#waits.size > 0) this.#clock.setTimer(POLL_MS + this.#waits.size / 200, this.#poll);
  };

  #count(kind: QueueClass, waitedMs: number): void {
    this.queued[kind]--;
    this.waitedMs[kind] += waitedMs;
  }

  #startNext(nowMs: number): void {
    const task = this.#first();
    if (task === undefined) {
      this.#backlogStartMs = this.#debtMs = undefined;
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
    this.#count(task.kind, nowMs - task.sinceMs);
    if (nowMs - task.sinceMs > NOTABLE_WAIT_MS && this.#isOverloaded(nowMs)) flow.onDelayed();
    task.resolve?.(mayRun);
    task.older = task.newer = task.resolve = undefined;
  }
}
