/** The age of the newest backup, and the warnings about a missing or old one and about undo. */

import { formatDurationMs } from '../../../../shared/formats/durations.ts';
import { advice } from '../../../../shared/recommended-settings.ts';
import { type ClusterFacts, gauge } from './facts.ts';
import type { FindingKind } from './finding.ts';

/** Allows for the time that saving takes. `ProconsulBackupOld` uses the same bound. */
const GRACE_S = 600;

export type BackupStatus =
  | { readonly kind: 'found'; readonly node: string; readonly ageS: number; readonly isOld: boolean }
  | { readonly kind: 'none' | 'unknown'; readonly reason: string };

/** @returns undefined if no server reports on backups: all are unreachable, in development mode or of an older release */
export function backupStatus({ agents }: ClusterFacts): BackupStatus | undefined {
  const servers = agents.flatMap((agent) => {
    const { Config, DebugConfig, Stats } = agent.self;
    const { Backups, DevMode } = DebugConfig;
    if (Backups === undefined && (DevMode || gauge(agent, 'snapshot_agent.interval') !== 0)) return [];
    return {
      node: Config.NodeName,
      ageS: Backups?.AgeSeconds ?? -1,
      intervalS: Backups?.IntervalSeconds ?? 0,
      isUncertain: (Backups?.Unchecked ?? 0) > 0,
      isLeader: Stats.consul?.leader === 'true',
    };
  });
  if (servers.length === 0) return undefined;
  const namesOf = (list: typeof servers) => list.map(({ node }) => node).join(', ');
  if (servers.every(({ intervalS }) => intervalS === 0))
    return { kind: 'none', reason: `scheduled snapshots are off on ${namesOf(servers)}` };
  const hasLeader = servers.some(({ isLeader }) => isLeader);
  const [newest] = servers.filter(({ ageS }) => ageS >= 0).sort((a, b) => a.ageS - b.ageS);
  if (newest !== undefined) {
    const { ageS, intervalS, node } = newest;
    const isOld = ageS > 2 * intervalS + GRACE_S;
    // A follower's directory is old whenever the leader has one of its own.
    if (hasLeader || !isOld) return { kind: 'found', node, ageS, isOld };
  }
  if (!hasLeader) return { kind: 'unknown', reason: 'no report from a leader' };
  const uncertain = servers.filter(({ isUncertain }) => isUncertain);
  return uncertain.length > 0
    ? { kind: 'unknown', reason: `${namesOf(uncertain)} could not list or date them; see the server log` }
    : { kind: 'none', reason: `${namesOf(servers)} found no backup that loads` };
}

export function describeBackup({ ageS, node }: Extract<BackupStatus, { kind: 'found' }>): string {
  return `the newest backup that loaded is ${formatDurationMs(ageS * 1000)} old, according to ${node}`;
}

export const NO_BACKUP: FindingKind = {
  name: 'no-backup',
  severity: 'warning',
  when: 'Scheduled snapshots are off, or none of them loads. Files from `snapshot save` are not counted.',
  remedy: `Set ${advice('snapshot_agent.default_storage.enabled')} on every server, or check the leader's log if a destination is set. See docs/operate/backups.md.`,
  find(facts: ClusterFacts): string[] {
    const status = backupStatus(facts);
    return status?.kind === 'none' ? [status.reason] : [];
  },
};

export const OLD_BACKUP: FindingKind = {
  name: 'old-backup',
  severity: 'warning',
  when: 'The newest scheduled snapshot that loaded is older than two intervals and ten minutes.',
  remedy: "Check the leader's log, its `snapshot_agent` settings and the free space of the destination.",
  find(facts: ClusterFacts): string[] {
    const status = backupStatus(facts);
    return status?.kind === 'found' && status.isOld ? [describeBackup(status)] : [];
  },
};
