/** Ends the timed maintenance of the node and its own services. The leader ends that of floating services. */

import { type Env, repeat, type Timer } from '../../../shared/env.ts';
import { messageOf } from '../../../shared/errors.ts';
import type { Logger } from '../../../shared/log.ts';
import type { LocalState } from '../local/local-state.ts';
import { endOf, serviceMaintenanceId } from '../local/maintenance.ts';

/** The end is a wall-clock time, which a timer would miss after a suspension or a correction of the clock. */
const POLL_MS = 1000;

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
  /** The checks that have or had an end. The timer runs only while there are any. */
  const timed = new Set<string>();
  let timer: Timer | undefined;
  const poll = (): void => {
    for (const check of timed) {
      const end = ownEndOf(check);
      if (end !== undefined && Date.parse(end) > env.clock.nowMs()) continue;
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
    if (ownEndOf(id) === undefined) return;
    timed.add(id);
    timer ??= repeat(env.clock, POLL_MS, poll);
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
