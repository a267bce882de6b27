/** Where the access log goes on Node: lines are written together, and dropped and counted when nothing takes them. */

import { createWriteStream } from 'node:fs';
import type { Clock } from '../../../shared/env.ts';
import { collectLines } from '../../../shared/line-buffer.ts';
import type { Logger } from '../../../shared/log.ts';
import type { LineSink } from '../../middleware/access-log.ts';

export interface AccessFile {
  readonly write: LineSink;
  /** Writes what is pending. A log that can't be written holds nothing up. */
  close(): Promise<void>;
}

/** @param path '' for standard output */
export function openAccessFile(path: string, clock: Clock, logger: Logger): AccessFile {
  const tell = (droppedLines: number) => logger.warn('the access log could not keep up', { droppedLines });
  if (path === '') {
    const { flush, write } = collectLines(process.stdout, clock, tell);
    return { write, close: async () => flush() };
  }
  const stream = createWriteStream(path, { flags: 'a' });
  stream.on('error', (error) => logger.error('the access log can not be written', { error: error.message }));
  const { flush, write } = collectLines(stream, clock, tell);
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
