/** The memory available to this process. */

import { readFileSync } from 'node:fs';
import { totalmem } from 'node:os';

/**
 * The machine's memory, or the lowest limit of the process's cgroup and its ancestors, in bytes.
 * `process.constrainedMemory` reads only the process's own cgroup, and takes a v1 reservation for a limit.
 *
 * @param root prefixes the paths under `/proc` and `/sys`
 */
export function memoryLimit(root = ''): number {
  const limits = limitFiles(readIfPresent(`${root}/proc/self/cgroup`))
    .map((file) => parseLimit(readIfPresent(root + file)))
    .filter((bytes) => bytes > 0);
  return Math.min(totalmem(), ...limits);
}

/** @param membership lines of `ID:CONTROLLERS:PATH`; cgroup v2 lists no controllers (cgroups(7)) */
function limitFiles(membership: string): string[] {
  return [...membership.matchAll(/^\d+:([^:]*):(.*)$/gm)].flatMap(([, controllers = '', path = '']) => {
    const names = path.split('/');
    // A container may have its own cgroup mounted at the root, where the deeper paths do not exist.
    const groups = names.map((_, depth) => names.slice(0, depth + 1).join('/'));
    if (controllers === '')
      return groups.flatMap((group) =>
        ['max', 'high'].map((kind) => `/sys/fs/cgroup${group}/memory.${kind}`),
      );
    return controllers.split(',').includes('memory')
      ? groups.flatMap((group) =>
          ['limit_in_bytes', 'stat'].map((kind) => `/sys/fs/cgroup/memory${group}/memory.${kind}`),
        )
      : [];
  });
}

/** In cgroup v1, `memory.stat` also covers the ancestors that a container cannot see, such as an ECS task. */
function parseLimit(text: string): number {
  return Number(/^hierarchical_memory_limit (\d+)$/m.exec(text)?.[1] ?? text);
}

function readIfPresent(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    // Other systems have no cgroups, and a cgroup without the memory controller has no such file.
    return '';
  }
}

/** V8's own figure includes the young generation, which matters beside a small configured heap. */
export function heapLimit(): number {
  const flags = `${process.env.NODE_OPTIONS ?? ''} ${process.execArgv.join(' ')}`;
  const configuredMb = Number([...flags.matchAll(/--max[-_]old[-_]space[-_]size=(\d+)/g)].at(-1)?.[1]);
  return configuredMb > 0
    ? configuredMb * 2 ** 20
    : process.getBuiltinModule('node:v8').getHeapStatistics().heap_size_limit;
}
