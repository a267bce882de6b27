/** Replicates config entries, and with them intentions, from the primary datacenter. Runs on a secondary's leader. */

import type { Timer } from '../../../shared/env.ts';
import { messageOf } from '../../../shared/errors.ts';
import type { ConfigEntry } from '../../../shared/model/config-entry.ts';
import { follow } from '../../lib/follow.ts';
import { configEntryReplicated } from '../../rpc/endpoints.ts';
import { clusterLevel } from '../../state/cluster-level.ts';
import { replicaChanges } from '../../state/config-replicas.ts';
import { topic } from '../../state/topics.ts';
import { replicaDeleted, replicaSet } from '../endpoints/config-entry.ts';
import type { LeaderContext } from './leader-context.ts';

/** The blocking-query wait, and the pause between queries that coalesces bursts of changes. */
const WAIT_MS = 300_000;
const GATHER_MS = 1000;

/** @returns a function that stops it */
export function replicateConfigEntries(context: LeaderContext): () => void {
  const { acl, agentTokens, env, log, primaryDatacenter, read, stateWatches } = context;
  let run = new AbortController();
  const restart = () => {
    run.abort();
    run = new AbortController();
    const { signal } = run;
    const token = agentTokens.replication;
    // `doctor` reports a missing token, which stalls the ACLs too.
    if (acl.enabled && token === '') return;
    void follow(env, signal, {
      waitMs: WAIT_MS,
      gatherMs: GATHER_MS,
      query: (blocking) =>
        read(
          configEntryReplicated,
          {},
          { ...blocking, datacenter: primaryDatacenter, token, consistency: 'default' },
        ),
      onReply: ({ value }) => sync(context, value, signal),
      failed: (error) =>
        log.warn('config entry replication error (will retry if still leader)', { error: messageOf(error) }),
    });
  };
  const unsubscribe = agentTokens.subscribe(restart);
  // The primary's index does not show that an own entry was deleted here, or a snapshot restored.
  let pending: Timer | undefined;
  const unwatch = stateWatches.watch([topic.configEntries], () => {
    pending?.cancel();
    pending = env.clock.setTimer(GATHER_MS, restart);
  });
  restart();
  return () => {
    unsubscribe();
    unwatch();
    pending?.cancel();
    run.abort();
  };
}

async function sync(
  { propose, tables }: LeaderContext,
  primary: readonly ConfigEntry[],
  signal: AbortSignal,
): Promise<void> {
  if (clusterLevel(tables()) < replicaSet.level)
    throw new Error('a server of this datacenter is not upgraded yet');
  const { changed, gone } = replicaChanges(tables(), primary);
  const commands = [
    ...changed.map((entry) => replicaSet({ entry })),
    ...gone.map(({ Kind, Name }) => replicaDeleted({ kind: Kind, name: Name })),
  ];
  for (const command of commands) if (!signal.aborted) await propose(command);
}
