/** Formats a run's progress lines, summary and check results. */

import type { Recorder } from './recorder.ts';
import type { ChaosOperation, RunHistory } from './run-history.ts';
import type { CheckResult } from './verify-history.ts';

export function progressLine(recorder: Recorder): string {
  const { ok, unknown } = countOutcomes(recorder.operations);
  const last = recorder.faults.at(-1)?.text ?? 'no fault yet';
  return `${seconds(recorder.now()).padStart(5)} s  ${ok} ok, ${recorder.failed} failed, ${unknown} unknown; ${last}`;
}

export function summary(history: RunHistory): string {
  const { ok, unknown, acknowledged } = countOutcomes(history.operations);
  const faults = Map.groupBy(
    history.faults.filter(({ text }) => text !== 'healed'),
    ({ text }) => text.replace(/: .*/, ''),
  );
  const counts = [...faults].map(([name, { length }]) => `${length} × ${name}`).sort();
  const gap = longestGap(history.operations);
  return [
    `seed ${history.seed}, ${history.servers} servers, through the ${history.through}`,
    `operations: ${ok} ok (${acknowledged} acknowledged writes), ${history.failed} failed without effect, ${unknown} of unknown outcome`,
    `sessions left to expire: ${history.expiredSessions ?? 0}`,
    `faults: ${counts.join(', ') || 'none'}`,
    `longest time without an acknowledged write: ${seconds(gap.ms)} s, until ${seconds(gap.until)} s`,
  ].join('\n');
}

export function verdictLines(results: readonly CheckResult[]): string {
  return results
    .map(({ name, passed, text }) => `${passed ? 'ok       ' : 'VIOLATION'} ${name}: ${text}`)
    .join('\n');
}

function countOutcomes(operations: readonly ChaosOperation[]) {
  // Exclude implicit releases by session invalidation, which are recorded as operations but are not requests.
  const requested = operations.filter(({ input }) => input.kind !== 'release' || input.value !== undefined);
  const ok = requested.filter(({ output }) => output !== undefined);
  const acknowledged = ok.filter(({ output }) => output?.kind === 'done' && output.applied).length;
  return { ok: ok.length, unknown: requested.length - ok.length, acknowledged };
}

function longestGap(operations: readonly ChaosOperation[]): { readonly ms: number; readonly until: number } {
  const ends = operations
    .flatMap(({ output, end }) => (output?.kind === 'done' && output.applied ? [end] : []))
    .sort((a, b) => a - b);
  let longest = { ms: 0, until: 0 };
  for (const [at, until] of ends.entries()) {
    const ms = until - (ends[at - 1] ?? 0);
    if (ms > longest.ms) longest = { ms, until };
  }
  return longest;
}

function seconds(ms: number): string {
  return (ms / 1000).toFixed(1);
}
