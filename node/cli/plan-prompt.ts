/** The confirmation, progress and lists of the commands that show a plan before they write. */

import { hidePasswords } from '../../shared/instances/passwords.ts';
import type { CliIo } from '../cli-runtime/io.ts';
import { printableLine } from '../cli-runtime/table.ts';

const PROGRESS_INTERVAL_MS = 1000;
const MAX_LISTED_PROBLEMS = 200;

export interface Progress {
  readonly onWritten: () => void;
  written(): number;
}

/** Counts writes, and reports their number once a second. */
export function startProgress(io: CliIo, total: number): Progress {
  let written = 0;
  let reportedMs = io.clock.monotonicMs();
  return {
    onWritten: () => {
      written++;
      if (io.clock.monotonicMs() - reportedMs < PROGRESS_INTERVAL_MS) return;
      reportedMs = io.clock.monotonicMs();
      io.err(`Progress: ${written} of ${total}\n`);
    },
    written: () => written,
  };
}

export async function confirm(io: CliIo): Promise<void> {
  io.err('Apply this plan? [y/N] ');
  const reply = (await io.readLine?.()) ?? '';
  if (!/^y(es)?$/i.test(reply.trim()))
    throw new Error('Nothing was changed. Use -yes to apply without asking.');
}

export function warn(io: CliIo, warnings: readonly string[]): void {
  if (warnings.length > 0) io.err(problemLines(warnings.map((warning) => `Warning: ${warning}`)));
}

export function problemLines(problems: readonly string[]): string {
  const omitted = problems.length - MAX_LISTED_PROBLEMS;
  return (
    problems.slice(0, MAX_LISTED_PROBLEMS).map(hidePasswords).map(line).join('') +
    (omitted > 0 ? `... and ${omitted} more\n` : '')
  );
}

/** Control characters in a name or value could forge or hide lines of the plan. */
export function line(content: string): string {
  return printableLine(content);
}
