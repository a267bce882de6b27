/** Resolves tokens at the leader, for a server that has not caught up for the first time. Caches nothing. */

import type { Clock } from '../../../shared/env.ts';
import { noClusterLeader } from '../../../shared/errors.ts';
import { ANONYMOUS_SECRET } from '../../../shared/model/acl.ts';
import type { AuthorizerCache, ResolvedToken } from '../../acl/authorizer-cache.ts';
import type { Caller } from '../../acl/caller.ts';
import { NO_PERMISSIONS } from '../../acl/caller-resolver.ts';
import type { Backend } from '../../rpc/backend.ts';
import type { ConnectionPool } from '../../rpc/connection-pool.ts';
import type { ReadEndpoint } from '../../rpc/endpoint.ts';
import { aclTokenResolve, statusLeader } from '../../rpc/endpoints.ts';
import { requestOf } from '../../rpc/messages.ts';

export interface LeaderTokensOptions {
  readonly knowsLeader: () => boolean;
  /** This server's read path. */
  readonly read: Backend['read'];
  /** The RPC addresses of the datacenter's other live servers. */
  readonly otherServers: () => readonly string[];
  /** Whether the default policy is `allow`, and this server has applied no entry. A cluster is formed in that state. */
  readonly isOpen: () => boolean;
  /** Whether this server has applied no entry, and `down_policy` admits the tokens that only the primary datacenter stores. */
  readonly defersToPrimary: () => boolean;
  readonly pool: Pick<ConnectionPool, 'call'>;
  readonly authorizers: AuthorizerCache;
  readonly clock: Clock;
}

const SEARCH_TIMEOUT_MS = 750;
const LOOKUP_TIMEOUT_MS = 5000;
const NO_TOKEN = { datacenter: '', token: '', consistency: 'default' } as const;

/**
 * @returns undefined if the token does not exist in this datacenter or has expired
 * @throws ConsulError `No cluster leader`, on which gateways and agents try another server
 */
export async function resolveAtLeader(
  options: LeaderTokensOptions,
  secret: string,
): Promise<Caller | undefined> {
  const token = await fetchToken(options, secret).catch(() => {
    // A broken connection would be reported as a write with an unknown outcome, although nothing has been applied.
    throw noClusterLeader();
  });
  if (token === null || (token.endsMs !== undefined && token.endsMs <= options.clock.nowMs()))
    return undefined;
  return options.authorizers.callerOf(token);
}

async function fetchToken(options: LeaderTokensOptions, secret: string): Promise<ResolvedToken | null> {
  if (options.knowsLeader()) return (await options.read(aclTokenResolve, { secret }, NO_TOKEN)).value;
  const address = await serverWithLeader(options);
  if (address !== undefined) return readAt(options, address, aclTokenResolve, { secret }, LOOKUP_TIMEOUT_MS);
  if (secret === ANONYMOUS_SECRET && options.isOpen()) return NO_PERMISSIONS;
  if (secret !== ANONYMOUS_SECRET && options.defersToPrimary()) return null;
  throw noClusterLeader();
}

/** Gossip announces a server before the leader adds it, and only its link to the leader may be cut. */
function serverWithLeader(options: LeaderTokensOptions): Promise<string | undefined> {
  const candidates = options.otherServers().map(async (address) => {
    if ((await readAt(options, address, statusLeader, {}, SEARCH_TIMEOUT_MS)) === '') throw noClusterLeader();
    return address;
  });
  return Promise.any(candidates).catch(() => undefined);
}

async function readAt<Args, Result>(
  { clock, pool }: LeaderTokensOptions,
  address: string,
  { name }: ReadEndpoint<Args, Result>,
  args: Args,
  timeoutMs: number,
): Promise<Result> {
  const timeout = new AbortController();
  const timer = clock.setTimer(timeoutMs, () => timeout.abort());
  try {
    const response = await pool.call(address, requestOf('read', name, args, NO_TOKEN), timeout.signal);
    if (response.kind !== 'read') throw new Error('unexpected response from peer');
    // The endpoint's name fixes the type of its result.
    return response.reply.value as Result;
  } finally {
    timer.cancel();
  }
}
