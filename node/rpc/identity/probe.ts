/** Asks servers which cluster they belong to. Unlike a gossip tag, the response is neither stale nor second-hand. */

import { type ClusterIdentity, parseReport } from '../../../shared/cluster-identity.ts';
import type { Env } from '../../../shared/env.ts';
import { ConnectionPool } from '../connection-pool.ts';
import { statusLeader } from '../endpoints.ts';
import { requestOf } from '../messages.ts';
import type { RpcNetwork } from '../network.ts';

export interface ProbedServer {
  readonly address: string;
  /** 0.6.0 sends neither its name nor its node ID. */
  readonly name: string | undefined;
  readonly nodeId: string | undefined;
  /** Undefined before protocol level 6. */
  readonly identity: ClusterIdentity | undefined;
  readonly hasLeader: boolean;
  /** The leader's RPC address, or ''. */
  readonly leader: string;
}

/** Omits the servers that do not respond, belong to no cluster yet or are in another datacenter. Never rejects. */
export type Probe = (addresses: Iterable<string>) => Promise<readonly ProbedServer[]>;

/** Lost machines may not even refuse a connection. */
const TIMEOUT_MS = 3000;
const REQUEST = requestOf('read', statusLeader.name, {}, { datacenter: '', token: '' });

export function createProbe(env: Env, network: RpcNetwork, datacenter: string): Probe {
  const probe = async (address: string): Promise<ProbedServer[]> => {
    const pool = new ConnectionPool(env, network);
    const timeout = new AbortController();
    const timer = env.clock.setTimer(TIMEOUT_MS, () => timeout.abort());
    const leader = await pool.call(address, REQUEST, timeout.signal).then(
      (response) => (response.kind === 'read' ? String(response.reply.value) : ''),
      // A server that refuses the call has still sent its identity.
      () => '',
    );
    const hello = pool.helloOf(address);
    timer.cancel();
    pool.close();
    const identity = parseReport(hello?.cluster);
    if (hello === undefined || identity === 'empty' || (hello.datacenter ?? datacenter) !== datacenter)
      return [];
    return [{ address, name: hello.node, nodeId: hello.from, identity, leader, hasLeader: leader !== '' }];
  };
  return async (addresses) => (await Promise.all(Array.from(new Set(addresses), probe))).flat();
}
