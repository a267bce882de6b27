/** Corrects the dates of tokens that got a TTL while this leader's clock was behind, so that they do not expire early. */

import type { AclToken } from '../../../shared/model/acl.ts';
import { clusterIdentity } from '../../state/cluster/cluster-identity.ts';
import { clusterLevel } from '../../state/cluster/cluster-level.ts';
import { LATEST_MS } from '../endpoints/acl-token.ts';
import { type TokenDates, tokensRedated } from '../writes/acl-commands.ts';
import type { LeaderContext } from './leader-context.ts';

const MAX_TOKENS = 50_000;
const BATCH_SIZE = 256;
/** A smaller shift may be the delay of a commit or a report. */
const MIN_SHIFT_MS = 10_000;

interface Issue {
  readonly createIndex: number;
  /** On the monotonic clock. */
  readonly atMs: number;
  readonly createdMs: number;
  readonly ttlMs: number;
  /** How much later the stored dates are. */
  shiftMs: number;
}

interface Correction {
  readonly accessor: string;
  readonly issue: Issue;
  readonly shiftMs: number;
}

/** Lasts for one term, because the monotonic clock of a server that has lost its office may have been paused. */
export class TokenDateCorrector {
  readonly #context: LeaderContext;
  /** By accessor ID, oldest first. */
  readonly #issues = new Map<string, Issue>();

  constructor(context: LeaderContext) {
    this.#context = context;
  }

  /** Call for a new token whose expiration time, if any, derives from a TTL. */
  issued({ AccessorID, CreateIndex: createIndex, CreateTime, ExpirationTime }: AclToken): void {
    if (ExpirationTime === undefined || this.#issues.get(AccessorID)?.createIndex === createIndex) return;
    const [atMs, createdMs] = [this.#context.env.clock.monotonicMs(), Date.parse(CreateTime)];
    // A retried write returns an older token.
    if (Math.abs(this.#context.env.clock.nowMs() - createdMs) > MIN_SHIFT_MS / 2) return;
    if (this.#issues.size >= MAX_TOKENS) this.#issues.delete(this.#issues.keys().next().value ?? '');
    this.#issues.set(AccessorID, {
      createIndex,
      atMs,
      createdMs,
      ttlMs: Date.parse(ExpirationTime) - createdMs,
      shiftMs: 0,
    });
  }

  /** @returns undefined if no token needs a correction */
  correct(): Promise<void> | undefined {
    const due = this.#due();
    return due.length === 0 ? undefined : this.#commit(due);
  }

  #due(): Correction[] {
    const { clockGuard, env, tables } = this.#context;
    const quorum = this.#issues.size === 0 ? undefined : clockGuard.quorumOrigin();
    if (quorum === undefined || clusterLevel(tables()) < tokensRedated.level) return [];
    const [nowMs, foundedMs] = [env.clock.monotonicMs(), clusterIdentity(tables())?.createdMs ?? 0];
    const due: Correction[] = [];
    for (const [accessor, issue] of this.#issues) {
      const lagMs = Math.round(quorum.originMs + issue.atMs - issue.createdMs);
      const shiftMs = lagMs < MIN_SHIFT_MS ? 0 : lagMs;
      const needsShift = Math.abs(shiftMs - issue.shiftMs) >= MIN_SHIFT_MS;
      // Without evidence, a jump forwards may be a new error or the end of a suspension, and must not revive a token.
      const hasEvidence =
        shiftMs < issue.shiftMs || quorum.isConfirmed || issue.createdMs + issue.shiftMs < foundedMs;
      if (needsShift && hasEvidence) due.push({ accessor, issue, shiftMs });
      else if (needsShift || nowMs - issue.atMs >= issue.ttlMs) this.#issues.delete(accessor);
    }
    return due;
  }

  async #commit(due: readonly Correction[]): Promise<void> {
    this.#context.log.warn('correcting the dates of tokens from a wrong clock', { count: due.length });
    for (let at = 0; at < due.length; at += BATCH_SIZE) {
      const batch = due.slice(at, at + BATCH_SIZE);
      await this.#context.propose(tokensRedated({ tokens: batch.map(datesOf) }));
      for (const { issue, shiftMs } of batch) issue.shiftMs = shiftMs;
    }
  }
}

function datesOf({ accessor, issue: { createdMs, createIndex, ttlMs }, shiftMs }: Correction): TokenDates {
  return {
    AccessorID: accessor,
    CreateIndex: createIndex,
    CreateTime: new Date(createdMs + shiftMs).toISOString(),
    ExpirationTime: new Date(Math.min(createdMs + shiftMs + ttlMs, LATEST_MS)).toISOString(),
  };
}
