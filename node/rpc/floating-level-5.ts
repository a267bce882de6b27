/**
 * Translates the messages of protocol level 5 (0.5.0), which carry three facts in a check's output instead of a field.
 * No other code reads these facts from text.
 */

import { formatDurationMs } from '../../shared/durations.ts';
import { type Task, type TaskResult, TYPED_RESULT_LEVEL } from './floating-messages.ts';

const AWAITED = /^This status is not current: .* (?:any gateway|the gateway (\S+))\. The check waits/;

/** The form of a result that servers of this level accept. */
export function resultForLevel(result: TaskResult, level: number): TaskResult {
  const { gateway, isRefused = false, output, status } = result;
  return level >= TYPED_RESULT_LEVEL ? { ...result, isRefused } : { status, output: gateway ?? output };
}

/** Adds the fields that a result of level 5 lacks. Every later result has `isRefused`. */
export function upgradedResult(task: Task, result: TaskResult): TaskResult {
  if (result.isRefused !== undefined) return result;
  const { output, status } = result;
  return task.kind === 'release'
    ? { status, output: '', gateway: output }
    : { status, output, isRefused: output.endsWith(': connection refused') };
}

/**
 * The output of a TTL check that waits for a gateway. The catalog stores only a status and an output, so this text is
 * also the stored form of the wait, and agents of 0.5.0 depend on its wording.
 *
 * @param gateway empty if unknown
 */
export function notCurrentOutput(gateway: string, maxWaitMs: number): string {
  const through = gateway === '' ? 'any gateway' : `the gateway ${gateway}`;
  return `This status is not current: heartbeats have had no path through ${through}. The check waits for up to ${formatDurationMs(maxWaitMs)}.`;
}

/** The inverse of `notCurrentOutput`, for a check that comes from the catalog. Undefined for any other output. */
export function awaitedGatewayOf(storedOutput: string): string | undefined {
  const match = AWAITED.exec(storedOutput);
  return match === null ? undefined : (match[1] ?? '');
}
