/** Announces that one of the agent's tokens no longer works. Gossip carries that without a token. */

import { type Clock, repeat, type Timer } from '../../shared/env.ts';
import { toConsulError } from '../../shared/errors.ts';
import type { AgentTokenKind, AgentTokens } from '../acl/agent-tokens.ts';
import type { Authorizer } from '../acl/authorizer.ts';
import type { CallerResolver } from '../acl/caller-resolver.ts';
import { isUnresolved } from '../acl/remote-tokens.ts';
import type { GossipPool } from '../gossip/types.ts';
import { REJECTED_TOKEN_TAG } from '../rpc/server-members.ts';
import { setTag } from './gossip-tags.ts';

const INTERVAL_MS = 20_000;
/** A new cluster needs some seconds to create its initial tokens. */
const MIN_FAILURES = 2;

export function watchTokens(
  tokens: AgentTokens,
  callers: CallerResolver,
  lan: GossipPool,
  clock: Clock,
): Timer {
  let failures = 0;
  const check = async (): Promise<void> => {
    try {
      const kind = await rejectedToken(tokens, callers);
      failures = kind === undefined ? 0 : failures + 1;
      setTag(lan, REJECTED_TOKEN_TAG, failures >= MIN_FAILURES ? kind : undefined);
    } catch {
      // No server can tell, or gossip has stopped. The last announcement stands.
    }
  };
  tokens.subscribe(() => failures >= MIN_FAILURES && void check());
  return repeat(clock, INTERVAL_MS, check);
}

/** @throws if no server can resolve the tokens */
async function rejectedToken(
  tokens: AgentTokens,
  callers: CallerResolver,
): Promise<AgentTokenKind | undefined> {
  for (const kind of ['default', 'agent'] as const)
    if (tokens[kind] !== '' && (await authorizerOf(tokens[kind], callers)) === undefined) return kind;
  // Unlike a DNS token, a default token may lack all permissions on purpose.
  if (tokens.dns === tokens.default) return undefined;
  const dns = await authorizerOf(tokens.dns, callers);
  const readsNothing = (['node', 'query'] as const).every(
    (resource) => dns === undefined || dns.visibilityKey(resource) === 'none',
  );
  return readsNothing ? 'dns' : undefined;
}

/** @returns undefined if the token does not exist */
async function authorizerOf(secret: string, callers: CallerResolver): Promise<Authorizer | undefined> {
  try {
    const caller = await callers(secret);
    if (isUnresolved(caller)) throw new Error('no server can resolve tokens');
    return caller.authorizer;
  } catch (error) {
    if (toConsulError(error).code === 'permission-denied') return undefined;
    throw error;
  }
}
