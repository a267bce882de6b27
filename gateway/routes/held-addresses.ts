/** Limits held requests by peer, which is the proxy if there is one. Requests without a peer use no connection. */

import type { Logger } from '../../shared/log.ts';
import type { GatewaySettings } from '../settings.ts';
import type { ReportEvent } from '../telemetry/member-reports.ts';

/** The counts of the gateway's other processes. Both methods publish this one's. */
export interface HeldElsewhere {
  /** @returns undefined if it is unknown */
  count(address: string, own: number): Promise<number | undefined>;
  report(address: string, own: number): void;
}

export interface AddressLimitOptions {
  readonly settings: GatewaySettings;
  readonly heldElsewhere?: HeldElsewhere | undefined;
  readonly logger: Logger;
  readonly reportEvent: ReportEvent;
}

/** nginx's default of 512 connections per worker is used up by 256 held requests. */
const WARN_PER_ADDRESS = 200;

export class AddressLimit {
  readonly #counts = new Map<string, number>();
  readonly #options: AddressLimitOptions;
  #hasWarned = false;

  constructor(options: AddressLimitOptions) {
    this.#options = options;
  }

  async hasRoom(address: string): Promise<boolean> {
    return this.#admits(address, await this.#total(address));
  }

  /** Counts first, so that two processes cannot both take the last place. `delete` must follow, even after false. */
  async add(address: string): Promise<boolean> {
    if (address !== '') this.#counts.set(address, (this.#counts.get(address) ?? 0) + 1);
    return this.#admits(address, (await this.#total(address)) - 1);
  }

  delete(address: string): void {
    const left = Math.max(0, (this.#counts.get(address) ?? 0) - 1);
    if (left > 0) this.#counts.set(address, left);
    else this.#counts.delete(address);
    this.#options.heldElsewhere?.report(address, left);
  }

  /** Only what is known counts, so a slow primary causes no refusal. */
  async #total(address: string): Promise<number> {
    const own = this.#counts.get(address) ?? 0;
    return own + ((await this.#options.heldElsewhere?.count(address, own)) ?? 0);
  }

  #admits(address: string, held: number): boolean {
    const { logger, reportEvent, settings } = this.#options;
    const limit = settings.maxHeldPerAddress;
    if (held < (limit || WARN_PER_ADDRESS)) return true;
    const message =
      limit === 0
        ? 'held requests may exhaust a proxy; set GATEWAY_MAX_HELD_PER_ADDRESS to fit its connection limit'
        : 'refusing held requests, so crashes are noticed by TTL; raise GATEWAY_MAX_HELD_PER_ADDRESS if the proxy has room';
    if (!this.#hasWarned) logger.warn(message, { address, held });
    this.#hasWarned = true;
    if (limit === 0) void reportEvent('held-requests');
    return limit === 0;
  }
}
