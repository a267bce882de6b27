/** A memory limit that the kernel enforces, in a child of this process's cgroup. */

import { existsSync, mkdtempSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs';

export interface MemoryCgroup {
  /** Runs a command in it. Node.js sizes its heap at the start, so joining later would not be the same. */
  readonly wrapper: readonly string[];
  /** Call after its processes have exited. */
  remove(): void;
}

/** @returns undefined without the permission, or if cgroup v2 has not delegated the memory controller */
export function createMemoryCgroup(bytes: number): MemoryCgroup | undefined {
  const membership = readFileSync('/proc/self/cgroup', 'utf8');
  const v1 = /^\d+:memory:(.*)/m.exec(membership)?.[1];
  const [own, limit, swap] =
    v1 === undefined
      ? [/^0::(.*)/m.exec(membership)?.[1], 'memory.max', 'memory.swap.max']
      : [`/memory${v1}`, 'memory.limit_in_bytes', 'memory.swappiness'];
  let path: string;
  try {
    path = mkdtempSync(`/sys/fs/cgroup${own}/proconsul-test-`);
  } catch {
    // The caller imitates the limit instead.
    return undefined;
  }
  const remove = () => rmdirSync(path);
  if (!existsSync(`${path}/${limit}`)) return void remove();
  writeFileSync(`${path}/${limit}`, `${bytes}`);
  if (existsSync(`${path}/${swap}`)) writeFileSync(`${path}/${swap}`, '0');
  return { wrapper: ['sh', '-c', 'echo $$ >"$0/cgroup.procs" && exec "$@"', path], remove };
}
