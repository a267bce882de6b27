/** A client agent's server selection: sticky until a failure or another choice. */

import { type Env, randomInt, shuffle } from '../../shared/env.ts';
import type { ServerMember } from './server-members.ts';

/** Invariant: `#order` holds each known live server once; the first is the one in use. */
export class ServerRotation {
  readonly #env: Env;
  #order: ServerMember[] = [];

  constructor(env: Env) {
    this.#env = env;
  }

  get size(): number {
    return this.#order.length;
  }

  addresses(): readonly string[] {
    return this.#order.map((server) => server.address);
  }

  /** The server in use; undefined when none is known. */
  current(): ServerMember | undefined {
    return this.#order[0];
  }

  /** The server that takes over if the current one fails. */
  standby(): ServerMember | undefined {
    return this.#order[1];
  }

  /**
   * Updates the list from gossip. Known servers keep their order. New ones are inserted at random positions,
   * so that agents spread across them.
   *
   * @returns the new servers
   */
  update(alive: readonly ServerMember[]): readonly ServerMember[] {
    const { random } = this.#env;
    const before = new Set(this.addresses());
    const now = new Map(alive.map((server) => [server.address, server]));
    this.#order = this.#order.flatMap(({ address }) => now.get(address) ?? []);
    const added = [...now.values()].filter(({ address }) => !before.has(address));
    if (this.#order.length === 0) this.#order = shuffle(random, [...added]);
    // Never insert at the front, so that the current server stays in use.
    else for (const server of added) this.#order.splice(1 + randomInt(random, this.#order.length), 0, server);
    return added;
  }

  /** The server failed a request: it goes last, unless another failure has moved it already. */
  failed(address: string): void {
    const [first, ...others] = this.#order;
    if (first?.address === address) this.#order = [...others, first];
  }

  /** Puts a server into use. Those before it go last. */
  prefer(address: string): void {
    const rank = this.#order.findIndex((server) => server.address === address);
    if (rank > 0) this.#order = [...this.#order.slice(rank), ...this.#order.slice(0, rank)];
  }
}
