/**
 * Reads that are the same share upstream requests, one at a time for each question. Whoever came before a request began
 * takes its answer; who came later the next one, because an answer that is on its way might not show what he knows.
 *
 * Blocking queries are questions like others whose answers may come late. The wait upstream is as long as the most
 * impatient caller allows, and each caller is answered within his own.
 */

import type { Clock } from '../../shared/env.ts';
import { ConsulError } from '../../shared/errors.ts';
import { SlotMap } from '../../shared/slots.ts';
import { headerOf, isBuffered, type UpstreamResponse } from '../http/message.ts';
import { withoutQuery } from '../http/target.ts';
import { Cancellation } from '../upstream/cancellation.ts';
import {
  type Dispatch,
  type Layer,
  longestWaitMs,
  notWaiting,
  type PoolRequest,
  waitingFor,
} from '../upstream/request.ts';
import { coalescingKey } from './cache-key.ts';

export interface CoalescerOptions {
  /** Otherwise each caller asks for himself. */
  readonly isOn: boolean;
  /** Longest wait of one upstream request; 0: as long as callers want. Milliseconds. */
  readonly legMs: number;
  readonly clock: Clock;
  /** So many callers were served by the request of another. */
  readonly onShared: (by: 'read' | 'watch', callers: number) => void;
}

export interface Coalescer {
  readonly layer: Layer;
  /** From now on blocking queries are answered at once with what is known, as if their wait were over. */
  endWaits(): void;
}

/** There may be tens of thousands, so this is all that is kept of each. */
interface Caller {
  /** When his wait is over, and the latest time at which an agent might have answered it. Monotonic milliseconds. */
  readonly dueMs: number;
  readonly latestMs: number;
  readonly cancel: Cancellation;
  readonly resolve: (answer: UpstreamResponse) => void;
  readonly reject: (error: unknown) => void;
}

/** Invariant: it exists while an upstream request is under way for it. `early` came before that began, `late` after. */
interface Question {
  readonly request: PoolRequest;
  early: Set<Caller>;
  late: Set<Caller>;
  /** When the wait under way is over at the latest. */
  endsMs: number;
  /** Ends the request under way. Its answer, should one still come, is not looked at. */
  giveUp: () => void;
}

/** Nobody is ever added to it: most questions have one caller, and need no sets. */
const NOBODY = new Set<Caller>();
const NOTHING = (): void => undefined;

/** Thrown at a caller that left; nobody reads it. */
const callerLeft = (): ConsulError => new ConsulError('shutting-down', 503, 'The client went away.');

export function createCoalescer(options: CoalescerOptions): Coalescer {
  const { clock, isOn, legMs, onShared } = options;
  const questions = new SlotMap<string | symbol, Question>();
  let isEnding = false;

  const askOnce = (
    ask: Dispatch,
    question: Question,
    waitMs: number,
  ): Promise<UpstreamResponse | 'given up'> =>
    new Promise((resolve, reject) => {
      const cancel = new Cancellation();
      question.giveUp = () => {
        resolve('given up');
        cancel.cancel();
      };
      question.endsMs = clock.monotonicMs() + longestWaitMs(waitMs);
      const { request: asked } = question;
      const request = isEnding && asked.kind.blocking ? notWaiting(asked) : waitingFor(asked, waitMs);
      ask({ ...request, cancel }).then((answer) => {
        if (cancel.isCancelled) discard(answer);
        resolve(answer);
      }, reject);
    });

  const run = async (ask: Dispatch, key: string | symbol, question: Question): Promise<void> => {
    const isWatch = question.request.kind.blocking !== undefined;
    for (admitLate(question); question.early.size > 0; admitLate(question)) {
      const startMs = clock.monotonicMs();
      const waitMs = isWatch ? upstreamWaitMs(question, startMs, legMs) : 0;
      try {
        const answer = await askOnce(ask, question, waitMs);
        if (answer !== 'given up') {
          const nowMs = clock.monotonicMs();
          // An agent that answers long before the wait is over doesn't block on this: asking again would go in circles.
          const isForAll = isEnding || isNews(question.request, answer) || nowMs - startMs < waitMs / 2;
          const served = takeServed(question, isForAll ? Number.POSITIVE_INFINITY : nowMs);
          if (served.length > 1) onShared(isWatch ? 'watch' : 'read', served.length - 1);
          giveOut(answer, served, question.request, ask, clock);
        }
      } catch (error) {
        inSlices(takeServed(question, Number.POSITIVE_INFINITY), ({ reject }) => reject(error), clock);
      }
    }
    questions.delete(key);
  };

  /** Who is the first to read something asks for himself. */
  const lead = async (ask: Dispatch, key: string | symbol, question: Question): Promise<UpstreamResponse> => {
    try {
      return await ask(question.request);
    } finally {
      if (question.late === NOBODY) questions.delete(key);
      else void run(ask, key, question);
    }
  };

  const layer: Layer = (ask) => (request) => {
    const { blocking, isShareable } = request.kind;
    const isShared = isOn && isShareable;
    if (!isShared && blocking === undefined) return ask(request);
    const target = blocking === undefined ? request.target : withoutQuery(request.target, 'wait');
    const key = isShared ? coalescingKey(target, request.headers) : Symbol();
    const known = questions.get(key);
    if (known !== undefined) return join(known, request, clock);
    const question: Question = { request, early: NOBODY, late: NOBODY, endsMs: 0, giveUp: NOTHING };
    questions.set(key, question);
    if (blocking === undefined) return lead(ask, key, question);
    const answer = join(question, request, clock);
    void run(ask, key, question);
    return answer;
  };
  return {
    layer,
    endWaits: () => {
      isEnding = true;
      for (const { request, giveUp } of questions.all()) if (request.kind.blocking) giveUp();
    },
  };
}

/** A function of its own, so that what stays in memory of each caller is this and nothing of how he asked. */
function join(question: Question, request: PoolRequest, clock: Clock): Promise<UpstreamResponse> {
  const waitMs = request.kind.blocking?.waitMs ?? 0;
  const nowMs = waitMs === 0 ? 0 : clock.monotonicMs();
  const { cancel } = request;
  return new Promise((resolve, reject) => {
    const latestMs = nowMs + longestWaitMs(waitMs);
    const caller: Caller = { dueMs: nowMs + waitMs, latestMs, cancel, resolve, reject };
    if (question.late === NOBODY) question.late = new Set();
    question.late.add(caller);
    cancel.add(() => {
      if (!question.early.delete(caller) && !question.late.delete(caller)) return;
      reject(callerLeft());
      if (question.early.size === 0) question.giveUp();
    });
    // Whoever must be answered before the wait under way ends can't be made to wait for it: a shorter one takes its
    // place. From then on waits are as short as the shortest asked for, and those who wait longer span several.
    if (waitMs > 0 && latestMs < question.endsMs) question.giveUp();
  });
}

/** Those who came while a request was under way are served by the next. */
function admitLate(question: Question): void {
  if (question.early.size === 0) question.early = question.late;
  else for (const caller of question.late) question.early.add(caller);
  question.late = NOBODY;
}

/**
 * As long as the most impatient allows: anything between the end of his wait and what an agent might add to it is right
 * for him; the later, the more callers one answer serves.
 */
function upstreamWaitMs({ early }: Question, nowMs: number, legMs: number): number {
  let dueMs = Number.POSITIVE_INFINITY;
  let latestMs = Number.POSITIVE_INFINITY;
  for (const caller of early) {
    dueMs = Math.min(dueMs, caller.dueMs);
    latestMs = Math.min(latestMs, caller.latestMs);
  }
  const longestMs =
    early.size === 1 ? dueMs - nowMs : Math.max(dueMs - nowMs, (latestMs - nowMs) * (16 / 17));
  return Math.max(1, legMs === 0 ? longestMs : Math.min(legMs, longestMs));
}

/** Whether an answer ends every wait, whatever time is left. A key that isn't there answers 404 for the whole wait. */
function isNews({ kind: { blocking } }: PoolRequest, { status, headers }: UpstreamResponse): boolean {
  if (blocking === undefined || (status !== 200 && status !== 404)) return true;
  return headerOf(headers, blocking.seenHeader) !== blocking.seen;
}

/** Takes out those whose wait is over. */
function takeServed(question: Question, nowMs: number): Caller[] {
  const served: Caller[] = [];
  for (const caller of question.early) if (caller.dueMs <= nowMs) served.push(caller);
  if (served.length === question.early.size) question.early = NOBODY;
  else for (const caller of served) question.early.delete(caller);
  return served;
}

/** A streamed answer has one reader; the other callers ask again, without a wait. */
function giveOut(
  answer: UpstreamResponse,
  served: readonly Caller[],
  request: PoolRequest,
  ask: Dispatch,
  clock: Clock,
): void {
  if (isBuffered(answer)) {
    inSlices(served, ({ resolve }) => resolve(answer), clock);
    return;
  }
  const [first, ...others] = served;
  if (first === undefined) discard(answer);
  else first.resolve(answer);
  const again = ({ cancel, resolve, reject }: Caller) =>
    ask({ ...waitingFor(request, 1), cancel }).then(resolve, reject);
  inSlices(others, again, clock);
}

function discard(answer: UpstreamResponse): void {
  // Nobody reads it; that its stream may have broken already tells nobody anything.
  if (!isBuffered(answer)) answer.body.cancel().catch(() => undefined);
}

/** What is answered in one turn of the event loop: some ten milliseconds of writing. Others get their turn between. */
export const SLICE = 256;

/** Calls `each` for every item in order: the first slice at once, the others one a turn. `items` must not change meanwhile. */
export function inSlices<T>(items: readonly T[], each: (item: T) => void, clock: Clock, from = 0): void {
  const end = Math.min(items.length, from + SLICE);
  for (let i = from; i < end; i++) each(items[i] as T);
  if (end < items.length) clock.setTimer(0, () => inSlices(items, each, clock, end), true);
}
