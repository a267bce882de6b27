/** Deletes expired tokens in batches. Runs on the leader of the datacenter that owns them. */

import { repeat, type Timer } from '../../../shared/env.ts';
import { logRetried } from '../../../shared/failure-log.ts';
import type { AclToken } from '../../../shared/model/acl.ts';
import { expiredTokens, hasExpired } from '../../state/acl.ts';
import { ALL } from '../../state/collections/ordered-map.ts';
import { deleteObjects } from '../commands/acl-commands.ts';
import type { LeaderContext } from './leader-context.ts';
import { type ReportedOrigins, TokenDateCorrector } from './token-dates.ts';

const STEP_MS = 1000;
const BATCH_SIZE = 256;
/** The interval between searches for tokens that are dated more than `MAX_SKEW_MS` in the future. */
const SCAN_MS = 20_000;
const MAX_SKEW_MS = 30_000;

interface Deadline {
  /** Distinguishes a later token with the same accessor ID. */
  readonly CreateTime: string;
  readonly deadlineMs: number;
}

export class TokenReaper {
  readonly dates: TokenDateCorrector;
  readonly #parts: LeaderContext;
  #timer: Timer | undefined;
  #isWriting = false;
  /** Of the tokens that were dated in the future, by accessor ID and on the monotonic clock. */
  #deadlines = new Map<string, Deadline>();
  #nextScanMs = Number.NEGATIVE_INFINITY;

  constructor(parts: LeaderContext, reportedOrigins: ReportedOrigins) {
    this.#parts = parts;
    this.dates = new TokenDateCorrector(parts, reportedOrigins);
  }

  start(): void {
    const { acl, env } = this.#parts;
    if (acl.enabled) this.#timer = repeat(env.clock, STEP_MS, () => void this.#step());
  }

  stop(): void {
    this.#timer?.cancel();
    this.#parts.doubtfulTokens.startHandover();
  }

  async #step(): Promise<void> {
    const { clockGuard, log, tables } = this.#parts;
    // No leader polls a sole server, and the hold after a jump begins when it is noticed.
    clockGuard.report();
    if (this.#isWriting || tables().aclTokensByExpiration.size === 0) return;
    // A token from a clock that was behind looks expired until it is corrected.
    const write = this.dates.correct() ?? this.#deleteExpired();
    if (write === undefined) return;
    this.#isWriting = true;
    try {
      await write;
    } catch (error) {
      logRetried(log, 'error reaping expired ACL tokens', error);
    }
    this.#isWriting = false;
  }

  #deleteExpired(): Promise<unknown> | undefined {
    const ids = [...new Set([...this.#expired(), ...this.#outlived()])].map(({ AccessorID }) => AccessorID);
    return ids.length === 0 ? undefined : this.#parts.propose(deleteObjects('acl-tokens', ...ids));
  }

  #expired(): AclToken[] {
    const { clockGuard, env, tables } = this.#parts;
    return expiredTokens(tables(), env.clock.nowMs(), BATCH_SIZE, (token) => this.#isOurs(token)).filter(
      (token) => {
        const nowMs = clockGuard.trustedNowMs(Date.parse(token.CreateTime));
        return nowMs !== undefined && hasExpired(token, nowMs);
      },
    );
  }

  /**
   * A token from a clock that was a year ahead would last a year too long. It ends once its lifetime has passed on the
   * monotonic clock, which is right whichever wall clock is wrong.
   */
  #outlived(): AclToken[] {
    const { env, tables } = this.#parts;
    const [wallMs, nowMs] = [env.clock.nowMs(), env.clock.monotonicMs()];
    if (nowMs < this.#nextScanMs) return [];
    let nextScanMs = nowMs + SCAN_MS;
    const future = new Date(wallMs + MAX_SKEW_MS).toISOString();
    const deadlines = new Map<string, Deadline>();
    const outlived: AclToken[] = [];
    tables().aclTokensByExpiration.scan(ALL, (token) => {
      const { AccessorID, CreateTime, ExpirationTime = '' } = token;
      const before = this.#deadlines.get(AccessorID);
      const known = before?.CreateTime === CreateTime ? before.deadlineMs : undefined;
      if ((known === undefined && CreateTime <= future) || !this.#isOurs(token)) return;
      const deadlineMs = known ?? nowMs + Date.parse(ExpirationTime) - Date.parse(CreateTime);
      deadlines.set(AccessorID, { CreateTime, deadlineMs });
      if (deadlineMs > nowMs) nextScanMs = Math.min(nextScanMs, deadlineMs);
      else if (outlived.length < BATCH_SIZE) outlived.push(token);
    });
    this.#deadlines = deadlines;
    if (outlived.length < BATCH_SIZE) this.#nextScanMs = nextScanMs;
    return outlived;
  }

  /** Global tokens are replicated, so only the primary datacenter deletes them. */
  #isOurs({ Local }: AclToken): boolean {
    return Local || this.#parts.datacenter === this.#parts.primaryDatacenter;
  }
}
