/** The rotation policy of the agent and audit logs: when to rotate, archive names and retention. */

import { basename, dirname, extname, join } from 'node:path';
import type { Clock } from '../../../shared/env.ts';

export interface RotationOptions {
  /** A path that ends in `/` means `consul.log` in that directory. */
  readonly path: string;
  readonly rotateDurationMs: number;
  /** 0 means no limit. */
  readonly rotateBytes: number;
  /** Number of archives to retain. 0 retains all and -1 none. */
  readonly rotateMaxFiles: number;
}

export interface Rotation {
  readonly directory: string;
  readonly path: string;
  /** `createdMs` is on the monotonic clock. */
  isDue(file: { readonly createdMs: number; readonly bytes: number }): boolean;
  /** The path for an archive created now. */
  archivePath(): string;
  /** Returns the paths of the archives that exceed the retention limit. */
  surplus(names: readonly string[]): string[];
}

export function createRotation(options: RotationOptions, clock: Clock): Rotation {
  const { directory, stem, extension } = splitPath(options.path);
  const isArchive = (name: string) =>
    name.startsWith(`${stem}-`) &&
    name.endsWith(extension) &&
    /^\d+$/.test(name.slice(stem.length + 1, -extension.length));
  return {
    directory,
    path: join(directory, `${stem}${extension}`),
    isDue: ({ bytes, createdMs }) =>
      clock.monotonicMs() - createdMs >= options.rotateDurationMs ||
      (options.rotateBytes > 0 && bytes >= options.rotateBytes),
    archivePath: () => join(directory, `${stem}-${clock.nowMs()}${subMillisecond(clock)}${extension}`),
    surplus(names) {
      if (options.rotateMaxFiles === 0) return [];
      const old = names.filter(isArchive).sort();
      const surplus = old.length - Math.max(0, options.rotateMaxFiles);
      return old.slice(0, Math.max(0, surplus)).map((name) => join(directory, name));
    },
  };
}

function splitPath(path: string): { directory: string; stem: string; extension: string } {
  if (path.endsWith('/')) return { directory: path, stem: 'consul', extension: '.log' };
  const extension = extname(path) || '.log';
  return { directory: dirname(path), stem: basename(path, extname(path)), extension };
}

/** Six digits that extend milliseconds to the nanosecond timestamps of Consul's file names. */
function subMillisecond(clock: Clock): string {
  return String(Math.floor((clock.monotonicMs() % 1) * 1e6)).padStart(6, '0');
}
