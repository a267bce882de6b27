/** The kind of backend behind a gateway. */

import type { Backend } from '../../shared/model/api/support.ts';
import type { PoolListing } from './pool-listing.ts';

/**
 * - `unknown`: no agent has listed the pool yet.
 * - `proconsul`: the agents list their pool.
 * - `hidden-pool`: Proconsul's agents hide it from the gateway's token, so the pool is the configured agents.
 * - `consul`: the agents have no pool endpoint, so the pool is the configured agents.
 */
export type BackendKind = 'unknown' | 'proconsul' | 'hidden-pool' | 'consul';

/** The gateway acts on `kind`. `lacks` needs the proof in `product`, which a Consul without servers cannot give. */
export interface PoolBackend extends Backend, Pick<PoolListing, 'deniesUnknownAddresses'> {
  readonly kind: BackendKind;
}

/** @param proven from the last conclusive listing */
export function backendOf({ deniesUnknownAddresses, source }: PoolListing, proven: Backend): PoolBackend {
  const plainKind = proven.product === 'proconsul' ? 'hidden-pool' : 'consul';
  return { ...proven, kind: source === 'pool-endpoint' ? 'proconsul' : plainKind, deniesUnknownAddresses };
}

/** Whether the pool endpoint is known to be missing or closed to this gateway, and with it Proconsul's other extensions. */
export function lacksPoolEndpoint({ kind }: PoolBackend): boolean {
  return kind === 'consul' || kind === 'hidden-pool';
}
