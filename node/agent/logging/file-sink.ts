/** The `log_file` sink, with rotation by age or size and pruning of old files. */

import { closeSync, fstatSync, openSync, readdirSync, renameSync, unlinkSync, writeSync } from 'node:fs';
import type { Clock } from '../../../shared/env.ts';
import { formatLogJson, formatLogLine, isAtLeast, type LogLevel, type LogSink } from '../../../shared/log.ts';
import { countLostLines } from '../../../shared/node/log-output.ts';
import { createRotation, type RotationOptions } from './rotation.ts';

export interface FileSinkOptions extends RotationOptions {
  readonly level: LogLevel;
  readonly json: boolean;
  readonly offsetMinutes: number;
}

export interface FileSink extends LogSink {
  setLevel(level: LogLevel): void;
  close(): void;
}

/** @throws Error `Failed to setup logging: open PATH: no such file or directory` */
export function createFileSink(options: FileSinkOptions, clock: Clock): FileSink {
  const rotation = createRotation(options, clock);
  const { path } = rotation;
  let { level } = options;
  let file = open();

  function open() {
    try {
      const fd = openSync(path, 'a', 0o640);
      return { fd, createdMs: clock.monotonicMs(), bytes: attempt(() => fstatSync(fd).size) ?? 0 };
    } catch (error) {
      const reason =
        error instanceof Error && 'code' in error && error.code === 'ENOENT'
          ? 'no such file or directory'
          : String(error);
      throw new Error(`Failed to setup logging: open ${path}: ${reason}`, { cause: error });
    }
  }

  function rotateIfDue(): void {
    if (!rotation.isDue(file)) return;
    // An external log rotator may already have moved the file.
    attempt(() => renameSync(path, rotation.archivePath()));
    const { fd } = file;
    file = open();
    // Even a failed close frees the descriptor, which another file may then get.
    closeSync(fd);
    for (const old of rotation.surplus(readdirSync(rotation.directory))) unlinkSync(old);
  }

  return {
    wants: (wanted) => isAtLeast(wanted, level),
    write(record) {
      const line = options.json ? formatLogJson(record) : formatLogLine(record, options.offsetMinutes);
      attempt(rotateIfDue);
      const written = attempt(() => writeSync(file.fd, `${line}\n`)) ?? 0;
      file.bytes += written;
      if (written < line.length) countLostLines(1);
    },
    setLevel(next) {
      level = next;
    },
    close: () => closeSync(file.fd),
  };
}

/** Ignores errors such as a full disk. The console still receives the lines. */
function attempt<T>(work: () => T): T | undefined {
  try {
    return work();
  } catch {
    // A logging failure cannot itself be logged.
    return undefined;
  }
}
