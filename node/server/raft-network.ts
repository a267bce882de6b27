/**
 * The Raft transport on the RPC port. Each direction has a dedicated connection, to avoid head-of-line
 * blocking by large responses.
 */

import { formatIdentity } from '../../shared/cluster-identity.ts';
import type { Env } from '../../shared/env.ts';
import { joinHostPort, splitHostPort } from '../../shared/formats/go-errors.ts';
import { ipText, parseIp } from '../../shared/formats/ip.ts';
import { Connection, type Service } from '../../shared/wire/connection.ts';
import type { Hello } from '../../shared/wire/hello.ts';
import { BASE_LEVEL, outdatedPeerText } from '../../shared/wire/protocol-level.ts';
import { duplicateIdText } from '../raft/driver/errors.ts';
import type { NodeId, PeerNetwork } from '../raft/types.ts';
import type { ServerCluster } from '../rpc/identity/server-cluster.ts';
import { PeerRefused } from '../rpc/listener.ts';
import { type RpcNetwork, tcpNetwork } from '../rpc/network.ts';

export interface RaftNetwork extends PeerNetwork {
  /**
   * Accepts an inbound Raft connection.
   *
   * @throws Error if it is addressed to another server or Raft is not open yet
   */
  admit(peer: Hello, connection: Connection): Service;
}

export interface RaftNetworkOptions {
  readonly env: Env;
  /**
   * The `host:port` of a live server according to gossip. It overrides the address in the log, because it is
   * the only source after all servers restart with new addresses.
   */
  readonly addressOf: (id: string) => string | undefined;
  /** The `host:port` of a server in the Raft configuration. */
  readonly configuredAddressOf?: (id: string) => string | undefined;
  /** The keepalive timeout. */
  readonly silenceMs: number;
  /** Why a server of this protocol level must neither vote nor receive entries; undefined when it may. */
  readonly refusalOf?: (id: string, level: number) => string | undefined;
  readonly cluster?: ServerCluster | undefined;
  /** Defaults to TCP. */
  readonly network?: RpcNetwork | undefined;
}

export function createRaftNetwork(options: RaftNetworkOptions): RaftNetwork {
  const { addressOf, env, network = tcpNetwork, silenceMs } = options;
  let joined: Parameters<PeerNetwork['join']> | undefined;
  /** Gossip addresses that did not respond and may be stale. */
  const unreachable = new Map<NodeId, string>();
  const verifyLevel = (id: string, level: number): void => {
    // The floor also holds while the server starts, and cannot tell the cluster's level.
    const refusal = options.refusalOf?.(id, level) ?? outdatedPeerText(`server ${id}`, level);
    if (refusal !== undefined) throw new PeerRefused(refusal);
  };
  return {
    join: (...given) => {
      joined = given;
    },
    connect(peer, closed) {
      const live = addressOf(peer.id);
      const address = live !== undefined && unreachable.get(peer.id) !== live ? live : peer.address;
      const [self] = joined ?? [];
      const identity = options.cluster?.raftIdentity;
      const connection: Connection = new Connection({
        clock: env.clock,
        hello: { service: 'raft', to: peer.id, ...self, cluster: identity && formatIdentity(identity) },
        verify: ({ level = BASE_LEVEL }) => verifyLevel(peer.id, level),
        helloLimitMs: silenceMs,
        silenceMs,
        closed() {
          if (connection.isHandshakeComplete) unreachable.delete(peer.id);
          else unreachable.set(peer.id, address);
          closed();
        },
      });
      const target = splitHostPort(address);
      connection.start(
        'problem' in target ? network.connect(address, 0) : network.connect(target.host, target.port),
      );
      return { send: (...parts) => connection.message(...parts), close: () => connection.close() };
    },
    admit({ address, cluster, from, level = BASE_LEVEL, to }, connection) {
      if (joined === undefined) throw new Error('raft is not open yet');
      const [self, accept] = joined;
      if (to !== self.from) throw new Error(`message for server ${to} reached ${self.from}`);
      if (from === undefined || address === undefined)
        throw new Error('the peer sent no server ID or address');
      verifyLevel(from, level);
      // Gossip decides whether a server has moved, because it also reaches one whose link to this server is cut.
      const live = addressOf(from);
      const known = [live, options.configuredAddressOf?.(from)];
      if (live !== undefined && !known.some((each) => each === address || each === canonical(address)))
        throw new PeerRefused(duplicateIdText(from, live, address));
      const problem = options.cluster?.raftProblem(from, address, cluster);
      if (problem !== undefined) throw new PeerRefused(problem);
      return accept({ id: from as NodeId, address, close: () => connection.close() });
    },
  };
}

/** Spells the IP address as gossip does. */
function canonical(address: string): string {
  const parts = splitHostPort(address);
  if ('problem' in parts) return address;
  const ip = parseIp(parts.host);
  return joinHostPort((ip && ipText(ip)) ?? parts.host, parts.port);
}
