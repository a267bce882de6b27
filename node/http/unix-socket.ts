/** Unix socket listeners with configurable ownership and permissions. */

import { execFileSync } from 'node:child_process';
import { chmodSync, chownSync, lstatSync, unlinkSync } from 'node:fs';
import type { Server } from 'node:net';

/** An empty field keeps the system default. */
export interface SocketPermissions {
  /** User name or numeric ID. */
  readonly user: string;
  /** Numeric group ID. */
  readonly group: string;
  /** Octal. */
  readonly mode: string;
}

const DEFAULT_PERMISSIONS: SocketPermissions = { user: '', group: '', mode: '' };

/**
 * Starts listening; the server then emits 'listening'. No client can connect until the owner and mode are
 * set.
 * @throws Error if the owner cannot be set
 */
export function listenAtPath(server: Server, path: string, permissions?: SocketPermissions): void {
  removeStaleSocket(path);
  const { user, group, mode } = permissions ?? DEFAULT_PERMISSIONS;
  if (user + group + mode === '') {
    server.listen(path);
    return;
  }
  const previousUmask = process.umask(0o777);
  try {
    server.listen(path);
  } finally {
    process.umask(previousUmask);
  }
  if (lstatSync(path, { throwIfNoEntry: false }) === undefined) return; // The server emits 'error'.
  chownSync(path, userId(user), group === '' ? -1 : Number(group));
  chmodSync(path, mode === '' ? 0o777 & ~previousUmask : Number.parseInt(mode, 8));
}

/** Removes a socket left by an earlier run. Other file types are never removed. */
function removeStaleSocket(path: string): void {
  const found = lstatSync(path, { throwIfNoEntry: false });
  if (found?.isSocket()) unlinkSync(path);
}

function userId(user: string): number {
  if (user === '') return -1;
  if (/^\d+$/.test(user)) return Number(user);
  try {
    return Number(
      execFileSync('id', ['-u', '--', user], { encoding: 'utf8', stdio: ['ignore', 'pipe', 'ignore'] }),
    );
  } catch {
    throw new Error(`failed to look up user ${user}`);
  }
}
