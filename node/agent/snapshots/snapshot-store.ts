/** Selects the stores for scheduled snapshots from the configuration. */

import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Clock } from '../../../shared/env.ts';
import type { Config } from '../../config/config.ts';
import type { SnapshotDestination } from '../../server/snapshot/snapshot-store.ts';

/** The default directory usually shares its disk with the Raft log, which must not run out of space. */
const RESERVED_BYTES = 256 * 1024 * 1024;

/** The stores' code is loaded on first use. */
export function snapshotStoresOf(
  { dataDir, snapshotAgent }: Pick<Config, 'dataDir' | 'snapshotAgent'>,
  clock: Clock,
): SnapshotDestination[] {
  const { awsStorage, backupDestinations, defaultStorage, localStorage, snapshot } = snapshotAgent;
  const paths = new Set([localStorage, ...backupDestinations.localStorage].flatMap(({ path }) => path || []));
  const buckets = [awsStorage, ...backupDestinations.awsStorage].filter(({ s3Bucket }) => s3Bucket !== '');
  if (paths.size + buckets.length === 0) {
    const { enabled, maxBytes } = defaultStorage;
    const path = defaultStorage.path || (dataDir && join(dataDir, 'backups'));
    return enabled && path ? [{ ...directory(path, RESERVED_BYTES), maxBytes }] : [];
  }
  const scratch = snapshot.localScratchPath || dataDir || tmpdir();
  // A store deletes the partial files in its directory, so stores cannot share one.
  const scratchOf = (i: number) => (paths.size + buckets.length > 1 ? join(scratch, `upload-${i}`) : scratch);
  return [
    ...[...paths].map((path) => directory(path)),
    ...buckets.map((bucket, i) => ({
      isDirectory: false,
      open: async () => (await import('./s3.ts')).s3Store(bucket, scratchOf(i), { env: process.env, clock }),
    })),
  ];
}

function directory(path: string, reservedBytes?: number): SnapshotDestination {
  return {
    isDirectory: true,
    open: async () => (await import('./folder.ts')).folderStore(path, reservedBytes),
  };
}
