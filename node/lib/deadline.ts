/** Interrupts a synchronous computation, such as a library's, that takes too much CPU time. */

import { closeSync, openSync } from 'node:fs';
import { devNull } from 'node:os';
import { type Context, createContext, Script } from 'node:vm';
import { systemCodeOf } from '../../shared/errors.ts';
import { compilePattern } from './filter/pattern.ts';

/** The CPU time of one attempt, and so of the longest part that cannot be resumed. */
const ATTEMPT_MS = 30;
/** No further attempt begins after this much. Each counts for at most `ATTEMPT_MS`. */
const TOTAL_MS = 50;
/** Limits the overshoot if a starved process suddenly gets a whole core. */
const MAX_STRETCH = 2;
const WARM_UP_NAMES = 250;
/** The timeout's thread opens five, and file operations on other threads may take some first. */
const DESCRIPTORS = 10;

let runner: { readonly script: Script; readonly context: Context } | undefined;

/**
 * Runs `work`, and again if it is interrupted: the runtime's timeout measures elapsed time, which a garbage collection or
 * a busy machine can use up. Each attempt starts a thread, so pass a batch of work.
 *
 * An interruption skips `catch` and `finally`. `work` must therefore change nothing that is shared, and may keep its
 * progress only in single assignments. Never use this while applying the log, since the result depends on the machine.
 *
 * During a shortage of file descriptors there is no deadline, because the runtime would abort the process.
 *
 * @throws the result of `tooSlow` after about 60 ms of CPU time, or what `work` throws
 */
export function withinDeadline<T>(work: () => T, tooSlow: () => Error): T {
  if (!hasDescriptors()) return work();
  runner ??= createRunner();
  const { script, context } = runner;
  let [timeoutMs, usedMs] = [ATTEMPT_MS, 0];
  while (usedMs < TOTAL_MS) {
    const startMs = cpuMs();
    context.work = work;
    try {
      return script.runInContext(context, { timeout: Math.ceil(timeoutMs), displayErrors: false });
    } catch (error) {
      if (Object(error).code !== 'ERR_SCRIPT_EXECUTION_TIMEOUT') throw error;
    } finally {
      context.work = undefined;
    }
    const attemptMs = cpuMs() - startMs;
    // A garbage collection cannot be interrupted, and must not use up the later attempts.
    usedMs += Math.min(attemptMs, ATTEMPT_MS);
    const wantedMs = Math.min(ATTEMPT_MS, 2 * ATTEMPT_MS - usedMs);
    timeoutMs *= Math.min(MAX_STRETCH, wantedMs / Math.min(attemptMs, timeoutMs));
  }
  throw tooSlow();
}

function createRunner(): NonNullable<typeof runner> {
  // The agent loads this library on first use. That is no part of the work, and would not survive an interruption.
  // Its first long pattern also takes three times as long as later ones, which is more than an attempt.
  const names = Array.from({ length: WARM_UP_NAMES }, (_, at) => `${at % 7}-name-${at}-of-host`);
  // Without the repetition, this list would not reach the library.
  compilePattern(`^(${names.join('|')})+$`);
  return { script: new Script('work()'), context: createContext() };
}

function hasDescriptors(): boolean {
  const opened: number[] = [];
  try {
    while (opened.length < DESCRIPTORS) opened.push(openSync(devNull, 'r'));
    return true;
  } catch (error) {
    // A sandbox without the device has no shortage.
    return !['EMFILE', 'ENFILE'].includes(systemCodeOf(error) ?? '');
  } finally {
    for (const descriptor of opened) closeSync(descriptor);
  }
}

function cpuMs(): number {
  const { user, system } = process.threadCpuUsage();
  return (user + system) / 1000;
}
