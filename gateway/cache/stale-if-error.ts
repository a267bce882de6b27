/** Last-known-good answers: what stale-allowed reads get, marked as such, when no agent answers. */

import { joined } from '../../shared/body.ts';
import type { Clock } from '../../shared/env.ts';
import { ConsulError } from '../../shared/errors.ts';
import {
  type BufferedResponse,
  isBuffered,
  isRecord,
  parseJson,
  type UpstreamResponse,
  withoutHeaders,
} from '../http/message.ts';
import { hashed } from '../http/secrets.ts';
import { withoutQuery } from '../http/target.ts';
import { LruCache } from '../lru-cache.ts';
import type { Dispatch, Layer, PoolRequest } from '../upstream/request.ts';
import { isLeadershipLost } from '../upstream/retry-rules.ts';
import { coalescingKey } from './cache-key.ts';
import type { SharedState } from './store.ts';
import type { TokenValidator } from './token-validator.ts';

export interface StaleIfErrorOptions {
  readonly state: SharedState;
  /** How long an answer may be used; 0 turns them off. */
  readonly keepMs: number;
  readonly retryDeadlineMs: number;
  readonly onServed: () => void;
  readonly tokens: Pick<TokenValidator, 'aclsEnabled' | 'since'>;
  /** For how long a token is believed when no agent can be asked. */
  readonly aclCacheTtlMs: number;
  readonly clock: Clock;
}

interface StoredHead {
  readonly status: number;
  readonly headers: readonly string[];
  /** Wall clock, so that gateways can share it; clocks are expected to agree within seconds. */
  readonly storedMs: number;
  /** Made for what one token may see: not for whom nobody vouches. */
  readonly aclsEnabled?: boolean;
}

/** How long a read that would take a stale answer looks for a live one first. */
const PATIENCE_MS = 2000;
const REWRITE_MS = 1000;
const MAX_KEYS = 10_000;
const MAX_BODY_BYTES = 1024 * 1024;
const LINE_FEED = 0x0a;

/** Looks for a live answer for a while, then takes the last known one, then goes on looking. */
export function staleIfError(options: StaleIfErrorOptions): Layer {
  const { clock, retryDeadlineMs, tokens, aclCacheTtlMs, onServed } = options;
  const { remember, recall } = createLastKnownGood(options);
  const patienceMs = Math.min(PATIENCE_MS, retryDeadlineMs);

  const rememberFor = async (request: PoolRequest, key: string, answer: UpstreamResponse): Promise<void> => {
    await tokens.since(request);
    const aclsEnabled = tokens.aclsEnabled();
    // By the time that nobody answers, nobody will vouch for a token either.
    if (aclsEnabled === false || (aclsEnabled && aclCacheTtlMs > patienceMs))
      await remember(key, answer, aclsEnabled);
  };
  const readOrRecall = async (
    ask: Dispatch,
    request: PoolRequest,
    maxStaleMs: number,
  ): Promise<UpstreamResponse> => {
    const key = coalescingKey(withoutQuery(request.target, 'index', 'wait', 'max_stale'), request.headers);
    let answer: UpstreamResponse | undefined;
    let failure: ConsulError | undefined;
    try {
      answer = await ask({ ...request, patienceMs });
      if (!(await isLeadershipLost(answer))) {
        void rememberFor(request, key, answer);
        return answer;
      }
    } catch (error) {
      if (!(error instanceof ConsulError)) throw error;
      failure = error;
    }
    // Since when the caller may see what he may see now, told by the same clock as answers.
    const sinceMs = await tokens.since(request);
    const heldMs = sinceMs === undefined ? -1 : clock.monotonicMs() - sinceMs;
    const known = await recall(key, Math.min(maxStaleMs, heldMs), tokens.aclsEnabled());
    if (known !== undefined) onServed();
    if (known !== undefined || answer !== undefined) return known ?? (answer as UpstreamResponse);
    const leftMs = retryDeadlineMs - patienceMs;
    if (leftMs <= 0 || request.cancel.isCancelled) throw failure;
    return ask({ ...request, patienceMs: leftMs });
  };
  return (ask) => (request) => {
    const { maxStaleMs } = request.kind;
    return maxStaleMs === undefined ? ask(request) : readOrRecall(ask, request, maxStaleMs);
  };
}

export interface LastKnownGood {
  /** Remembers a good answer, at most once a second for each key. Never rejects; nobody needs to wait for it. */
  remember(key: string, answer: UpstreamResponse, aclsEnabled?: boolean): Promise<void>;
  /**
   * @param aclsEnabled whether access control is on; undefined: nobody has said, and only what was open counts
   * @returns the answer with `X-Proconsul-Stale: true` and `Age`, unless there is none that is young enough */
  recall(key: string, maxStaleMs: number, aclsEnabled?: boolean): Promise<BufferedResponse | undefined>;
}

/** Told anew for each use; a stored Date or connection-bound value would be a lie. */
const NOT_KEPT: ReadonlySet<string> = new Set([
  'age',
  'date',
  'x-consul-knownleader',
  'x-consul-lastcontact',
]);

export function createLastKnownGood({
  state,
  keepMs,
  clock,
}: Pick<StaleIfErrorOptions, 'state' | 'keepMs' | 'clock'>): LastKnownGood {
  /** When each key was last written, so that a hot read doesn't become a hot write. */
  const writtenMs = new LruCache<string, number>(MAX_KEYS);
  return {
    remember: async (key, answer, aclsEnabled = false) => {
      if (keepMs === 0 || answer.status !== 200 || !isBuffered(answer) || answer.body.length > MAX_BODY_BYTES)
        return;
      const nowMs = clock.monotonicMs();
      if (nowMs - (writtenMs.get(key) ?? Number.NEGATIVE_INFINITY) < REWRITE_MS) return;
      writtenMs.set(key, nowMs);
      const headers = withoutHeaders(answer.headers, NOT_KEPT);
      const head: StoredHead = { status: answer.status, headers, storedMs: clock.nowMs(), aclsEnabled };
      // A line of JSON, then the body. Keys hold tokens; only their hash leaves the process.
      const line = new TextEncoder().encode(`${JSON.stringify(head)}\n`);
      const stored = joined([line, answer.body], line.length + answer.body.length);
      await state.set(`lkg:${hashed(key)}`, stored, keepMs);
    },
    recall: async (key, maxStaleMs, aclsEnabled = false) => {
      const stored = await state.get(`lkg:${hashed(key)}`);
      const lineEnd = stored?.indexOf(LINE_FEED) ?? -1;
      const head = stored === undefined || lineEnd === -1 ? undefined : headOf(stored.subarray(0, lineEnd));
      if (stored === undefined || head === undefined || (head.aclsEnabled && !aclsEnabled)) return undefined;
      const ageMs = Math.floor(Math.max(0, clock.nowMs() - head.storedMs));
      if (ageMs > Math.min(maxStaleMs, keepMs)) return undefined;
      const contact = ['X-Consul-Knownleader', 'false', 'X-Consul-Lastcontact', String(ageMs)];
      const marks = ['Age', String(Math.floor(ageMs / 1000)), 'X-Proconsul-Stale', 'true'];
      const headers = [...head.headers, ...contact, ...marks];
      return { status: head.status, headers, body: stored.subarray(lineEnd + 1) };
    },
  };
}

/** Another version of the gateway may have written it: what doesn't fit counts as absent. */
function headOf(json: Uint8Array): StoredHead | undefined {
  const head = parseJson(new TextDecoder().decode(json));
  if (!isRecord(head)) return undefined;
  const { status, headers, storedMs, aclsEnabled = false } = head;
  if (typeof status !== 'number' || typeof storedMs !== 'number' || !Array.isArray(headers)) return undefined;
  return headers.every((part) => typeof part === 'string')
    ? { status, headers, storedMs, aclsEnabled: aclsEnabled === true }
    : undefined;
}
