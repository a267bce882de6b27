/**
 * Authenticates connections on the RPC port and assigns their role, based on credentials rather than the
 * peer's claims.
 */

import { ConsulError, refused } from '../../shared/errors.ts';
import type { Connection, Service } from '../../shared/wire/connection.ts';
import type { Hello } from '../../shared/wire/hello.ts';
import { outdatedPeerText } from '../../shared/wire/protocol-level.ts';
import type { Config } from '../config/config.ts';
import { mustStayAlone, OPEN_PORT_PROBLEM, OPEN_PORT_REMEDY } from '../config/open-rpc-port.ts';
import { autoEncryptSign, internalKeyringOperation, statusLeader, statusReplica } from '../rpc/endpoints.ts';
import { PeerRefused, type RpcListenerOptions } from '../rpc/listener.ts';
import type { PeerCredentials } from '../rpc/network.ts';
import { type RpcSecurity, serverNameIn } from '../rpc/secure-network.ts';
import type { RpcService } from '../rpc/serve.ts';
import type { SnapshotService } from '../rpc/snapshots.ts';
import type { RaftNetwork } from './raft-network.ts';
import type { ServerMetrics } from './server-metrics.ts';

export interface AdmissionOptions {
  readonly config: Pick<
    Config,
    'acl' | 'autoEncrypt' | 'bindAddress' | 'datacenter' | 'domain' | 'encryptVerifyIncoming'
  >;
  /** Undefined disables authentication. */
  readonly security: RpcSecurity | undefined;
  /** The names of all known datacenters. */
  readonly datacenters: () => readonly string[];
  /** Whether gossip or Raft's configuration knows a server with this node ID. */
  readonly isServer: (id: string) => boolean;
  readonly raft: RaftNetwork;
  readonly metrics?: () => Pick<ServerMetrics, 'connections' | 'raftConnections'> | undefined;
  readonly calls: (caller: PeerRole, address: string) => Service;
}

/**
 * - `server`: may call every endpoint.
 * - `client`: may call all but the server-only endpoints.
 * - `newcomer`: has no certificate and may only request one, or the leader's address.
 */
export type PeerRole = 'server' | 'client' | 'newcomer';

const JOINER_CONNECTION_MS = 5000;

export function createAdmission(options: AdmissionOptions): RpcListenerOptions['admit'] {
  const { calls, config, datacenters, isServer, raft, security } = options;
  const isNamed = (proof: PeerCredentials, names: readonly string[]) =>
    names.some((datacenter) => proof.hasName(serverNameIn(datacenter, config.domain)));
  return (peer: Hello, connection: Connection, proof: PeerCredentials, address: string) => {
    options.metrics?.()?.connections.add();
    const outdated = outdatedPeerText(
      `the ${peer.service === 'raft' ? 'server' : 'agent'} at ${address}`,
      peer.level,
    );
    if (outdated !== undefined) throw new PeerRefused(outdated);
    const problem = security && authenticationProblem(proof, security, config.encryptVerifyIncoming);
    if (problem !== undefined) {
      if (peer.service !== 'rpc' || !mayRequestCertificate(proof, security, config))
        throw new PeerRefused(problem);
      // A client whose certificate a restore invalidated must reconnect with its next one.
      security?.clock.setTimer(JOINER_CONNECTION_MS, () => connection.leave());
      return calls('newcomer', address);
    }
    const tlsPolicy = security?.tlsProfile();
    // Certificates distinguish servers from clients only with both settings.
    const isStrict = tlsPolicy?.verifyIncoming === true && tlsPolicy.verifyServerHostname;
    switch (peer.service) {
      case 'rpc':
        return calls(!isStrict || isNamed(proof, datacenters()) ? 'server' : 'client', address);
      case 'raft': {
        const refusal = replicationRefusal(config, security);
        if (refusal !== undefined) throw new PeerRefused(refusal);
        if (isStrict && !isNamed(proof, [config.datacenter]))
          throw new PeerRefused('Raft connection attempted without a server certificate');
        if (peer.from === undefined || !isServer(peer.from))
          throw new PeerRefused(
            'Raft connection attempted by a peer that is not a server of this datacenter',
          );
        options.metrics?.()?.raftConnections.add();
        return raft.admit(peer, connection);
      }
      case 'http':
        throw new ConsulError('refused', 500, 'the RPC port does not serve HTTP');
    }
  };
}

/** @returns why this server may have no Raft peers, with the remedy; undefined if it may */
export function replicationRefusal(
  config: AdmissionOptions['config'],
  security: RpcSecurity | undefined,
): string | undefined {
  if (security === undefined) return undefined;
  const hasCredentials = security.tlsProfile().verifyIncoming || security.gossipKeys().length > 0;
  return mustStayAlone(config, hasCredentials)
    ? `this server replicates with no other: ${OPEN_PORT_PROBLEM}. ${OPEN_PORT_REMEDY}`
    : undefined;
}

/** @returns the reason if authentication fails, otherwise undefined */
function authenticationProblem(
  proof: PeerCredentials,
  { gossipKeys, tlsProfile }: RpcSecurity,
  verifiesKey: boolean,
): string | undefined {
  if (proof.isCertified) return undefined;
  if (tlsProfile().verifyIncoming)
    return proof.isEncrypted
      ? 'TLS connection without a valid certificate attempted with VerifyIncoming set'
      : 'Non-TLS connection attempted with VerifyIncoming set';
  return verifiesKey && gossipKeys().length > 0 && !proof.knowsGossipKey
    ? 'Connection attempted by a peer that does not know the gossip key'
    : undefined;
}

/** Requires encryption, because the request carries a token, and the gossip key if one is configured. */
function mayRequestCertificate(
  { isEncrypted, knowsGossipKey }: PeerCredentials,
  security: RpcSecurity | undefined,
  { autoEncrypt, encryptVerifyIncoming }: AdmissionOptions['config'],
): boolean {
  const needsKey = encryptVerifyIncoming && security !== undefined && security.gossipKeys().length > 0;
  return autoEncrypt.allowTls && isEncrypted && (knowsGossipKey || !needsKey);
}

/** Server-to-server endpoints. */
const SERVERS_ONLY: ReadonlySet<string> = new Set([internalKeyringOperation.name, statusReplica.name]);

/** A client agent must find the cluster that has replaced its own before it can request a certificate there. */
const FOR_NEWCOMERS: ReadonlySet<string> = new Set([autoEncryptSign.name, statusLeader.name]);

/** Restricts a service to the endpoints allowed for a role. */
export function callsFor(caller: PeerRole, calls: RpcService): RpcService {
  if (caller === 'server') return calls;
  return {
    serve: async (request, signal, requester) => {
      const isAllowed =
        caller === 'newcomer' ? FOR_NEWCOMERS.has(request.name) : !SERVERS_ONLY.has(request.name);
      if (!isAllowed) throw refused(`a ${caller} may not call ${request.name}`);
      return calls.serve(request, signal, requester);
    },
  };
}

/** The snapshot service for peers without a certificate. */
export const NO_SNAPSHOTS: SnapshotService = {
  save: async () => {
    throw refused('a peer without a certificate may not save snapshots');
  },
  restore: async () => {
    throw refused('a peer without a certificate may not restore snapshots');
  },
};
