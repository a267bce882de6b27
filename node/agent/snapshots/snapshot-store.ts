/** Selects the store for scheduled snapshots from the configuration. */

import { tmpdir } from 'node:os';
import type { Clock } from '../../../shared/env.ts';
import type { Config } from '../../config/config.ts';
import type { SnapshotStore } from '../../server/snapshot/snapshot-store.ts';

/**
 * @returns a lazy factory, since only the leader needs the store, or undefined if scheduled snapshots are
 * disabled
 */
export function snapshotStoreOf(
  { dataDir, snapshotAgent }: Pick<Config, 'dataDir' | 'snapshotAgent'>,
  clock: Clock,
): (() => Promise<SnapshotStore>) | undefined {
  const { awsStorage, localStorage, snapshot } = snapshotAgent;
  if (localStorage.path !== '')
    return async () => (await import('./folder.ts')).folderStore(localStorage.path);
  if (awsStorage.s3Bucket === '') return undefined;
  const scratch = snapshot.localScratchPath || dataDir || tmpdir();
  return async () =>
    (await import('./s3.ts')).s3Store(awsStorage, scratch, { env: process.env, clock, fetch });
}
