/** Caches tokens resolved by remote servers, and applies the down policy while those are unreachable. */

import type { Clock } from '../../shared/env.ts';
import { type ConsulError, toConsulError } from '../../shared/errors.ts';
import type { Logger } from '../../shared/log.ts';
import { createAuthorizer, type DefaultPolicy } from './authorizer.ts';
import { type Caller, TRUSTED } from './caller.ts';
import { aclNotFound, type Callers } from './callers.ts';
import type { Judges, ResolvedToken } from './judges.ts';

export type DownPolicy = 'allow' | 'deny' | 'extend-cache' | 'async-cache';

export interface RemoteTokensOptions {
  readonly defaultPolicy: DefaultPolicy;
  readonly downPolicy: DownPolicy;
  /** The shortest of the three TTLs applies. A role TTL of 0 is ignored. */
  readonly tokenTtlMs: number;
  readonly policyTtlMs: number;
  readonly roleTtlMs: number;
  /** Resolves to null if the token does not exist. */
  readonly ask: (secret: string) => Promise<ResolvedToken | null>;
  readonly judges: Judges;
  readonly clock: Clock;
  readonly log: Logger;
}

const MAX_KEPT = 16_384;
/** The accessor ID shown in permission errors while the servers are unreachable. */
const DOWN = 'primary-dc-down';

interface Known {
  readonly caller: Caller;
  readonly endsMs: number | undefined;
  readonly askedMs: number;
}

export function createRemoteTokens(options: RemoteTokensOptions): Callers {
  const { clock, defaultPolicy, downPolicy, judges, log, policyTtlMs, roleTtlMs, tokenTtlMs } = options;
  const ttlMs = Math.min(tokenTtlMs, policyTtlMs, roleTtlMs || tokenTtlMs);
  const known = new Map<string, Known>();
  const asking = new Map<string, Promise<Caller>>();
  const denied: Caller = { accessor: DOWN, authorizer: createAuthorizer([], 'deny') };
  const undecided: Caller = { accessor: DOWN, authorizer: createAuthorizer([], defaultPolicy) };

  async function ask(secret: string): Promise<Caller> {
    const askedMs = clock.monotonicMs();
    let found: ResolvedToken | null;
    try {
      found = await options.ask(secret);
    } catch (thrown) {
      const error = toConsulError(thrown);
      if (error.code === 'acl-disabled') return keep(secret, { caller: TRUSTED, endsMs: undefined, askedMs });
      return whileDown(secret, error);
    }
    known.delete(secret);
    if (found === null) throw aclNotFound();
    return keep(secret, { caller: judges.callerOf(found), endsMs: found.endsMs, askedMs });
  }

  function keep(secret: string, answer: Known): Caller {
    known.set(secret, answer);
    for (const oldest of known.keys()) {
      if (known.size <= MAX_KEPT) break;
      known.delete(oldest);
    }
    return answer.caller;
  }

  function whileDown(secret: string, error: ConsulError): Caller {
    log.error('Error resolving token', { error: error.message });
    if (downPolicy === 'allow') return { ...TRUSTED, accessor: DOWN };
    if (downPolicy === 'deny') return denied;
    return known.get(secret)?.caller ?? undecided;
  }

  return (secret) => {
    const last = known.get(secret);
    if (last?.endsMs !== undefined && last.endsMs <= clock.nowMs()) throw aclNotFound();
    if (last !== undefined && clock.monotonicMs() - last.askedMs < ttlMs) return last.caller;
    const asked =
      asking.get(secret) ??
      ask(secret).finally(() => {
        asking.delete(secret);
      });
    asking.set(secret, asked);
    if (last === undefined || downPolicy !== 'async-cache') return asked;
    // The next request for this token surfaces the failure.
    asked.catch(() => {});
    return last.caller;
  };
}
