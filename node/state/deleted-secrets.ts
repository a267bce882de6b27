/** Remembers deleted initial and management tokens by the digest of their secret, so that a configuration file cannot revive one. */

import { hash } from 'node:crypto';
import { type AclToken, MANAGEMENT_POLICY } from '../../shared/model/acl.ts';
import type { Change } from './change.ts';
import { clusterLevel } from './cluster-level.ts';
import type { Tables } from './tables.ts';

export const INITIAL_TOKEN_DESCRIPTION = 'Initial Management Token';
/** With a policy's name, the description of the other initial tokens. */
export const SCOPED_TOKEN_PREFIX = 'Initial token: ';

/** Separate prefixes in `indexes`, so that a program that issues many management tokens cannot displace the configured ones. */
const INITIAL = 'deleted-initial-token.';
const OTHER = 'deleted-management-token.';
const SCOPED = 'deleted-scoped-token.';
const PREFIXES = [INITIAL, OTHER, SCOPED];
const MAX_PER_PREFIX = 1000;

/** Any server's file may name the secret, so the decision rests on the token alone. */
export function recordDeletedSecret({ index, tables }: Change, token: AclToken): void {
  const isInitial =
    token.Description === INITIAL_TOKEN_DESCRIPTION ||
    token.CreateIndex === tables.indexes.get('acl-bootstrap');
  const isManagement =
    token.AuthMethod === undefined && token.Policies?.some(({ ID }) => ID === MANAGEMENT_POLICY);
  const isScoped = clusterLevel(tables) >= 8 && token.Description.startsWith(SCOPED_TOKEN_PREFIX);
  if (clusterLevel(tables) < 7 || !(isInitial || isManagement || isScoped)) return;
  const prefix = isInitial ? INITIAL : isManagement ? OTHER : SCOPED;
  tables.indexes.set(prefix + digestOf(token.SecretID), index);
  let [count, oldest, oldestIndex] = [0, '', Number.POSITIVE_INFINITY];
  tables.indexes.scanPrefix(prefix, (deletedAt, key) => {
    count++;
    if (deletedAt < oldestIndex) [oldest, oldestIndex] = [key, deletedAt];
  });
  if (count > MAX_PER_PREFIX) tables.indexes.delete(oldest);
}

export function isDeletedSecret({ indexes }: Tables, secret: string): boolean {
  return PREFIXES.some((prefix) => indexes.get(prefix + digestOf(secret)) !== undefined);
}

/** Copies the record of a deletion, if there is one, from the state that a restore has replaced. */
export function keepDeletedSecret({ index, tables }: Change, replaced: Tables, secret: string): void {
  for (const prefix of PREFIXES) {
    const key = prefix + digestOf(secret);
    if (replaced.indexes.get(key) === undefined) continue;
    tables.indexes.set(key, index);
    // The token will not bootstrap a snapshot without ACLs, and anybody else could.
    if (prefix !== SCOPED && !tables.indexes.get('acl-bootstrap')) tables.indexes.set('acl-bootstrap', index);
  }
}

function digestOf(secret: string): string {
  return hash('sha256', secret, 'base64url');
}
