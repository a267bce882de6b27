/** The findings about unprotected listeners. */

import type { AgentFacts } from './facts.ts';
import { type FindingKind, perAgent } from './finding.ts';

export const SCRIPTS_FOR_EVERYBODY: FindingKind = {
  name: 'scripts-for-everybody',
  severity: 'problem',
  when: 'The API accepts script checks without authentication, which allows remote code execution.',
  remedy: 'Set `enable_script_checks = false`, or enable ACLs.',
  find: perAgent(
    (agent) =>
      agent.self.DebugConfig.EnableRemoteScriptChecks &&
      unauthenticatedPorts(agent).map(
        (port) => `unauthenticated clients on port ${port} can execute commands`,
      )[0],
  ),
};

export const OPEN_SERVERS: FindingKind = {
  name: 'open-servers',
  severity: 'problem',
  when: "A server's RPC port is exposed to the network without authentication. With default-deny ACLs, the server then admits no other, unless `encrypt_verify_incoming` is false.",
  remedy: 'Set `encrypt`, or `tls.internal_rpc.verify_incoming` with certificates.',
  find: perAgent(({ self: { Config, DebugConfig, Stats } }) => {
    const { RPCBindAddr, TLS } = DebugConfig;
    const isProtected = TLS.InternalRPC.VerifyIncoming || Stats.serf_lan?.encrypted === 'true';
    return (
      Config.Server &&
      !isProtected &&
      !isLocal(RPCBindAddr) &&
      `unauthenticated clients on port ${portOf(RPCBindAddr)} can read and change everything`
    );
  }),
};

export const OPEN_API: FindingKind = {
  name: 'open-api',
  severity: 'problem',
  when: "An agent's API is exposed to the network without authentication.",
  remedy: 'Enable ACLs, or bind the API to 127.0.0.1 (`client_addr`).',
  find: perAgent((agent) => {
    const { AllowWriteHTTPFrom } = agent.self.DebugConfig;
    const what = AllowWriteHTTPFrom.length === 0 ? 'read and change' : 'read';
    return unauthenticatedPorts(agent).map(
      (port) => `unauthenticated clients on port ${port} can ${what} everything`,
    )[0];
  }),
};

export const OPEN_GOSSIP: FindingKind = {
  name: 'open-gossip',
  severity: 'problem',
  when: 'Gossip is exposed to the network without encryption, so any host can join or eavesdrop.',
  remedy:
    'Set `encrypt` to a key from `proconsul keygen`. For a running cluster, see docs/operate/security.md.',
  find: perAgent(
    ({ self: { DebugConfig, Stats } }) =>
      Stats.serf_lan?.encrypted === 'false' &&
      !isLocal(DebugConfig.RPCBindAddr) &&
      'gossip is not encrypted, so any host can join',
  ),
};

export const ALLOWED_BY_DEFAULT: FindingKind = {
  name: 'allowed-by-default',
  severity: 'problem',
  when: 'ACLs are enabled, but the default policy is `allow`.',
  remedy: 'Set `acl.default_policy = "deny"` once all clients have tokens.',
  find: perAgent(
    ({ self: { DebugConfig } }) =>
      DebugConfig.ACLsEnabled &&
      DebugConfig.ACLDefaultPolicy === 'allow' &&
      'requests without a token are allowed by default',
  ),
};

export const READABLE_TOKENS: FindingKind = {
  name: 'readable-tokens',
  severity: 'problem',
  when: "An agent's API is exposed over plain HTTP, so tokens cross the network unencrypted.",
  remedy: 'Enable HTTPS (`ports.https`) and bind HTTP to 127.0.0.1 (`addresses.http`).',
  find: perAgent(({ self: { DebugConfig } }) => {
    const open = DebugConfig.HTTPAddrs.find((address) => !isLocal(address));
    return (
      DebugConfig.ACLsEnabled && open !== undefined && `tokens are sent unencrypted to port ${portOf(open)}`
    );
  }),
};

/** Returns the API ports that are exposed to the network without authentication. */
function unauthenticatedPorts({ self: { DebugConfig } }: AgentFacts): string[] {
  const { ACLsEnabled, HTTPAddrs, HTTPSAddrs, TLS } = DebugConfig;
  if (ACLsEnabled) return [];
  return [...HTTPAddrs, ...(TLS.HTTPS.VerifyIncoming ? [] : HTTPSAddrs)].flatMap((address) =>
    isLocal(address) ? [] : portOf(address),
  );
}

const portOf = (address: string) => address.slice(address.lastIndexOf(':') + 1);

/** @param address `tcp://host:port` or `unix://path` */
function isLocal(address: string): boolean {
  return /^(?:unix:\/\/|tcp:\/\/(?:127\.|\[::1\]))/.test(address);
}
