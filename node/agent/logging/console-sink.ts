/** Console logging, buffered until the banner has been printed. */

import {
  formatLogJson,
  formatLogLine,
  isAtLeast,
  type LogLevel,
  type LogRecord,
  type LogSink,
} from '../../../shared/log.ts';
import { countLostLines, MAX_BACKLOG_BYTES } from '../../../shared/node/log-output.ts';
import type { LineStream } from '../../../shared/telemetry/line-buffer.ts';

/** Limit on buffered records. Later ones are dropped. */
const MAX_HELD = 2048;

export interface ConsoleSink extends LogSink {
  /** Flushes the buffer and prints later records within their event loop turn. */
  open(): void;
  /** Takes effect for the next record. */
  setLevel(level: LogLevel): void;
}

/** @param offsetMinutes the local UTC offset, positive east of Greenwich */
export function createConsoleSink(
  out: LineStream,
  options: { readonly level: LogLevel; readonly json: boolean; readonly offsetMinutes: number },
): ConsoleSink {
  let level = options.level;
  let held: LogRecord[] | undefined = [];
  let unwritten = '';
  let dropped = 0;
  const flush = () => {
    if (unwritten !== '') out.write(unwritten);
    unwritten = '';
  };
  const print = (record: LogRecord) => {
    const line = options.json ? formatLogJson(record) : formatLogLine(record, options.offsetMinutes);
    if (unwritten === '') queueMicrotask(flush);
    unwritten += `${line}\n`;
    // A batch of writes logs a line for each, and they share one system call. An error may precede an exit.
    if (isAtLeast(record.level, 'WARN')) flush();
  };
  const printUnlessStalled = (record: LogRecord) => {
    if (out.writableLength > MAX_BACKLOG_BYTES) {
      dropped++;
      countLostLines(1);
      return;
    }
    if (dropped > 0)
      print({
        ...record,
        level: 'WARN',
        name: 'agent',
        message: 'dropped log lines because the output was not read',
        fields: { lines: dropped },
      });
    dropped = 0;
    print(record);
  };
  return {
    wants: (wanted) => isAtLeast(wanted, level),
    write(record) {
      if (held === undefined) printUnlessStalled(record);
      else if (held.length < MAX_HELD) held.push(record);
      else countLostLines(1);
    },
    open() {
      const waiting = held ?? [];
      held = undefined;
      for (const record of waiting) print(record);
      flush();
    },
    setLevel(next) {
      level = next;
    },
  };
}
