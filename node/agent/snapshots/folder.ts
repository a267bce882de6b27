/** A snapshot store in a local directory. */

import { createHash } from 'node:crypto';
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
      withWholeFile(path, name, archive, async (file) => {
        await rename(file, join(path, name));
        await syncDirectory(path);
      }),
    remove: (name) => rm(join(path, name)),
  };
}

/**
 * Writes and verifies a temporary archive, passes it to `use`, and deletes it unless `use` moved it.
 * @param use receives the file's path and SHA-256 digest
 */
export async function withWholeFile(
  folder: string,
  name: string,
  archive: () => Promise<AsyncIterable<Uint8Array>>,
  use: (path: string, sha256: string) => Promise<void>,
): Promise<void> {
  makeFolder(folder, 0o700);
  // Delete partial files left by a killed server. Each can be as large as the state.
  const left = (await readdir(folder)).filter((each) => each.endsWith(`.snap${PARTIAL}`));
  for (const each of left) await rm(join(folder, each), { force: true });
  const path = join(folder, `${name}${PARTIAL}`);
  try {
    const hash = createHash('sha256');
    const file = await open(path, 'wx', 0o600);
    try {
      await file.writeFile(hashed(await archive(), hash));
      await file.sync();
    } finally {
      await file.close();
    }
    await verifySnapshot(path);
    await use(path, hash.digest('hex'));
  } finally {
    await rm(path, { force: true });
  }
}

async function* hashed(
  content: AsyncIterable<Uint8Array>,
  hash: ReturnType<typeof createHash>,
): AsyncGenerator<Uint8Array> {
  for await (const chunk of content) {
    hash.update(chunk);
    yield chunk;
  }
}
