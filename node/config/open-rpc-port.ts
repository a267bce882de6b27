/** Default-deny ACLs protect nothing if any host can join as a server and receive the log, so such a server stays alone. */

import type { Config } from './config.ts';

export const OPEN_PORT_PROBLEM =
  'with acl.default_policy = "deny" but neither a gossip key nor verified TLS, any host could join as a server and read all tokens';
/** A key alone would cut a server off from the others, so the first phase of adding one comes first. */
export const OPEN_PORT_REMEDY =
  'Set encrypt_verify_incoming = false to accept that for now, and add a key as in docs/operate/security.md. In a new cluster, set encrypt to a key from "proconsul keygen", or tls.internal_rpc.verify_incoming with certificates';

/** The parts of `/v1/agent/self` that tell whether the RPC port is open. */
export interface ReportedSecurity {
  readonly DebugConfig?: {
    readonly ACLsEnabled?: boolean;
    readonly ACLDefaultPolicy?: string;
    readonly EncryptVerifyIncoming?: boolean;
    readonly RPCBindAddr?: string;
    readonly TLS?: {
      readonly InternalRPC?: { readonly VerifyIncoming?: boolean; readonly VerifyOutgoing?: boolean };
    };
  };
  readonly Config?: { readonly Server?: boolean };
  readonly Stats?: { readonly serf_lan?: { readonly encrypted?: string } };
}

/** @param hasCredentials whether the server has a gossip key, which may be only in its keyring, or verifies certificates */
export function mustStayAlone(
  { acl, bindAddress, encryptVerifyIncoming }: Pick<Config, 'acl' | 'bindAddress' | 'encryptVerifyIncoming'>,
  hasCredentials: boolean,
): boolean {
  const denies = acl.enabled && acl.defaultPolicy === 'deny';
  return denies && encryptVerifyIncoming && !hasCredentials && !/^(?:127\.|::1$)/.test(bindAddress);
}

/**
 * `mustStayAlone` for a cluster's servers, judged by one agent's report.
 *
 * @returns undefined for a client agent that uses TLS, which does not show whether the servers require it
 */
export function reportsOpenPort({ Config, DebugConfig = {}, Stats }: ReportedSecurity): boolean | undefined {
  const { ACLDefaultPolicy, ACLsEnabled, EncryptVerifyIncoming, RPCBindAddr = '', TLS } = DebugConfig;
  if (!ACLsEnabled || ACLDefaultPolicy !== 'deny' || EncryptVerifyIncoming === false) return false;
  if (Stats?.serf_lan?.encrypted === 'true' || /^tcp:\/\/(?:127\.|\[::1\])/.test(RPCBindAddr)) return false;
  if (Config?.Server) return !TLS?.InternalRPC?.VerifyIncoming;
  return TLS?.InternalRPC?.VerifyOutgoing ? undefined : true;
}
