/** Finds the first log entry that a starting server could not decode. */

import { messageOf } from '../../shared/errors.ts';
import { BadEntryError } from './bad-entry.ts';
import type { LogEntry } from './core/entry.ts';
import type { Defect, FileReport } from './inspect-report.ts';

/** @throws Error if the state machine cannot decode the command */
export type CommandCheck = (data: Uint8Array, index: number) => unknown;

/** Receives entries in the order in which they were written, with the location of their batch. */
export type EntryVisitor = (entry: LogEntry, path: string, offset: number) => void;

export interface CommandInspection {
  readonly visit: EntryVisitor;
  /** @param replayed the entries that were neither overwritten nor included in the snapshot */
  withFirstFailure(segments: readonly FileReport[], replayed: readonly LogEntry[]): readonly FileReport[];
}

export function inspectCommands(directory: string, check: CommandCheck | undefined): CommandInspection {
  const failures = new Map<number, { path: string; offset: number; reason: string }>();
  return {
    visit({ data, index, kind }, path, offset) {
      failures.delete(index);
      try {
        if (kind === 'command') check?.(data, index);
      } catch (error) {
        failures.set(index, { path, offset, reason: messageOf(error) });
      }
    },
    withFirstFailure(segments, replayed) {
      const index = replayed.find((entry) => failures.has(entry.index))?.index ?? 0;
      const failure = failures.get(index);
      if (failure === undefined) return segments;
      const what = new BadEntryError(index, failure.reason, directory).message;
      const defect: Defect = { severity: 'damaged', offset: failure.offset, what };
      return segments.map((report) =>
        report.path === failure.path ? { ...report, defects: [defect, ...report.defects] } : report,
      );
    },
  };
}
