/** Logs the loss of contact with the leader, and announces a lasting one by gossip, which may still reach it. */

import type { Timer } from '../../../shared/env.ts';
import { type ConsulError, messageOf } from '../../../shared/errors.ts';
import { ISOLATED_AFTER_MS } from '../../../shared/floating/floating-timing.ts';
import type { HealthOptions } from './health-options.ts';
import type { Contact } from './opinion-requests.ts';

/** Without floating services only diagnostics need the announcement, so a short outage is not worth the gossip. */
const EXTRA_WAIT_MS = 30_000;

export class Isolation {
  readonly #options: HealthOptions;
  #timer: Timer | undefined;

  constructor(options: HealthOptions) {
    this.#options = options;
  }

  contactChanged(before: Contact | undefined, contact: Contact, error: ConsulError | undefined): void {
    const { env, log, onIsolated, registry } = this.#options;
    if (contact === 'unsupported')
      log.info('floating checks run without second opinions', { error: messageOf(error) });
    if (contact === 'lost' && before === 'established')
      log.info('contact with the leader was lost; floating checks keep their status', {
        error: messageOf(error),
      });
    this.#timer?.cancel();
    if (contact !== 'lost') onIsolated?.(false);
    else
      this.#timer = env.clock.setTimer(ISOLATED_AFTER_MS, () => {
        const { hasPlacements } = registry().state;
        onIsolated?.(hasPlacements);
        if (!hasPlacements) this.#timer = env.clock.setTimer(EXTRA_WAIT_MS, () => onIsolated?.(true));
      });
  }

  stop(): void {
    this.#timer?.cancel();
  }
}
