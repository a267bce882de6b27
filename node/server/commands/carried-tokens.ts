/** Keeps the configured initial tokens valid when the snapshot of another installation replaces the state. */

import { isDeepStrictEqual } from 'node:util';
import type { AclPolicy, AclToken } from '../../../shared/model/acl.ts';
import { tokenHash } from '../../acl/content-hash.ts';
import {
  hasExpired,
  linked,
  POLICIES,
  setToken,
  tokenByAccessor,
  tokenBySecret,
  withName,
} from '../../state/acl.ts';
import type { Change } from '../../state/change.ts';
import { isDeletedSecret, keepDeletedSecret } from '../../state/deleted-secrets.ts';
import type { Tables } from '../../state/tables.ts';

/**
 * The secrets identify an installation, because servers that are rebuilt from their files get a new cluster ID.
 * A token that the installation's own snapshot lacks may have been revoked.
 *
 * @param change of the restored state
 */
export function carryInitialTokens(change: Change, replaced: Tables, secrets: readonly string[]): void {
  const { nowMs, tables } = change;
  const isOwn = secrets.some((secret) => tokenBySecret(tables, secret) || isDeletedSecret(tables, secret));
  for (const secret of secrets) {
    const token = tokenBySecret(replaced, secret);
    if (token === undefined) keepDeletedSecret(change, replaced, secret);
    else if (!isOwn && !hasExpired(token, nowMs)) carry(change, replaced, token);
  }
}

/** The token must keep exactly its permissions, and the snapshot must still grant them to its counterpart. */
function carry(change: Change, replaced: Tables, token: AclToken): void {
  const { tables } = change;
  const former = onlyPolicy(replaced, token);
  const policy = former && withName(tables, POLICIES, former.Name);
  if (former === undefined || policy === undefined || !grantsTheSame(former, policy)) return;
  const isCounterpart = (other: AclToken): boolean =>
    other.Description === token.Description &&
    linked(tables, POLICIES, other.Policies).some(({ ID }) => ID === policy.ID);
  if (tokenByAccessor(tables, token.AccessorID) || !tables.aclTokens.values().some(isCounterpart)) return;
  const relinked = { ...token, Policies: [{ ID: policy.ID, Name: '' }] };
  setToken(change, { ...relinked, Hash: tokenHash(relinked) });
}

/** Undefined if the token has any other source of permissions. */
function onlyPolicy(tables: Tables, token: AclToken): AclPolicy | undefined {
  const [policy, ...more] = linked(tables, POLICIES, token.Policies);
  const others = [more, token.Roles, token.ServiceIdentities, token.NodeIdentities, token.TemplatedPolicies];
  return others.some((grants) => grants?.length) ? undefined : policy;
}

function grantsTheSame(a: AclPolicy, b: AclPolicy): boolean {
  return a.Rules === b.Rules && isDeepStrictEqual(a.Datacenters ?? [], b.Datacenters ?? []);
}
