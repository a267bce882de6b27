/** The access log sink on Node. Lines are batched, and dropped and counted if the file is slow or unwritable. */

import { createWriteStream, type WriteStream } from 'node:fs';
import type { Clock } from '../../../shared/env.ts';
import type { Logger } from '../../../shared/log.ts';
import { countLostLines, logOutput } from '../../../shared/node/log-output.ts';
import { collectLines, type LineStream } from '../../../shared/telemetry/line-buffer.ts';
import type { LineSink } from '../../middleware/access-log.ts';

const ERROR_INTERVAL_MS = 60_000;

export interface AccessFile {
  readonly write: LineSink;
  /** Flushes pending lines. An unwritable log does not block shutdown. */
  close(): Promise<void>;
}

/** @param path '' for standard output */
export function openAccessFile(path: string, clock: Clock, logger: Logger): AccessFile {
  const file = path === '' ? undefined : reopeningFile(path, clock, logger);
  const { flush, write } = collectLines(file ?? logOutput(process.stdout), clock, (droppedLines) => {
    countLostLines(droppedLines);
    logger.warn('the access log could not keep up', { droppedLines });
  });
  return {
    write,
    async close() {
      flush();
      await file?.close();
    },
  };
}

/** An error destroys a file stream, so the next batch opens another. */
function reopeningFile(path: string, clock: Clock, logger: Logger): LineStream & Pick<AccessFile, 'close'> {
  let nextErrorMs = Number.NEGATIVE_INFINITY;
  const open = (): { stream: WriteStream; output: LineStream } => {
    const stream = createWriteStream(path, { flags: 'a' }).on('error', (error) => {
      if (clock.monotonicMs() < nextErrorMs) return;
      nextErrorMs = clock.monotonicMs() + ERROR_INTERVAL_MS;
      logger.error('failed to write the access log', { error: error.message });
    });
    return { stream, output: logOutput(stream) };
  };
  let file = open();
  return {
    get writableLength() {
      return file.stream.destroyed ? 0 : file.stream.writableLength;
    },
    write(text) {
      if (file.stream.destroyed) file = open();
      file.output.write(text);
    },
    close: () =>
      new Promise((resolve) => {
        if (file.stream.destroyed) resolve();
        else file.stream.once('close', () => resolve()).end();
      }),
  };
}
