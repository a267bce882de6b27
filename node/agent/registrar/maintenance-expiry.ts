/** Ends the timed maintenance of the node and its own services. The leader ends that of floating services. */

import { type Env, repeat, type Timer } from '../../../shared/env.ts';
import { messageOf } from '../../../shared/errors.ts';
import type { Logger } from '../../../shared/log.ts';
import { serviceMaintenanceId } from '../../definitions/maintenance.ts';
import type { LocalState } from '../local/local-state.ts';
import { endOf } from '../local/local-state.ts';

/** The end is a wall-clock time, which a timer would miss after a suspension or a correction of the clock. */
const POLL_MS = 1000;
/** A larger step of the wall clock is a jump. */
const TOLERANCE_MS = 5000;
/** A wrong clock cannot be told from a suspension, so a setting that lasts this long counts as right. */
const JUMP_HOLD_MS = 3_600_000;

export interface MaintenanceExpiryOptions {
  readonly env: Env;
  readonly log: Logger;
  readonly state: LocalState;
  /** Removes the check from `state` before it returns. */
  readonly remove: (checkId: string) => Promise<void>;
}

/** @returns a function that stops it */
export function startMaintenanceExpiry({ env, log, remove, state }: MaintenanceExpiryOptions): () => void {
  const ownEndOf = (id: string) => (state.floatingCheck(id) ? undefined : endOf(state.check(id)));
  const { clock } = env;
  /** The checks that have or had an end, with that end on the monotonic clock. The timer runs only while there are any. */
  const timed = new Map<string, { readonly end: string; readonly dueMs: number }>();
  let timer: Timer | undefined;
  /** The wall clock minus the monotonic clock, which only a jump changes. */
  let originMs = 0;
  let jumpedMs = Number.NEGATIVE_INFINITY;
  const poll = (): void => {
    const [wallMs, nowMs] = [clock.nowMs(), clock.monotonicMs()];
    if (Math.abs(wallMs - nowMs - originMs) > TOLERANCE_MS) jumpedMs = nowMs;
    originMs = wallMs - nowMs;
    for (const [check, { dueMs }] of timed) {
      const end = ownEndOf(check);
      // A clock that has jumped must not put instances back into discovery early.
      const isEarly = nowMs < dueMs && nowMs - jumpedMs < JUMP_HOLD_MS;
      if (end !== undefined && (Date.parse(end) > wallMs || isEarly)) continue;
      timed.delete(check);
      if (end === undefined) continue;
      log.info('Maintenance mode has reached its end', { check });
      remove(check).catch((error) =>
        log.error('failed to end maintenance mode', { check, error: messageOf(error) }),
      );
    }
    if (timed.size > 0) return;
    timer?.cancel();
    timer = undefined;
  };
  const track = (id: string): void => {
    const end = ownEndOf(id);
    if (end === undefined || end === timed.get(id)?.end) return;
    const currentOriginMs = clock.nowMs() - clock.monotonicMs();
    timed.set(id, { end, dueMs: Date.parse(end) - currentOriginMs });
    if (timer !== undefined) return;
    originMs = currentOriginMs;
    timer = repeat(clock, POLL_MS, poll);
  };
  for (const id of state.checks().keys()) track(id);
  const unsubscribe = state.onChange(({ id, kind }) => {
    if (kind === 'check-set') track(id);
    // A direct registration makes a floating service the agent's own.
    else if (kind === 'service-set') track(serviceMaintenanceId(id));
  });
  return () => {
    unsubscribe();
    timer?.cancel();
  };
}
