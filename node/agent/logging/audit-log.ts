/**
 * Audit log files. Writes never block requests: if the disk is too slow, lines are dropped, and the loss is
 * counted and logged.
 */

import { type FileHandle, open, readdir, rename, rm } from 'node:fs/promises';
import { Writable } from 'node:stream';
import type { Clock } from '../../../shared/env.ts';
import { messageOf } from '../../../shared/errors.ts';
import type { Logger } from '../../../shared/log.ts';
import { collectLines, type LineBuffer } from '../../../shared/telemetry/line-buffer.ts';
import type { Config } from '../../config/config.ts';
import { defineMetric } from '../../lib/metric-definitions.ts';
import type { Metrics } from '../../lib/metrics.ts';
import { createRotation } from './rotation.ts';

const DROPPED = defineMetric(
  'counter',
  'audit.dropped',
  'lines',
  'Lines that the audit log has lost because its disk was slow or full.',
);

export interface AuditLog {
  readonly write: LineBuffer['write'];
  /** Flushes pending lines. */
  close(): Promise<void>;
}

/** Resolves with undefined if auditing is disabled. Rejects with an error naming an unwritable file. */
export async function openAuditLog(
  { enabled, sink }: Config['audit'],
  clock: Clock,
  log: Logger,
  metrics: Metrics,
): Promise<AuditLog | undefined> {
  if (!enabled) return undefined;
  const files = await Promise.all(Object.values(sink).map((each) => openFile(each, clock, log, metrics)));
  return {
    write(line) {
      for (const file of files) file.write(line);
    },
    close: async () => void (await Promise.all(files.map((file) => file.close()))),
  };
}

async function openFile(
  options: Config['audit']['sink'][string],
  clock: Clock,
  log: Logger,
  metrics: Metrics,
): Promise<AuditLog> {
  const rotation = createRotation(options, clock);
  const dropped = metrics.counter(DROPPED);
  let isFailing = false;

  async function begin(): Promise<{ handle: FileHandle; createdMs: number; bytes: number }> {
    const handle = await open(rotation.path, 'a', options.mode);
    // An unknown size only delays the rotation. Node throws when it collects a handle that is still open.
    const { size } = await handle.stat().catch(() => ({ size: 0 }));
    return { handle, createdMs: clock.monotonicMs(), bytes: size };
  }

  let file = await begin().catch((error: unknown) => {
    throw new Error(`Failed to set up the audit log: ${messageOf(error)}`);
  });

  async function rotate(): Promise<void> {
    // An external log rotator may already have moved the file.
    await rename(rotation.path, rotation.archivePath()).catch(() => undefined);
    const { handle } = file;
    file = await begin();
    await handle.close();
    for (const old of rotation.surplus(await readdir(rotation.directory))) await rm(old, { force: true });
  }

  async function append(text: string): Promise<void> {
    if (rotation.isDue(file))
      await rotate().catch((error: unknown) => {
        log.error('audit log rotation failed, continuing with the current file', { error: messageOf(error) });
        file = { ...file, createdMs: clock.monotonicMs(), bytes: 0 };
      });
    // A failed write may have left a partial line.
    await file.handle.writeFile(isFailing ? `\n${text}` : text);
    file.bytes += Buffer.byteLength(text);
  }

  const stream = new Writable({
    decodeStrings: false,
    write(text: string, _, done) {
      void append(text)
        .then(
          () => {
            if (isFailing) log.info('audit log writes have recovered');
            isFailing = false;
          },
          (error: unknown) => {
            dropped.add(text.split('\n').length - 1);
            if (!isFailing) log.error('the audit log cannot be written', { error: messageOf(error) });
            isFailing = true;
          },
        )
        .then(() => done());
    },
  });
  const { flush, write } = collectLines(stream, clock, (lines) => {
    dropped.add(lines);
    log.error('the audit log could not keep up', { dropped_lines: lines });
  });
  return {
    write,
    async close() {
      flush();
      await new Promise<void>((resolve) => stream.end(resolve));
      await file.handle.close();
    },
  };
}
