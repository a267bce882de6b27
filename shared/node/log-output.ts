/** Writes log lines to a stream that may fail or stall. That never stops the process; the lost lines are counted. */

import { Socket } from 'node:net';
import type { Writable } from 'node:stream';
import type { LineStream } from '../telemetry/line-buffer.ts';

/** Limit on the output that a pipe's reader has not taken yet. */
export const MAX_BACKLOG_BYTES = 16 * 1024 * 1024;

/** Linux's `PIPE_BUF`. A longer write to a pipe can be interleaved with those of other processes. */
const ATOMIC_BYTES = 4096;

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
  const isPipe = stream instanceof Socket;
  // A stream with this method would join its queued writes.
  if (isPipe) Object.assign(stream, { _writev: undefined });
  return {
    get writableLength() {
      return stream.writableLength;
    },
    write(text) {
      if (stream.writableLength > MAX_BACKLOG_BYTES) lose(text);
      else
        for (const piece of isPipe ? atomicPieces(text) : [text])
          stream.write(piece, (error) => error && lose(piece));
    },
  };
}

function lose(text: string): void {
  countLostLines(text.split('\n').length - 1);
}

/** Splits at line ends. Only a single line can exceed `ATOMIC_BYTES`. */
function atomicPieces(text: string): string[] {
  if (Buffer.byteLength(text) <= ATOMIC_BYTES) return [text];
  const bytes = Buffer.from(text);
  const pieces: string[] = [];
  for (let start = 0; start < bytes.length;) {
    const fitting = bytes.lastIndexOf('\n', start + ATOMIC_BYTES - 1) + 1;
    const end = fitting > start ? fitting : bytes.indexOf('\n', start) + 1 || bytes.length;
    pieces.push(bytes.toString('utf8', start, end));
    start = end;
  }
  return pieces;
}
