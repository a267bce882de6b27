/** Keeps the agents' data directories in memory, so that the real persistence code takes no real time. */

import files from 'node:fs/promises';
import { syncBuiltinESMExports } from 'node:module';
import { basename, dirname, join, sep } from 'node:path';

/** Paths below this one never reach the file system. */
export const DATA_DIRS = join(sep, 'simulated-data-dirs');

/** Replaces the functions of `node:fs/promises` that an agent's persistence uses. Each write is durable at once. */
export function simulateDataDirs(): Disposable {
  const originals = { ...files };
  for (const [name, simulated] of Object.entries(inMemory(new Map()))) {
    const original = Reflect.get(originals, name);
    Reflect.set(files, name, async (...args: [string, string]) =>
      String(args[0]).startsWith(DATA_DIRS) ? simulated(...args) : original(...args),
    );
  }
  syncBuiltinESMExports();
  return {
    [Symbol.dispose]() {
      for (const name of Object.keys(inMemory(new Map())))
        Reflect.set(files, name, Reflect.get(originals, name));
      syncBuiltinESMExports();
    },
  };
}

function inMemory(texts: Map<string, string>): Record<string, (path: string, other: string) => unknown> {
  const done = async (): Promise<void> => {};
  const readFile = (path: string): string => {
    const text = texts.get(path);
    if (text === undefined) throw Object.assign(new Error(`no file ${path}`), { code: 'ENOENT' });
    return text;
  };
  const unlink = (path: string): string => {
    const text = readFile(path);
    texts.delete(path);
    return text;
  };
  return {
    mkdir: done,
    open: (path) => ({
      writeFile: async (text: string) => void texts.set(path, text),
      datasync: done,
      sync: done,
      close: done,
      [Symbol.asyncDispose]: done,
    }),
    readdir: (folder) =>
      [...texts.keys()]
        .filter((path) => dirname(path) === folder)
        .map((path) => ({ name: basename(path), isFile: () => true })),
    readFile,
    rename: (from, to) => texts.set(to, unlink(from)),
    unlink,
  };
}
