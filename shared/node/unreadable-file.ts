/** Advice for a file that the process may not read, which is usually a container's bind mount. */

import { accessSync, constants } from 'node:fs';
import { dirname, resolve } from 'node:path';

/** @returns a line break and the advice, or '' unless the error or one of its causes is about an unreadable path */
export function unreadableFileAdvice(error: unknown): string {
  if (!(error instanceof Error)) return '';
  const { code, path }: NodeJS.ErrnoException = error;
  if (code !== 'EACCES' || path === undefined) return unreadableFileAdvice(error.cause);
  const [uid, gid] = [process.getuid?.(), process.getgid?.()];
  if (uid === undefined || !isDenied(path, constants.R_OK)) return '';
  let denied = resolve(path);
  while (dirname(denied) !== denied && isDenied(dirname(denied), constants.X_OK)) denied = dirname(denied);
  return `\nUID ${uid} cannot read ${denied}. For a container's bind mount, run "chgrp ${gid}" and "chmod g+rX" on the host's path, or "chown ${uid}" to keep a secret from that group. With SELinux, add ":z" to the mount.`;
}

function isDenied(path: string, mode: number): boolean {
  try {
    accessSync(path, mode);
    return false;
  } catch (error) {
    return error instanceof Error && 'code' in error && error.code === 'EACCES';
  }
}
