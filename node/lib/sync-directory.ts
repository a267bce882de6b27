/** Makes the creation, renaming and removal of a directory's entries durable. */

import { open } from 'node:fs/promises';

export async function syncDirectory(directory: string): Promise<void> {
  // Windows rejects fsync on a read-only handle, so there this is left to the NTFS journal.
  if (process.platform === 'win32') return;
  await using handle = await open(directory, 'r');
  await handle.sync();
}
