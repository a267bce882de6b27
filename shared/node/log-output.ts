/** Writes log lines to a stream that may fail or stall. That never stops the process; the lost lines are counted. */

import type { Writable } from 'node:stream';
import type { LineStream } from '../telemetry/line-buffer.ts';

/** Limit on the output that a pipe's reader has not taken yet. */
export const MAX_BACKLOG_BYTES = 16 * 1024 * 1024;

/** Logging starts before the metrics exist, so losses are kept here until there is a listener. */
let unreported = 0;
let total = 0;
let listener: ((lines: number) => void) | undefined;

export function countLostLines(lines: number): void {
  total += lines;
  if (listener === undefined) unreported += lines;
  else listener(lines);
}

export function totalLostLines(): number {
  return total;
}

/** Reports the lines that this process has lost and will lose. Replaces the previous listener. */
export function onLostLines(report: (lines: number) => void): void {
  listener = report;
  if (unreported > 0) report(unreported);
  unreported = 0;
}

/** The standard streams stay usable after an error, so logging resumes once the disk has room. */
export function logOutput(stream: Writable): LineStream {
  // Each write's callback receives the error too.
  stream.on('error', () => undefined);
  return {
    get writableLength() {
      return stream.writableLength;
    },
    write(text) {
      const lose = (): void => countLostLines(text.split('\n').length - 1);
      if (stream.writableLength > MAX_BACKLOG_BYTES) lose();
      else stream.write(text, (error) => error && lose());
    },
  };
}
