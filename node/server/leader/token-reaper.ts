/** Deletes expired tokens in batches. Runs on the leader of the datacenter that owns them. */

import { repeat, type Timer } from '../../../shared/env.ts';
import { toConsulError } from '../../../shared/errors.ts';
import { expiredTokens } from '../../state/acl.ts';
import { deleteObjects } from '../writes/acl-commands.ts';
import type { LeaderContext } from './leader-context.ts';

const STEP_MS = 1000;
const BATCH_SIZE = 256;

export class TokenReaper {
  readonly #parts: LeaderContext;
  #timer: Timer | undefined;
  #isRemoving = false;

  constructor(parts: LeaderContext) {
    this.#parts = parts;
  }

  start(): void {
    const { acl, env } = this.#parts;
    if (acl.enabled) this.#timer = repeat(env.clock, STEP_MS, () => void this.#step());
  }

  stop(): void {
    this.#timer?.cancel();
  }

  async #step(): Promise<void> {
    const { datacenter, env, log, primaryDatacenter, propose, tables } = this.#parts;
    if (this.#isRemoving || tables().aclTokensByExpiration.size === 0) return;
    const isPrimary = datacenter === primaryDatacenter;
    // Global tokens are replicated, so only the primary datacenter deletes them.
    const isOurs = ({ Local }: { readonly Local: boolean }) => isPrimary || Local;
    const expired = expiredTokens(tables(), env.clock.nowMs(), BATCH_SIZE, isOurs);
    if (expired.length === 0) return;
    this.#isRemoving = true;
    try {
      await propose(deleteObjects('acl-tokens', ...expired.map(({ AccessorID }) => AccessorID)));
    } catch (error) {
      log.error('error reaping expired ACL tokens', { error: toConsulError(error).message });
    }
    this.#isRemoving = false;
  }
}
