/** A snapshot store in a local directory. */

import { open, readdir, rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { syncDirectory } from '../../raft/wal/node-disk.ts';
import type { SnapshotStore } from '../../server/snapshot/snapshot-store.ts';
import { makeFolder } from '../data-dir.ts';
import { verifySnapshot } from '../offline/snapshot-file.ts';

const PARTIAL = '.partial';

export function folderStore(path: string): SnapshotStore {
  return {
    async names() {
      makeFolder(path, 0o700);
      return readdir(path);
    },
    save: (name, archive) =>
      withVerifiedArchive(path, name, archive, async (file) => {
        await rename(file, join(path, name));
        await syncDirectory(path);
      }),
    remove: (name) => rm(join(path, name)),
  };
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
    await verifySnapshot(path);
    await use(path);
  } finally {
    await rm(path, { force: true });
  }
}
