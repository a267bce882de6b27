/**
 * One UDP socket per local address, beside a wildcard socket.
 *
 * Resolvers discard a reply that does not come from the address they queried. Node has no `IP_PKTINFO`, so a
 * wildcard socket can neither tell that address nor send from it. The kernel prefers the more specific sockets,
 * which leaves the wildcard socket with the queries to addresses that have none yet.
 */

import type { Socket } from 'node:dgram';
import { isIP } from 'node:net';
import { type Clock, repeat, type Timer } from '../../env.ts';
import { messageOf } from '../../errors.ts';
import type { Logger } from '../../log.ts';
import { listLocalAddresses, listLoopbackDestinations } from './local-addresses.ts';

export interface AddressSocketsOptions {
  readonly port: number;
  /** The IP versions that the wildcard socket receives. */
  readonly families: readonly number[];
  /** Binds a socket to `port` and serves queries on it. */
  readonly open: (address: string) => Promise<Socket>;
  readonly clock: Clock;
  readonly log: Logger;
}

const MAX_INTERFACE_ADDRESSES = 256;
const MAX_LOOPBACK_ALIASES = 64;
/** Closes the sockets of removed addresses, and finds those that another process has already bound. */
const POLL_MS = 30_000;
/** Queries can wait in the wildcard socket's buffer while their address is bound. */
const RECENT_MS = 1000;
/** Limits the copies of one reply. */
const MAX_SENDERS = 4;

/** Invariant: only `#update` changes `#sockets` while open, and its runs do not overlap. */
export class AddressSockets {
  readonly #options: AddressSocketsOptions;
  readonly #sockets = new Map<string, { readonly socket: Socket; readonly addedMs: number }>();
  /** Queried addresses of 127.0.0.0/8, which is local although no interface lists it. Oldest first. */
  readonly #aliases = new Set<string>();
  readonly #refresh = inTurns(() => this.#update());
  readonly #destinations = inTurns(() => listLoopbackDestinations(this.#options.port));
  #poll: Timer | undefined;
  /** Limits refreshes while queries arrive for an address that cannot be found or bound. */
  #quietUntilMs = Number.NEGATIVE_INFINITY;
  #hasWarned = false;
  #isClosed = false;

  constructor(options: AddressSocketsOptions) {
    this.#options = options;
  }

  /** Binds the present addresses. */
  async start(): Promise<void> {
    await this.#refresh();
    this.#poll = repeat(this.#options.clock, POLL_MS, this.#refresh);
  }

  /**
   * Finds the sockets that may have the destination address of a query that the wildcard socket received: that
   * of a local client's peer, or those of new addresses. Never rejects.
   *
   * @returns no sockets if the destination is unknown
   */
  async sendersFor(clientAddress: string, clientPort: number): Promise<Socket[]> {
    const { clock } = this.#options;
    const arrivedMs = clock.monotonicMs();
    const alias = clientAddress.startsWith('127.') ? (await this.#destinations()).get(clientPort) : undefined;
    const exact = alias === undefined ? undefined : await this.#socketOfAlias(alias);
    if (exact !== undefined) return [exact];
    const isQuiet = arrivedMs < this.#quietUntilMs;
    if (!isQuiet) await this.#refresh();
    const added = [...this.#sockets].filter(
      ([address, { addedMs }]) =>
        addedMs > arrivedMs - RECENT_MS &&
        isIP(address) === isIP(clientAddress) &&
        !this.#aliases.has(address),
    );
    if (added.length === 0 && !isQuiet) this.#quietUntilMs = clock.monotonicMs() + RECENT_MS;
    return added.slice(-MAX_SENDERS).map(([, { socket }]) => socket);
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#poll?.cancel();
    await this.#refresh();
  }

  async #socketOfAlias(address: string): Promise<Socket | undefined> {
    if (!this.#sockets.has(address)) {
      this.#aliases.add(address);
      const [oldest = address] = this.#aliases;
      if (this.#aliases.size > MAX_LOOPBACK_ALIASES) this.#aliases.delete(oldest);
      await this.#refresh();
    }
    return this.#sockets.get(address)?.socket;
  }

  async #update(): Promise<void> {
    const wanted = new Set(this.#isClosed ? [] : [...(await this.#interfaceAddresses()), ...this.#aliases]);
    for (const [address, { socket }] of this.#sockets) {
      if (wanted.has(address)) continue;
      this.#sockets.delete(address);
      await socket[Symbol.asyncDispose]();
    }
    for (const address of wanted) if (!this.#sockets.has(address)) await this.#add(address);
  }

  async #interfaceAddresses(): Promise<string[]> {
    const all = (await listLocalAddresses()).filter((each) => this.#options.families.includes(isIP(each)));
    // The kernel's own choice is right for an interface's only link-local address.
    if (all.slice(MAX_INTERFACE_ADDRESSES).some((address) => !address.includes('%')))
      this.#warnOnce(`the host has more than ${MAX_INTERFACE_ADDRESSES} addresses`);
    return all.slice(0, MAX_INTERFACE_ADDRESSES);
  }

  async #add(address: string): Promise<void> {
    const { clock, open } = this.#options;
    try {
      const socket = await open(address);
      const isInitial = this.#poll === undefined;
      this.#sockets.set(address, {
        socket,
        addedMs: isInitial ? Number.NEGATIVE_INFINITY : clock.monotonicMs(),
      });
    } catch (error) {
      // The address has been removed, or IPv6 duplicate address detection has not finished.
      if (!messageOf(error).includes('EADDRNOTAVAIL')) this.#warnOnce(messageOf(error));
    }
  }

  #warnOnce(reason: string): void {
    if (this.#hasWarned) return;
    this.#hasWarned = true;
    this.#options.log.warn('UDP replies may come from the wrong address; listen on specific addresses', {
      reason,
    });
  }
}

/** Runs `work` one call at a time. Callers share the next run, which starts after their call. */
function inTurns<T>(work: () => Promise<T>): () => Promise<T> {
  let last: Promise<unknown> = Promise.resolve();
  let next: Promise<T> | undefined;
  return () => {
    next ??= last.then(() => {
      next = undefined;
      return work();
    });
    last = next;
    return next;
  };
}
