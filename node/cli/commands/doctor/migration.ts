/** The findings about a migration from Consul. */

import { describeLeft, removalCommand } from '../../../migration/left-behind.ts';
import { type ClusterFacts, gauge } from './facts.ts';
import { capped, type FindingKind } from './finding.ts';

export const IMPORTER_STOPPED: FindingKind = {
  name: 'importer-stopped',
  severity: 'problem',
  when: 'A migration from Consul is in progress, but its importer has stopped, cannot reach a cluster or is a minute behind.',
  remedy:
    'Run `proconsul import -apply -mirror` again, or check its output: each cluster has outdated instances and keys of the other. See docs/guides/moving-from-consul.md.',
  find({ importer }) {
    if (importer === undefined) return [];
    const { failure, migration, silentMs } = importer;
    const subject = `the importer from ${migration.Source}`;
    if (silentMs !== undefined)
      return [`${subject} stopped or lost the new cluster ${Math.round(silentMs / 1000)} s ago`];
    if (failure !== undefined) return [`${subject} is not copying: ${failure}`];
    return migration.LagMs < 60_000 ? [] : [`${subject} is ${Math.round(migration.LagMs / 1000)} s behind`];
  },
};

export const MIGRATION_CONFLICT: FindingKind = {
  name: 'migration-conflict',
  severity: 'problem',
  when: 'The importer cannot copy or delete an object, for example after a write to Consul under a prefix that has moved.',
  remedy:
    'Stop the writer, then give the item the same value in both clusters or delete it. See docs/guides/moving-from-consul.md.',
  find: ({ importer }) => capped(importer?.problems ?? []),
};

export const LEFT_IN_CONSUL: FindingKind = {
  name: 'left-in-consul',
  severity: 'warning',
  when: '`import -finish` has left an instance behind in Consul. Nothing updates its copy, which turns from passing to warning after ten minutes.',
  remedy:
    'Register the instance in this cluster, or remove its copy once it has stopped. See docs/guides/moving-from-consul.md.',
  find: ({ leftBehind = [] }) =>
    capped(
      leftBehind.map(
        (each) => `${describeLeft(each)} is no longer updated. To remove it: ${removalCommand(each)}`,
      ),
    ),
};

export const KEYS_NOT_MOVED: FindingKind = {
  name: 'keys-not-moved',
  severity: 'problem',
  when: 'In the last minute, a write or lock was refused because its key has not moved from Consul.',
  remedy:
    "Move the prefix that the client's error names with `proconsul move -prefix`, or move the client's machine back. See docs/guides/moving-from-consul.md.",
  find: ({ agents }: ClusterFacts): string[] =>
    agents.some((agent) => gauge(agent, 'migration.refusing_writes') === 1)
      ? ['writes were refused in the last minute, because their keys had not moved from Consul']
      : [],
};
