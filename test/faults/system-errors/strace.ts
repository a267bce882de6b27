/** Makes the system calls of running processes fail. */

import { existsSync, globSync, readFileSync, readlinkSync } from 'node:fs';
import { join } from 'node:path';
import { startProcess } from '../../../launch/process.ts';
import { AbortPolling, eventually } from '../../../shared/testing/eventually.ts';
import { missing } from '../../e2e/tools.ts';
import type { Fault } from './faults.ts';

/** Debian's version cannot select descriptors. */
export const STRACE = join(import.meta.dirname, '../../../.cache/conda/strace/bin/strace');
/** libuv aborts if the descriptors that wake its event loop fail. */
const EVENT_LOOP = /^(?:anon_inode|pipe):/;
const STDERR = '2';

export function canInjectErrors(): boolean {
  const isPossible = existsSync(STRACE) && process.getuid?.() === 0;
  if (!isPossible) missing('root and strace 6.3 or later (.cache/conda/strace)');
  return isPossible;
}

export interface Injection {
  hasFailedCall(): boolean;
  stop(): Promise<void>;
}

/** Affects all threads, and children until they execute a program. @param files the candidates for `fault.only` */
export async function inject(pid: number, fault: Fault, files: readonly string[]): Promise<Injection> {
  // The question mark allows a call that this architecture lacks.
  const calls = fault.calls.replace(/\w+/g, '?$&');
  const strace = startProcess({
    name: 'strace',
    program: STRACE,
    args: [
      `--attach=${pid}`,
      '--follow-forks',
      '--detach-on=execve',
      '--signal=none',
      `--trace=${calls}`,
      `--inject=${calls}:error=${fault.error}`,
      ...descriptorFilter(pid, fault, files),
    ],
  });
  await eventually(() => {
    // The fault may already have reached the process through a peer. The caller judges its exit.
    if (/attached|INJECTED/.test(strace.output()) || hasExited(pid)) return true;
    if (!strace.isRunning()) throw new AbortPolling(`strace failed: ${strace.output()}`);
    return false;
  });
  return { hasFailedCall: () => strace.output().includes('(INJECTED)'), stop: () => strace.stop() };
}

export function childrenOf(pid: number): number[] {
  return (readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').match(/\d+/g) ?? []).map(Number);
}

/** A process loses this link as soon as it exits, even if it stays a zombie. */
function hasExited(pid: number): boolean {
  return !existsSync(`/proc/${pid}/exe`);
}

function descriptorFilter(pid: number, { only, except }: Fault, files: readonly string[]): string[] {
  const open = descriptorsOf(pid);
  if (only !== undefined)
    return [...files, ...open.values()]
      .filter((path) => only.test(path))
      .map((path) => `--trace-path=${path}`);
  if (except === undefined) return [];
  const spared = [...open].flatMap(([fd, path]) => (EVENT_LOOP.test(path) || except.test(path) ? fd : []));
  return [`--trace-fds=!${[STDERR, ...spared].join(',')}`];
}

function descriptorsOf(pid: number): Map<string, string> {
  const paths = new Map<string, string>();
  // The list is empty if the process has exited.
  for (const fd of globSync('*', { cwd: `/proc/${pid}/fd` })) {
    try {
      paths.set(fd, readlinkSync(`/proc/${pid}/fd/${fd}`));
    } catch {
      // It was closed meanwhile.
    }
  }
  return paths;
}
