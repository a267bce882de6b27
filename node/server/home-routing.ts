/** Routes requests about ACLs and config entries: to the primary datacenter, except for objects local to this one. */

import { refused } from '../../shared/errors.ts';
import type { Config } from '../config/config.ts';
import {
  aclAuthMethodDelete,
  aclAuthMethodList,
  aclAuthMethodRead,
  aclAuthMethodSet,
  aclBindingRuleDelete,
  aclBindingRuleList,
  aclBindingRuleRead,
  aclBindingRuleSet,
  aclLogin,
  aclLogout,
  aclOidcAuthUrl,
  aclOidcCallback,
  aclPolicyDelete,
  aclPolicySet,
  aclRoleDelete,
  aclRoleSet,
  aclTokenClone,
  aclTokenDelete,
  aclTokenExpanded,
  aclTokenList,
  aclTokenRead,
  aclTokenSelf,
  aclTokenSet,
  type ConfigEntryApplyArgs,
  configEntryApply,
} from '../rpc/endpoints.ts';
import { tokenByAccessor, tokenBySecret } from '../state/acl.ts';
import { clusterLevel } from '../state/cluster-level.ts';
import { isOwnEntry, UNREPLICATED_KIND } from '../state/config-replicas.ts';
import type { Tables } from '../state/tables.ts';
import { replicaSet } from './endpoints/config-entry.ts';

const named = (...endpoints: readonly { readonly name: string }[]) =>
  new Set(endpoints.map(({ name }) => name));

const OF_PRIMARY = named(aclPolicySet, aclPolicyDelete, aclRoleSet, aclRoleDelete);
const TOKEN_READS = named(aclTokenList, aclTokenRead, aclTokenExpanded, aclTokenSelf);
/** The writes whose datacenter depends on a stored object. */
export const ROUTED_BY_STATE: ReadonlySet<string> = named(
  aclTokenClone,
  aclTokenDelete,
  aclLogout,
  configEntryApply,
);
/** The endpoints involved in logins, which create local tokens. */
const LOGINS = named(
  aclAuthMethodDelete,
  aclAuthMethodList,
  aclAuthMethodRead,
  aclAuthMethodSet,
  aclBindingRuleDelete,
  aclBindingRuleList,
  aclBindingRuleRead,
  aclBindingRuleSet,
  aclLogin,
  aclOidcAuthUrl,
  aclOidcCallback,
);

/**
 * @returns the datacenter that handles the request
 * @throws ConsulError 500 if the request needs local tokens and token replication is disabled
 */
export type HomeRouter = (name: string, args: unknown) => string;

type Datacenters = Pick<Config, 'acl' | 'datacenter' | 'primaryDatacenter'>;

/** @returns undefined if this is the primary datacenter */
export function createHomeRouter(
  { acl, datacenter, primaryDatacenter }: Datacenters,
  tables: () => Tables,
): HomeRouter | undefined {
  if (datacenter === primaryDatacenter) return undefined;
  const homeOf = (isLocal: boolean | undefined) => (isLocal === true ? datacenter : primaryDatacenter);
  return (name, args) => {
    if (name === configEntryApply.name) {
      const write = args as ConfigEntryApplyArgs;
      const entry = write.op === 'delete' ? write : { kind: write.entry.Kind, name: write.entry.Name };
      const home = configEntryHomeOf({ datacenter, primaryDatacenter }, tables(), entry);
      if (entry.kind === UNREPLICATED_KIND && home !== datacenter)
        throw refused(`${UNREPLICATED_KIND} writes must not target secondary datacenters.`);
      return home;
    }
    if (!acl.enabled) return datacenter;
    if (OF_PRIMARY.has(name)) return primaryDatacenter;
    if (TOKEN_READS.has(name)) return acl.enableTokenReplication ? datacenter : primaryDatacenter;
    if (LOGINS.has(name) && !acl.enableTokenReplication)
      throw refused('Token replication is required for auth methods to function');
    if (name === aclTokenSet.name) {
      const { token } = args as { readonly token: { readonly Local: boolean } };
      if (token.Local && !acl.enableTokenReplication) throw refused('Local tokens are disabled');
      return homeOf(token.Local);
    }
    if (name === aclTokenClone.name || name === aclTokenDelete.name) {
      const { accessor } = args as { readonly accessor: string };
      return homeOf(tokenByAccessor(tables(), accessor)?.Local);
    }
    if (name === aclLogout.name)
      return homeOf(tokenBySecret(tables(), (args as { readonly secret: string }).secret)?.Local);
    return datacenter;
  };
}

/** The primary datacenter, unless the entry is this one's own or its servers cannot replicate yet. */
export function configEntryHomeOf(
  { datacenter, primaryDatacenter }: Omit<Datacenters, 'acl'>,
  tables: Tables,
  { kind, name }: { readonly kind: string; readonly name: string },
): string {
  return clusterLevel(tables) < replicaSet.level || isOwnEntry(tables, kind, name)
    ? datacenter
    : primaryDatacenter;
}
