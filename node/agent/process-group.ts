/** Starts a command so that it can later be killed together with its descendants. */

import { type ChildProcess, type SpawnOptions, spawn } from 'node:child_process';
import { guardFailedSpawns } from '../../shared/node/failed-spawns.ts';

/**
 * Standard output and error are pipes, which are missing if the start failed for lack of descriptors.
 *
 * @param options `shell` runs `program` as a command line; see `userShell`
 */
export function spawnGroup(
  program: string,
  args: readonly string[],
  options: Pick<SpawnOptions, 'shell' | 'env'> = {},
): ChildProcess {
  return spawnGuarded(program, args, {
    ...options,
    // Windows has no process groups; there, `detached` would open a console window.
    detached: process.platform !== 'win32',
    windowsHide: true,
    stdio: ['ignore', 'pipe', 'pipe'],
  });
}

/** Like `spawn`, but a failed signal or pipe is no uncaught exception. Callers learn the outcome from the exit status. */
export function spawnGuarded(program: string, args: readonly string[], options: SpawnOptions): ChildProcess {
  guardFailedSpawns();
  const child = spawn(program, args, options);
  for (const emitter of [child, child.stdin, child.stdout, child.stderr])
    emitter?.on('error', () => undefined);
  return child;
}

/** Kills a child of `spawnGroup` and its descendants. */
export function killGroup(child: ChildProcess): void {
  if (child.pid === undefined) return;
  if (process.platform === 'win32') {
    // After the child's exit, its ID may belong to another process.
    if (child.exitCode !== null || child.signalCode !== null) return;
    const args = ['/pid', String(child.pid), '/t', '/f'];
    try {
      spawnGuarded('taskkill', args, { stdio: 'ignore', windowsHide: true }).once('close', () =>
        child.kill('SIGKILL'),
      );
    } catch {
      child.kill('SIGKILL');
    }
    return;
  }
  try {
    process.kill(-child.pid, 'SIGKILL');
  } catch {
    // The group has already exited.
  }
}

/** The shell for command lines of `exec`, `lock` and `watch`. */
export function userShell(env: Readonly<Record<string, string | undefined>>): string {
  return env.SHELL || (process.platform === 'win32' ? 'cmd.exe' : '/bin/sh');
}
