/** Console logging, buffered until the banner has been printed. */

import type { Writable } from 'node:stream';
import {
  formatLogJson,
  formatLogLine,
  isAtLeast,
  type LogLevel,
  type LogRecord,
  type LogSink,
} from '../../../shared/log.ts';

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
  out: Writable,
  options: { readonly level: LogLevel; readonly json: boolean; readonly offsetMinutes: number },
): ConsoleSink {
  let level = options.level;
  let held: LogRecord[] | undefined = [];
  let unwritten = '';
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
  return {
    wants: (wanted) => isAtLeast(wanted, level),
    write(record) {
      if (held === undefined) print(record);
      else if (held.length < MAX_HELD) held.push(record);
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
