/** Selects the stores for scheduled snapshots from the configuration. */

import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Clock } from '../../../shared/env.ts';
import type { Config } from '../../config/config.ts';
import type { SnapshotStore } from '../../server/snapshot/snapshot-store.ts';

/** @returns a lazy factory for each destination, since only the leader needs the stores */
export function snapshotStoresOf(
  { dataDir, snapshotAgent }: Pick<Config, 'dataDir' | 'snapshotAgent'>,
  clock: Clock,
): (() => Promise<SnapshotStore>)[] {
  const { awsStorage, backupDestinations, localStorage, snapshot } = snapshotAgent;
  const paths = new Set([localStorage, ...backupDestinations.localStorage].flatMap(({ path }) => path || []));
  const buckets = [awsStorage, ...backupDestinations.awsStorage].filter(({ s3Bucket }) => s3Bucket !== '');
  const scratch = snapshot.localScratchPath || dataDir || tmpdir();
  // A store deletes the partial files in its directory, so stores cannot share one.
  const scratchOf = (i: number) => (paths.size + buckets.length > 1 ? join(scratch, `upload-${i}`) : scratch);
  return [
    ...[...paths].map((path) => async () => (await import('./folder.ts')).folderStore(path)),
    ...buckets.map(
      (bucket, i) => async () =>
        (await import('./s3.ts')).s3Store(bucket, scratchOf(i), { env: process.env, clock }),
    ),
  ];
}
