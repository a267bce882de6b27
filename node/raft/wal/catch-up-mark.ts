/** The empty file `catching-up` marks a log that began empty and has not caught up with a leader since. */

import { type Disk, writeFile } from './disk.ts';

export const CATCH_UP_MARK = 'catching-up';

/**
 * Call before the first append. It marks an empty log durably.
 *
 * @returns whether the log is marked
 */
export async function openCatchUpMark(disk: Disk, directory: string, isEmpty: boolean): Promise<boolean> {
  if (!isEmpty) return (await disk.list(directory)).includes(CATCH_UP_MARK);
  await writeFile(disk, `${directory}/${CATCH_UP_MARK}`, new Uint8Array());
  await disk.syncDirectory(directory);
  return true;
}

export async function removeCatchUpMark(disk: Disk, directory: string): Promise<void> {
  await disk.remove(`${directory}/${CATCH_UP_MARK}`);
  await disk.syncDirectory(directory);
}
