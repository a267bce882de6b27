/**
 * RPC over TLS. With `verify_outgoing`, servers are authenticated by certificate. Otherwise, agents with a
 * gossip key authenticate each other with it; see `gossip-identity.ts`.
 */

import type { ConnectionOptions, PeerCertificate, TLSSocket, TlsOptions } from 'node:tls';
import type { Clock } from '../../shared/env.ts';
import { joinHostPort } from '../../shared/formats/go-errors.ts';
import { loadTls } from '../../shared/node/builtin-tls.ts';
import { acceptSecurely } from '../tls/accept.ts';
import type { RpcTlsProfile } from '../tls/agent-tls.ts';
import { gossipIdentity, isHolder } from '../tls/gossip-identity.ts';
import { HandshakeQueue } from '../tls/handshake-queue.ts';
import { isServiceCertificate } from '../tls/spiffe.ts';
import { clientTrustAnchors } from '../tls/trust-anchors.ts';
import { KEEP_ALIVE_MS, type PeerCredentials, type RpcNetwork, tcpNetwork } from './network.ts';

export interface RpcSecurity {
  readonly clock: Clock;
  /** The current TLS profile. Returns a new object after each reload. */
  readonly tlsProfile: () => RpcTlsProfile;
  /**
   * The gossip keys shared with a datacenter's servers, primary first. Without an argument, the keys of all
   * pools.
   */
  readonly gossipKeys: (datacenter?: string) => readonly Uint8Array[];
  /** `encrypt_verify_outgoing`: whether outgoing connections use the gossip key. */
  readonly usesGossipKey: boolean;
  /** The datacenter of the server with this RPC address. */
  readonly datacenterOf: (address: string) => string;
  /** The DNS domain, such as `consul.`. */
  readonly domain: string;
  readonly handshakeTimeoutMs: number;
}

/** The DNS name in the certificates of a datacenter's servers. */
export function serverNameIn(datacenter: string, domain: string): string {
  return `server.${datacenter}.${domain.replace(/\.$/, '')}`;
}

export function secureNetwork(security: RpcSecurity): RpcNetwork {
  const { clock, gossipKeys, handshakeTimeoutMs, tlsProfile } = security;
  return {
    connect: (host, port) => dial(security, host, port),
    listen(host, port, accept, mayConnect) {
      const take = acceptSecurely({
        options: serverOptions(security),
        handshakeTimeoutMs,
        clock,
        queue: new HandshakeQueue(clock),
        onPlain(socket) {
          accept(socket);
          socket.resume();
        },
        onSecure: (socket) => accept(socket, proofOf(socket, tlsProfile(), gossipKeys())),
      });
      return tcpNetwork.listen(host, port, take, mayConnect);
    },
  };
}

function dial(security: RpcSecurity, host: string, port: number) {
  const { datacenterOf, domain, gossipKeys, tlsProfile, usesGossipKey } = security;
  const datacenter = datacenterOf(joinHostPort(host, port));
  const keys = usesGossipKey ? gossipKeys(datacenter) : [];
  const byKey = keys[0] && gossipIdentity(keys[0]);
  const { limits, own, serverAuthorities, verifyOutgoing, verifyServerHostname } = tlsProfile();
  if (verifyOutgoing)
    return secured({
      host,
      port,
      ...limits,
      ...(own ?? byKey),
      ca: [...serverAuthorities],
      allowPartialTrustChain: true,
      servername: serverNameIn(datacenter, domain),
      ...(verifyServerHostname ? {} : { checkServerIdentity: rejectService }),
    });
  if (byKey === undefined) return tcpNetwork.connect(host, port);
  const { cert, key, serverName } = byKey;
  const socket = secured({
    host,
    port,
    cert,
    key,
    minVersion: 'TLSv1.3',
    servername: serverName,
    // The server is authenticated by its public key below, not by a CA.
    rejectUnauthorized: false,
  });
  socket.once('secureConnect', () => {
    if (!isHolder(socket.getPeerX509Certificate(), keys))
      socket.destroy(new Error('the server does not know the gossip key'));
  });
  return socket;
}

function rejectService(_host: string, { subjectaltname }: PeerCertificate): Error | undefined {
  return isServiceCertificate(subjectaltname)
    ? new Error('the server presented a service certificate')
    : undefined;
}

function secured(options: ConnectionOptions): TLSSocket {
  const socket = loadTls().connect(options);
  socket.setNoDelay(true);
  return socket.setKeepAlive(true, KEEP_ALIVE_MS);
}

/** Memoizes the options until a reload or a change of the primary gossip key. */
function serverOptions({ gossipKeys, tlsProfile }: RpcSecurity): () => TlsOptions | undefined {
  let before: { readonly tlsProfile: RpcTlsProfile; readonly key: Uint8Array | undefined } | undefined;
  let options: TlsOptions | undefined;
  return () => {
    const now = { tlsProfile: tlsProfile(), key: gossipKeys()[0] };
    if (now.tlsProfile === before?.tlsProfile && now.key === before.key) return options;
    before = now;
    const own = now.tlsProfile.own ?? (now.key && gossipIdentity(now.key));
    options = own && {
      ...now.tlsProfile.limits,
      cert: own.cert,
      key: own.key,
      ca: clientTrustAnchors(now.tlsProfile.authorities),
      // The peer's certificate is checked after its hello, which names the requested service.
      requestCert: true,
      rejectUnauthorized: false,
      SNICallback(name, done) {
        const identity = gossipKeys()
          .map(gossipIdentity)
          .find(({ serverName }) => serverName === name);
        done(null, identity && loadTls().createSecureContext({ cert: identity.cert, key: identity.key }));
      },
    };
    return options;
  };
}

function proofOf(
  socket: TLSSocket,
  { authorities }: RpcTlsProfile,
  gossipKeys: readonly Uint8Array[],
): PeerCredentials {
  const certificate = socket.getPeerX509Certificate();
  const isCertified = socket.authorized && authorities.length > 0;
  return {
    isEncrypted: true,
    isCertified,
    hasName: (name) => isCertified && certificate?.checkHost(name, { subject: 'never' }) !== undefined,
    knowsGossipKey: isHolder(certificate, gossipKeys),
  };
}
