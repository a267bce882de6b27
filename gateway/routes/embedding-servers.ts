/** Ends the held requests of an application's server that is closing, because it waits for them. */

import { getRuntimeKey } from 'hono/adapter';
import { type Clock, repeat, type Timer } from '../../shared/env.ts';
import type { Held } from '../../shared/http/held-requests.ts';
import type { Exchange, NodeServer } from '../http/exchange.ts';

/** Node.js has no event for the start of `server.close()`. */
const POLL_MS = 100;

/** Invariant: one timer runs for each server with held requests. */
export class EmbeddingServers {
  readonly #clock: Clock;
  /** The servers that have been seen listening. One that is handed its connections never listens. */
  readonly #servers = new WeakMap<NodeServer, { readonly held: Set<Held>; timer?: Timer }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Call when the request arrives, and again before it is held. */
  isClosing({ embedding }: Exchange): boolean {
    const server = embedding?.server;
    if (!server) return false;
    if (server.listening && !this.#servers.has(server)) this.#servers.set(server, { held: new Set() });
    return !server.listening && this.#servers.has(server);
  }

  /** @returns a function to call when the request has ended */
  add({ embedding }: Exchange, held: Held): (() => void) | undefined {
    const server = embedding?.server;
    const known = server && this.#servers.get(server);
    if (!server || !known) return undefined;
    if (known.held.add(held).size === 1)
      known.timer = repeat(this.#clock, POLL_MS, () => {
        if (!server.listening) for (const each of known.held) each.end();
      });
    return () => {
      known.held.delete(held);
      if (known.held.size === 0) known.timer?.cancel();
    };
  }
}

/** The servers of Bun and Deno do not show that they are closing. */
export function mayCloseUnnoticed(): boolean {
  return ['bun', 'deno'].includes(getRuntimeKey());
}

/** A closing server also waits for a connection that has become idle since. */
export function withoutKeepAlive({ embedding }: Exchange, response: Response): Response {
  if (embedding?.isHttp1 || getRuntimeKey() === 'bun') response.headers.set('Connection', 'close');
  return response;
}
