/** Resolves a token secret in the local datacenter, then in the primary, which stores global tokens. */

import type { Logger } from '../../shared/log.ts';
import type { ResolvedToken } from '../acl/authorizer-cache.ts';
import type { Backend } from './backend.ts';
import { aclTokenResolve } from './endpoints.ts';

export interface TokenLookupOptions {
  readonly datacenter: string;
  readonly primaryDatacenter: string;
  readonly log: Logger;
}

/** The returned function resolves to null if no such token is valid in this datacenter. */
export function tokenLookup(
  backend: Pick<Backend, 'read'>,
  { datacenter, log, primaryDatacenter }: TokenLookupOptions,
): (secret: string) => Promise<ResolvedToken | null> {
  const resolveIn = async (secret: string, where: string, consistency: 'default' | 'stale') =>
    (await backend.read(aclTokenResolve, { secret }, { datacenter: where, token: '', consistency })).value;
  return async (secret) => {
    // A lagging follower may not have a new token yet, so retry on the leader.
    const own = (await resolveIn(secret, '', 'stale')) ?? (await resolveIn(secret, '', 'default'));
    if (own !== null || datacenter === primaryDatacenter) return own;
    const global = await resolveIn(secret, primaryDatacenter, 'default');
    if (global?.isLocal !== true) return global;
    log.warn(`This is a local token in datacenter "${primaryDatacenter}"`);
    return null;
  };
}
