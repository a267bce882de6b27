/** Opens and verifies snapshot archives, without loading the code of the state. */

import { open } from 'node:fs/promises';
import { Readable } from 'node:stream';
import { type ArchiveMeta, readArchive } from '../../server/snapshot/archive-reader.ts';

/** A file's path, or the chunks of an archive. */
export type SnapshotSource = string | readonly Uint8Array[];

/** Reads the archive in one pass. @throws the errors of `readArchive`, or a file system error */
export async function verifySnapshot(source: SnapshotSource): Promise<ArchiveMeta> {
  return readArchive(await streamOf(source), async () => {});
}

export async function streamOf(source: SnapshotSource): Promise<Readable> {
  return typeof source === 'string' ? (await open(source)).createReadStream() : Readable.from(source);
}
