/** Lets a starting client agent find out whether its cluster still runs, before a join can offer it a successor. */

import { type Env, sleep } from '../../../shared/env.ts';
import { ConnectionPool } from '../connection-pool.ts';
import { statusLeader } from '../endpoints.ts';
import { requestOf } from '../messages.ts';
import type { RpcNetwork } from '../network.ts';
import type { ClientCluster } from './client-cluster.ts';

const TIMEOUT_MS = 3000;
const REQUEST = requestOf('read', statusLeader.name, {}, { datacenter: '', token: '' });

/** The handshake tells `cluster` when its servers last ran. Never rejects. */
export async function contactFormerServers(
  cluster: ClientCluster,
  env: Env,
  network: RpcNetwork,
): Promise<void> {
  const pool = new ConnectionPool(env, network);
  pool.keepTo(cluster);
  const calls = cluster.formerServers.map((address) => pool.call(address, REQUEST));
  // If all fail, the cluster may be lost, and a successor is allowed.
  await Promise.race([Promise.any(calls).catch(() => undefined), sleep(env.clock, TIMEOUT_MS)]);
  pool.close();
}
