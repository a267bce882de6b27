/** A snapshot store in a local directory. */

import { open, readdir, rename, rm, stat, statfs } from 'node:fs/promises';
import { join } from 'node:path';
import { syncDirectory } from '../../lib/sync-directory.ts';
import type { SnapshotStore } from '../../server/snapshot/snapshot-store.ts';
import { makeFolder } from '../data-dir.ts';
import { trialLoad } from '../offline/snapshot-file.ts';

const PARTIAL = '.partial';

/** @param reservedBytes a snapshot fails instead of leaving less free space than this */
export function folderStore(path: string, reservedBytes?: number): SnapshotStore {
  return {
    names: async () => (await unlessMissing(readdir(path))) ?? [],
    save(name, archive) {
      const limited = async () =>
        reservedBytes === undefined ? archive() : withinFreeSpace(path, reservedBytes, archive);
      return withVerifiedArchive(path, name, limited, async (file) => {
        await rename(file, join(path, name));
        await syncDirectory(path);
      });
    },
    remove: (name) => rm(join(path, name), { force: true }),
    files: {
      async stat(name) {
        const found = await unlessMissing(stat(join(path, name)));
        return found && { bytes: found.size, version: `${found.size} ${found.ctimeMs}` };
      },
      load: (name) => trialLoad(join(path, name)),
    },
  };
}

async function unlessMissing<T>(read: Promise<T>): Promise<T | undefined> {
  try {
    return await read;
  } catch (error) {
    if (['ENOENT', 'ENOTDIR'].includes(Object(error).code)) return undefined;
    throw error;
  }
}

async function* withinFreeSpace(
  folder: string,
  reservedBytes: number,
  archive: () => Promise<AsyncIterable<Uint8Array>>,
): AsyncGenerator<Uint8Array> {
  const { bavail, bsize } = await statfs(folder);
  let freeBytes = bavail * bsize;
  for await (const chunk of await archive()) {
    freeBytes -= chunk.length;
    if (freeBytes < reservedBytes)
      throw new Error(`the snapshot would leave less than ${reservedBytes / 2 ** 20} MiB free in ${folder}`);
    yield chunk;
  }
}

/**
 * Writes and verifies a temporary archive, passes it to `use`, and deletes it unless `use` moved it.
 * @param use receives the file's path
 */
export async function withVerifiedArchive(
  folder: string,
  name: string,
  archive: () => Promise<AsyncIterable<Uint8Array>>,
  use: (path: string) => Promise<void>,
): Promise<void> {
  makeFolder(folder, 0o700);
  // Delete partial files left by a killed server. Each can be as large as the state.
  const left = (await readdir(folder)).filter((each) => each.endsWith(`.snap${PARTIAL}`));
  for (const each of left) await rm(join(folder, each), { force: true });
  const path = join(folder, `${name}${PARTIAL}`);
  try {
    const file = await open(path, 'wx', 0o600);
    try {
      await file.writeFile(await archive());
      await file.sync();
    } finally {
      await file.close();
    }
    await trialLoad(path);
    await use(path);
  } finally {
    await rm(path, { force: true });
  }
}
