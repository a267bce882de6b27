/**
 * What callers may see and do. Agents judge whatever is sent to them; for what the gateway answers from memory, or by
 * itself, it asks an agent whether the token still holds, and believes the answer for a second.
 */

import type { Clock } from '../../shared/env.ts';
import { ConsulError } from '../../shared/errors.ts';
import { tokenOf } from '../http/caller.ts';
import {
  credentials,
  type HeaderList,
  isRecord,
  jsonOf,
  textOf,
  textResponse,
  type UpstreamResponse,
} from '../http/message.ts';
import { hashed } from '../http/secrets.ts';
import { LruCache } from '../lru-cache.ts';
import { type Dispatch, internalRead, kindOf } from '../upstream/request.ts';

export interface Caller {
  readonly target: string;
  readonly headers: HeaderList;
}

/** As agents name it, see `POST /v1/internal/acl/authorize`. */
export interface Permission {
  readonly Resource: string;
  readonly Access: string;
  readonly Segment?: string;
}

export interface TokenValidator {
  /**
   * Since when the caller may see what he may see now, monotonic milliseconds: nothing older is for him. `-Infinity`
   * while access control is off; undefined when no agent vouches for the token. At once where one has just done so.
   */
  since(caller: Caller): number | undefined | Promise<number | undefined>;
  /** Whether access control is on; undefined before any agent has said so. */
  aclsEnabled(): boolean | undefined;
  /**
   * What an agent says of a token that it doesn't vouch for; undefined: it does.
   *
   * @throws ConsulError, by rejection, when no agent can tell, nor has refused the token before
   */
  refusal(caller: Caller): Promise<UpstreamResponse | undefined>;
  /** Which of these the caller has; none when no agent can tell. All while access control is off. */
  has(caller: Caller, wanted: readonly Permission[]): Promise<readonly boolean[]>;
}

export interface TokenValidatorOptions {
  /** Never answers from memory. */
  readonly ask: Dispatch;
  /** For how long agents that can't be asked are taken at their last word, milliseconds. */
  readonly keepMs: number;
  /** False where a request may not wait for another request's work (Workers). */
  readonly sharesWork: boolean;
  readonly clock: Clock;
}

interface Known {
  /** Equal as long as agents describe the token alike; undefined: they refuse it. */
  readonly description: string | undefined;
  readonly sinceMs: number;
  /** When the question was sent that was answered so. */
  readonly askedMs: number;
}

const FRESH_MS = 1000;
/** While a token is in use it is asked about before its second is over, so that nobody waits for it. */
const SOON_MS = 500;
const PATIENCE_MS = 1000;
const MAX_TOKENS = 10_000;
const SELF = '/v1/acl/token/self';
const AUTHORIZE = '/v1/internal/acl/authorize';
/** What agents answer while access control is off. */
const OFF = 401;
/** What they answer for a token that there isn't. */
const REFUSAL = 403;
const ANONYMOUS = 'anonymous';

export function createTokenValidator({
  ask,
  clock,
  keepMs,
  sharesWork,
}: TokenValidatorOptions): TokenValidator {
  const tokens = new LruCache<string, Known>(MAX_TOKENS);
  const asking = new Map<string, Promise<void>>();
  /** undefined: nobody has said. */
  let aclsEnabled: boolean | undefined;
  let saidMs = Number.NEGATIVE_INFINITY;

  const tellOf = (secret: string): Promise<UpstreamResponse> =>
    ask({ ...internalRead(SELF, credentials(secret)), patienceMs: PATIENCE_MS, limitMs: PATIENCE_MS });
  const tell = async (token: string): Promise<UpstreamResponse> => {
    const answer = await tellOf(token);
    // Who brings no token has the agent's default token or else this one, which must be called by its name here.
    return token === '' && answer.status === REFUSAL ? tellOf(ANONYMOUS) : answer;
  };
  const learn = async (token: string): Promise<void> => {
    const askedMs = clock.monotonicMs();
    const answer = await tell(token).catch(unreached);
    const isOff = answer?.status === OFF;
    if (answer === undefined || (!isOff && answer.status >= 429)) return;
    aclsEnabled = !isOff;
    saidMs = askedMs;
    if (isOff) return;
    const description = answer.status === 200 ? hashed(textOf(answer)) : undefined;
    const before = tokens.get(token);
    const isSame = before !== undefined && before.description === description;
    tokens.set(token, { description, sinceMs: isSame ? before.sinceMs : askedMs, askedMs });
  };
  const learnOnce = (token: string): Promise<void> => {
    if (!sharesWork) return learn(token);
    const known = asking.get(token) ?? learn(token).finally(() => asking.delete(token));
    asking.set(token, known);
    return known;
  };
  /** @param maxAgeMs how old the last word may be */
  const now = (token: string, maxAgeMs: number): number | undefined => {
    if (aclsEnabled !== true) return Number.NEGATIVE_INFINITY;
    const known = tokens.get(token);
    const isCurrent = known?.description !== undefined && clock.monotonicMs() - known.askedMs <= maxAgeMs;
    return isCurrent ? known.sinceMs : undefined;
  };
  const since = (caller: Caller): number | undefined | Promise<number | undefined> => {
    const token = aclsEnabled === false ? '' : tokenOf(caller.target, caller.headers);
    const askedMs = aclsEnabled === true ? tokens.get(token)?.askedMs : saidMs;
    const ageMs = clock.monotonicMs() - (askedMs ?? Number.NEGATIVE_INFINITY);
    if (ageMs < SOON_MS) return now(token, FRESH_MS);
    const learnt = learnOnce(token);
    const isKnown = ageMs < FRESH_MS || aclsEnabled === false;
    return isKnown && sharesWork ? now(token, FRESH_MS) : learnt.then(() => now(token, keepMs));
  };
  return {
    since,
    aclsEnabled: () => aclsEnabled,
    refusal: async (caller) => {
      if ((await since(caller)) !== undefined) return undefined;
      const token = tokenOf(caller.target, caller.headers);
      const known = tokens.get(token);
      if (known !== undefined && known.description === undefined) return NOT_FOUND;
      const answer = await tell(token);
      return answer.status === 200 || answer.status === OFF ? undefined : answer;
    },
    has: async (caller, wanted) => {
      await since(caller);
      if (aclsEnabled !== true) return wanted.map(() => true);
      const token = tokenOf(caller.target, caller.headers);
      const answer = await ask(judgement(token, wanted)).catch(unreached);
      const judged = answer?.status === 200 ? jsonOf(answer) : undefined;
      return wanted.map((_, i) => Array.isArray(judged) && isRecord(judged[i]) && judged[i].Allow === true);
    },
  };
}

/** @throws whatever is a defect */
function unreached(error: unknown): undefined {
  if (!(error instanceof ConsulError)) throw error;
  return undefined;
}

function judgement(token: string, wanted: readonly Permission[]) {
  const question = internalRead(AUTHORIZE, credentials(token));
  const bytes = new TextEncoder().encode(JSON.stringify(wanted));
  return {
    ...question,
    method: 'POST',
    body: { kind: 'bytes', bytes, isChunked: false },
    kind: kindOf('POST', AUTHORIZE),
    patienceMs: PATIENCE_MS,
    limitMs: PATIENCE_MS,
  } as const;
}

const NOT_FOUND = textResponse(403, 'ACL not found');

/** For a page of the gateway's own. */
export const OPERATOR_READ: Permission = { Resource: 'operator', Access: 'read' };
export const PERMISSION_DENIED = textResponse(
  403,
  "Permission denied: token lacks permission 'operator:read'",
);
