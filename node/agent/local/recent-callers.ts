/** Remembers who sends each check's heartbeats, so that the agent can tell them from other hosts' without the servers. */

import { callingHost } from '../../../shared/instances/calling-host.ts';

/** So many requests of the instance displace a caller that came once, such as an operator. */
const MAX_REQUESTS = 16;

export class RecentCallers {
  /** By check ID, the addresses of the latest heartbeats and registrations. */
  readonly #addresses = new Map<string, string[]>();

  /** @param caller see `CallOptions.callerAddress` */
  add(checkId: string, caller: string | undefined): void {
    if (caller === undefined) return;
    const address = callingHost(caller);
    const known = this.#addresses.get(checkId) ?? [];
    // A substring would retain its whole request.
    if (known.length === 0) this.#addresses.set(structuredClone(checkId), known);
    known.push(known.find((each) => each === address) ?? structuredClone(address));
    if (known.length > MAX_REQUESTS) known.shift();
  }

  /** Each address once. */
  of(checkId: string): string[] {
    return [...new Set(this.#addresses.get(checkId))];
  }

  forget(checkId: string): void {
    this.#addresses.delete(checkId);
  }
}
