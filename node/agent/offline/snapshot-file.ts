/** Verifies and inspects snapshot archives without a server. */

import { clusterName } from '../../../shared/cluster-identity.ts';
import { messageOf } from '../../../shared/errors.ts';
import type { ObjectSelectors } from '../../../shared/undo/selection.ts';
import { type ArchiveMeta, readArchive } from '../../server/snapshot/archive-reader.ts';
import { clusterIdentity } from '../../state/cluster/cluster-identity.ts';
import { SnapshotReader, trialLoaderOf } from '../../state/snapshots/snapshot.ts';
import { SnapshotStats } from '../../state/snapshots/snapshot-stats.ts';
import type { Tables } from '../../state/tables.ts';
import { selectedObjects } from '../../state/undo/objects.ts';
import { type SnapshotSource, streamOf } from './snapshot-source.ts';

/**
 * Restores the snapshot in memory, as a server would.
 *
 * @returns the metadata and the counts of user-visible objects
 * @throws like `verifySnapshot`, or Error if the snapshot is from another program or a newer release
 */
export async function dryRunRestore(
  source: SnapshotSource,
): Promise<{ meta: ArchiveMeta; counts: Record<string, number> }> {
  const { meta, tables } = await loadSnapshot(source);
  return {
    meta,
    counts: {
      Nodes: tables.nodes.size,
      'Service instances': tables.instances.size,
      Checks: tables.checks.size,
      Keys: tables.kv.size,
      Sessions: tables.sessions.size,
      'Prepared queries': tables.preparedQueries.size,
      'Config entries': tables.configEntries.size,
      'ACL tokens': tables.aclTokens.size,
      'ACL policies': tables.aclPolicies.size,
      'ACL roles': tables.aclRoles.size,
    },
  };
}

let lastTrial: Promise<unknown> = Promise.resolve();

/**
 * Like `dryRunRestore`, for a running server: it discards keys once they have loaded, and loads one file at a time.
 *
 * @returns the name of the cluster that saved it, if that had one
 * @throws like `dryRunRestore`
 */
export function trialLoad(path: string): Promise<string | undefined> {
  const trial = lastTrial.then(async () => {
    const reader = new SnapshotReader(trialLoaderOf);
    await readArchive(await streamOf(path), async (chunk) => reader.push(chunk));
    const identity = clusterIdentity(reader.finish());
    return identity && clusterName(identity);
  });
  // The caller receives the error.
  lastTrial = trial.catch(() => undefined);
  return trial;
}

/** The objects that `undo -snapshot` restores. @throws like `dryRunRestore` */
export async function readSnapshotObjects(
  path: string,
  selectors: ObjectSelectors,
): Promise<ReturnType<typeof selectedObjects>> {
  const { tables } = await loadSnapshot(path);
  // Roles must not link to policies that had been deleted by then.
  tables.undo.clear();
  return selectedObjects(tables, selectors);
}

async function loadSnapshot(source: SnapshotSource): Promise<{ meta: ArchiveMeta; tables: Tables }> {
  const reader = new SnapshotReader();
  const meta = await readArchive(await streamOf(source), async (chunk) => reader.push(chunk));
  return { meta, tables: reader.finish() };
}

/** Consul's state starts with a MessagePack map that has this one key. */
const CONSUL_HEAD = Buffer.from('\x81\xa9LastIndex', 'latin1');

export interface SnapshotContents {
  readonly isFromConsul: boolean;
  readonly meta: ArchiveMeta;
  readonly sums: SnapshotStats;
  /** The error that stopped decoding, for example because another program wrote the state. */
  readonly problem: string | undefined;
}

/**
 * Verifies the archive and summarizes its state in one pass.
 *
 * @param partOf see `SnapshotStats`
 * @throws like `verifySnapshot`
 */
export async function inspectSnapshot(
  source: SnapshotSource,
  partOf?: (key: string) => string | undefined,
): Promise<SnapshotContents> {
  const sums = new SnapshotStats(partOf);
  let problem: string | undefined;
  const take = (step: () => void) => {
    try {
      if (problem === undefined) step();
    } catch (error) {
      problem = messageOf(error);
    }
  };
  const archive = await streamOf(source);
  let head = Buffer.alloc(0);
  const meta = await readArchive(archive, async (chunk) => {
    if (head.length < CONSUL_HEAD.length) head = Buffer.concat([head, chunk]).subarray(0, CONSUL_HEAD.length);
    take(() => sums.push(chunk));
  });
  take(() => sums.finish());
  return { meta, sums, problem, isFromConsul: head.equals(CONSUL_HEAD) };
}
