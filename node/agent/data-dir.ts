/** Data directory creation, readable startup errors and atomic file writes. */

import { mkdirSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { ConfigError } from '../config/config-error.ts';

/** @throws ConfigError that names the directory and says why it is unusable */
export function ensureDataDir(dataDir: string): void {
  try {
    makeFolder(dataDir, 0o700);
  } catch (error) {
    throw startFailure(dataDir, error);
  }
}

/**
 * Creates a directory and its parents. A recursive `mkdir` can loop forever if the parent exists but creation
 * fails, as in `/proc` or under a dangling symlink.
 */
export function makeFolder(path: string, mode = 0o777): void {
  const isFolder = () => statSync(path, { throwIfNoEntry: false })?.isDirectory() === true;
  if (isFolder()) return;
  if (dirname(path) !== path) makeFolder(dirname(path), mode);
  try {
    mkdirSync(path, mode);
  } catch (error) {
    // Another process may have created it concurrently.
    if (!isFolder()) throw error;
  }
}

/** Explanations by system error code. Other errors pass through unchanged. */
const REASONS: Readonly<Record<string, string>> = {
  ENOSPC: 'its disk is full. Nothing was lost: free some space and start again',
  EDQUOT: 'the disk quota is used up. Nothing was lost: free some space and start again',
  EROFS: 'its file system is read-only',
  EACCES: 'the agent may not write there',
  EPERM: 'the agent may not write there',
  EEXIST: 'is not a directory',
  ENOTDIR: 'is not a directory',
};

/** Converts a data directory error during startup to a readable message. */
export function startFailure(dataDir: string | undefined, error: unknown): Error {
  const failure = error instanceof Error ? error : new Error(String(error));
  const code = 'code' in failure ? String(failure.code) : '';
  const reason = Object.hasOwn(REASONS, code) ? REASONS[code] : undefined;
  if (dataDir === undefined || reason === undefined || !isFileSystemError(failure)) return failure;
  const name = JSON.stringify(dataDir);
  if (reason === 'is not a directory') return new ConfigError(`data_dir ${name} ${reason}`);
  return new ConfigError(
    `data_dir ${name} is not usable: ${reason} (${failure.message})${reason === REASONS.EACCES ? ownerRemedy() : ''}`,
  );
}

function ownerRemedy(): string {
  const [uid, gid] = [process.getuid?.(), process.getgid?.()];
  if (uid === undefined) return '';
  return `. It runs as UID ${uid}: run "chown -R ${uid}:${gid}" on the directory, or for a container's bind mount, which Docker creates for root, on the host's directory`;
}

/** Excludes bind errors, which use the same codes. */
function isFileSystemError(error: Error): boolean {
  if ('syscall' in error) return error.syscall !== 'listen' && error.syscall !== 'bind';
  return !(error.cause instanceof Error) || isFileSystemError(error.cause);
}

/**
 * Writes a temporary file and renames it, so that a full disk or a crash cannot leave a partial file that
 * blocks startup.
 */
export function writeFileAtomic(path: string, content: string): void {
  const temporary = `${path}.tmp`;
  try {
    writeFileSync(temporary, content, { mode: 0o600, flush: true });
    renameSync(temporary, path);
  } catch (error) {
    rmSync(temporary, { force: true });
    throw error;
  }
}
