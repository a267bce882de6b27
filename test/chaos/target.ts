/** Routes workload requests to the gateway or to random servers. */

import { type Random, randomInt } from '../../shared/env.ts';
import type { Connections, Exchange, Outcome } from './exchange.ts';

export interface Target {
  /** Sends to the gateway, or to a random server that may be down. */
  send(exchange: Exchange): Promise<Outcome>;
  /** Sends to the given server (modulo their number), or to the gateway if there is one. */
  sendTo(server: number, exchange: Exchange): Promise<Outcome>;
}

/** @param bases the base URL of the gateway, or those of all servers */
export function targetOf(connections: Connections, bases: readonly string[], random: Random): Target {
  const baseOf = (index: number) => bases[index % bases.length] ?? '';
  return {
    send: (exchange) => connections.send(baseOf(randomInt(random, bases.length)), exchange),
    sendTo: (server, exchange) => connections.send(baseOf(server), exchange),
  };
}
