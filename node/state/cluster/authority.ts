/** The built-in CA: one replicated record, created by the first leader. */

import type { CaConfiguration, CaRoots, CertificateAuthority } from '../../../shared/model/connect.ts';
import type { Change } from '../change.ts';
import { internDeep } from '../collections/interning.ts';
import { changedFields, record } from '../history/history.ts';
import { type QueryResult, resultFrom } from '../query-result.ts';
import { raiseTable } from '../table-indexes.ts';
import type { Tables } from '../tables.ts';
import { topic } from '../topics.ts';

const KEY = 'authority';

/** Returns the CA with its private key, or undefined until the first leader has created it. */
export function builtInCa(tables: Tables): CertificateAuthority | undefined {
  return tables.authority.get(KEY);
}

/** Stores the CA unless one exists. */
export function initializeCa(change: Change, authority: CertificateAuthority): void {
  const { index, tables } = change;
  if (builtInCa(tables) !== undefined) return;
  const indexes = { CreateIndex: index, ModifyIndex: index };
  storeCa(tables, {
    ...authority,
    root: { ...authority.root, ...indexes },
    configuration: { ...authority.configuration, ...indexes },
  });
  touch(change);
}

/** @returns false if the CA does not exist yet */
export function configureCa(
  change: Change,
  configuration: Omit<CaConfiguration, 'CreateIndex' | 'ModifyIndex'>,
): boolean {
  const { index, tables } = change;
  const authority = builtInCa(tables);
  if (authority === undefined) return false;
  const { CreateIndex } = authority.configuration;
  const Detail = changedFields(authority.configuration.Config, configuration.Config);
  record(change, 'config', 'changed', { Key: 'connect-ca', Detail });
  storeCa(tables, {
    ...authority,
    configuration: { ...configuration, CreateIndex, ModifyIndex: index },
  });
  touch(change);
  return true;
}

export interface RootRotation extends Pick<CertificateAuthority, 'privateKey' | 'root'> {
  /** The ID of the root to retire, and the Unix time in milliseconds until which it stays trusted. */
  readonly previousId: string;
  readonly untilMs: number;
}

/** @returns false if `previousId` is no longer the active root */
export function rotateRoot(change: Change, { previousId, privateKey, root, untilMs }: RootRotation): boolean {
  const { index, tables } = change;
  const authority = builtInCa(tables);
  if (authority?.root.ID !== previousId) return false;
  const previous = { ...authority.root, Active: false, ModifyIndex: index };
  storeCa(tables, {
    ...authority,
    privateKey,
    root: { ...root, CreateIndex: index, ModifyIndex: index },
    retired: [{ root: previous, untilMs }, ...(authority.retired ?? [])],
  });
  touch(change);
  return true;
}

export function pruneRoots(change: Change, nowMs: number): void {
  const authority = builtInCa(change.tables);
  if (authority?.retired === undefined) return;
  storeCa(change.tables, {
    ...authority,
    retired: authority.retired.filter(({ untilMs }) => untilMs > nowMs),
  });
  touch(change);
}

export function storeCa(tables: Tables, authority: CertificateAuthority): void {
  tables.authority.set(KEY, internDeep(authority));
}

/** The root list is empty until the CA exists. */
export function caRoots(tables: Tables): QueryResult<CaRoots> {
  const authority = builtInCa(tables);
  const found =
    authority === undefined
      ? { ActiveRootID: '', TrustDomain: '', Roots: [] }
      : {
          ActiveRootID: authority.root.ID,
          TrustDomain: trustDomain(authority.clusterId),
          Roots: [authority.root, ...(authority.retired ?? []).map(({ root }) => root)],
        };
  return resultFrom(['authority'], [topic.authority], found);
}

export function caConfiguration(tables: Tables): QueryResult<CaConfiguration | null> {
  return resultFrom(['authority'], [topic.authority], builtInCa(tables)?.configuration ?? null);
}

/** The SPIFFE trust domain of issued certificates. */
export function trustDomain(clusterId: string): string {
  return `${clusterId}.consul`;
}

function touch({ index, tables, watches }: Change): void {
  raiseTable(tables, 'authority', index);
  watches.touch(topic.authority);
}
