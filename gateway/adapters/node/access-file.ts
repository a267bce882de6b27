/** The access log sink on Node. Lines are batched, and dropped and counted under backpressure. */

import { createWriteStream } from 'node:fs';
import type { Clock } from '../../../shared/env.ts';
import { collectLines } from '../../../shared/line-buffer.ts';
import type { Logger } from '../../../shared/log.ts';
import type { LineSink } from '../../middleware/access-log.ts';

export interface AccessFile {
  readonly write: LineSink;
  /** Flushes pending lines. An unwritable log does not block shutdown. */
  close(): Promise<void>;
}

/** @param path '' for standard output */
export function openAccessFile(path: string, clock: Clock, logger: Logger): AccessFile {
  const onDropped = (droppedLines: number) =>
    logger.warn('the access log could not keep up', { droppedLines });
  if (path === '') {
    const { flush, write } = collectLines(process.stdout, clock, onDropped);
    return { write, close: async () => flush() };
  }
  const stream = createWriteStream(path, { flags: 'a' });
  stream.on('error', (error) => logger.error('failed to write the access log', { error: error.message }));
  const { flush, write } = collectLines(stream, clock, onDropped);
  return {
    write: (line) => {
      if (!stream.destroyed) write(line);
    },
    close: () =>
      new Promise((resolve) => {
        if (stream.destroyed) return resolve();
        flush();
        stream.once('close', () => resolve());
        stream.end();
      }),
  };
}
