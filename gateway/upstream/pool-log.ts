/** Logs changes of the pool once, although every listing repeats them. */

import type { Logger } from '../../shared/log.ts';
import type { NodePool, PoolNode } from './node-pool.ts';

const HIDDEN =
  'the gateway lacks permission to list the pool, so it cannot reach the services of agents outside GATEWAY_NODES: set GATEWAY_TOKEN to a token with node_prefix "" read';

export class PoolLog {
  readonly #pool: NodePool;
  readonly #logger: Logger;
  #wasDenied = false;
  #wasConsul = false;
  #unreachable: ReadonlySet<PoolNode> = new Set();

  constructor(pool: NodePool, logger: Logger) {
    this.#pool = pool;
    this.#logger = logger;
  }

  /** Without a leader, an agent may only be unable to resolve the token. */
  permission(isDenied: boolean, hasLeader: boolean): void {
    if (isDenied && hasLeader && !this.#wasDenied) this.#logger.warn(HIDDEN);
    this.#wasDenied = isDenied && (hasLeader || this.#wasDenied);
  }

  /** @param members the number of Consul's agents, if it is known */
  product(isConsul: boolean, members: number | undefined): void {
    if (isConsul && !this.#wasConsul) {
      const used = new Set(this.#pool.nodes().map(({ name, url }) => name || url)).size;
      const total = members !== undefined && members >= used ? ` of ${members}` : '';
      this.#logger.info(`using ${used}${total} Consul agents: those in GATEWAY_NODES (-nodes)`);
    }
    this.#wasConsul = isConsul;
  }

  reachability(): void {
    const now = new Set(this.#pool.unreachable());
    for (const { name, url } of now.difference(this.#unreachable))
      this.#logger.warn('cannot reach an agent that gossip reports alive', { node: name, url });
    for (const { name, circuit } of this.#unreachable.difference(now))
      if (circuit.state === 'closed') this.#logger.info('agent is reachable again', { node: name });
    this.#unreachable = now;
  }
}
