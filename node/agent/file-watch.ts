/** Polls files for changes, including replaced files and symlink targets. */

import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import type { Clock, Timer } from '../../shared/env.ts';

const POLL_INTERVAL_MS = 1000;

/**
 * @param paths files, or directories whose entries are watched
 * @param changed called once a change has been stable for one polling interval
 * @returns a stop function
 */
export function watchFiles(paths: () => readonly string[], clock: Clock, changed: () => void): () => void {
  let reported = signatureOf(paths());
  let last = reported;
  let timer: Timer;
  const poll = () => {
    const now = signatureOf(paths());
    if (now !== reported && now === last) {
      reported = now;
      changed();
    }
    last = now;
    timer = clock.setTimer(POLL_INTERVAL_MS, poll);
  };
  timer = clock.setTimer(POLL_INTERVAL_MS, poll);
  return () => timer.cancel();
}

function signatureOf(paths: readonly string[]): string {
  return paths
    .flatMap((path) => [path, ...entriesOf(path)])
    .map((path) => `${path} ${versionOf(path)}`)
    .join('\n');
}

function versionOf(path: string): string {
  try {
    const { ino, mtimeMs, size } = statSync(path);
    return `${ino} ${size} ${mtimeMs}`;
  } catch {
    // This counts as a change, and the reload reports the error.
    return 'unavailable';
  }
}

function entriesOf(path: string): string[] {
  try {
    return readdirSync(path).map((name) => join(path, name));
  } catch {
    // The path is a file or does not exist yet.
    return [];
  }
}
