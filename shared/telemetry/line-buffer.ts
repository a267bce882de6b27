/** Batches log lines. Under backpressure, it drops lines and counts them. */

import type { Clock, Timer } from '../env.ts';

/** The buffer is flushed immediately at this size. */
const FLUSH_CHARACTERS = 64 * 1024;
const FLUSH_MS = 200;
/** The maximum backlog while the stream does not drain. */
const MAX_CHARACTERS = 4 * 1024 * 1024;

/** The required subset of `node:stream`'s Writable. */
export interface LineStream {
  /** The amount of data queued in the stream. */
  readonly writableLength: number;
  write(text: string): unknown;
}

export interface LineBuffer {
  /** Takes whole lines, line ends included. */
  write(line: string): void;
  flush(): void;
}

/** @param caughtUp called with the number of dropped lines once there is room again */
export function collectLines(
  stream: LineStream,
  clock: Clock,
  caughtUp: (droppedLines: number) => void,
): LineBuffer {
  let text = '';
  let dropped = 0;
  let timer: Timer | undefined;
  const flush = () => {
    timer?.cancel();
    timer = undefined;
    if (text !== '') stream.write(text);
    text = '';
  };
  return {
    flush,
    write(line) {
      if (stream.writableLength + text.length + line.length > MAX_CHARACTERS) {
        dropped++;
        return;
      }
      if (dropped > 0) caughtUp(dropped);
      dropped = 0;
      text += line;
      if (text.length >= FLUSH_CHARACTERS) flush();
      else timer ??= clock.setTimer(FLUSH_MS, flush);
    },
  };
}
