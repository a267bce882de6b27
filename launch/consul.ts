/** The settings and tokens with which the cluster fixture runs Consul instead of Proconsul. */

import { execFileSync } from 'node:child_process';
import { eventually } from '../shared/testing/eventually.ts';
import { request, requestJson } from '../shared/testing/request.ts';

/** The part of an agent's configuration from `init` that Consul can use. */
export interface SecuritySettings {
  readonly encrypt: string;
  readonly acl: object;
  readonly tls: { readonly defaults: object; readonly internal_rpc: object };
}

/** The policies of the tokens from `init`, which Consul's leader does not create by itself. */
const RULES = {
  gateway: 'node_prefix "" { policy = "read" } agent_prefix "" { policy = "read" }',
  discovery:
    'node_prefix "" { policy = "read" } service_prefix "" { policy = "read" } agent_prefix "" { policy = "read" }',
};

const CURRENT_ACL_MODE = '1';
/** Names no agent, except in legacy ACL mode, where every rule is a prefix. */
const LEGACY_PROBE_RULES = 'agent "" { policy = "read" }';

/** @returns 8 for Consul 1.8, and Infinity for a later major version */
export function consulMinorVersion(program: string): number {
  const version = execFileSync(program, ['version'], { encoding: 'utf8' });
  return Number(/^Consul v?1\.(\d+)/.exec(version)?.[1] ?? Number.POSITIVE_INFINITY);
}

/** Like `consulSettings`, for an open agent that is started with flags. */
export function consulFlags(program: string): string[] {
  return [
    '-hcl=disable_update_check = true',
    ...(consulMinorVersion(program) >= 14 ? ['-grpc-tls-port=-1'] : []),
  ];
}

/**
 * The settings with which several Consul agents run on one machine without contacting another. Those from `init`
 * get the names that predate Consul 1.11.
 *
 * @param https a port that requires a client certificate
 */
export function consulSettings(
  program: string,
  secured: SecuritySettings | false,
  token: string,
  https: number | undefined,
): object {
  return {
    disable_update_check: true,
    // Since 1.14 all servers default to the same gRPC port. Earlier releases reject the setting.
    ports: { https, ...(consulMinorVersion(program) >= 14 && { grpc_tls: -1 }) },
    ...(secured && {
      encrypt: secured.encrypt,
      ...secured.tls.defaults,
      ...secured.tls.internal_rpc,
      acl: { ...secured.acl, tokens: { master: token, agent: token } },
    }),
  };
}

/**
 * Creates the tokens that do not exist yet, and waits until every agent accepts them.
 *
 * @param urls all agents, a server first
 * @param token the management token
 */
export async function createConsulTokens(
  urls: readonly string[],
  token: string,
  secrets: Readonly<Record<keyof typeof RULES, string>>,
): Promise<void> {
  const call = <T>(path: string, body?: object) =>
    requestJson<T>(`${urls[0]}/v1/acl/${path}`, { token, ...(body && { body }) });
  await leaveLegacyAclMode(urls, token);
  for (const kind of ['gateway', 'discovery'] as const) {
    // A migration copies the policy into a cluster that has those of `init`.
    const [Name, SecretID] = [`consul-${kind}`, secrets[kind]];
    const policies = await call<{ Name: string }[]>('policies');
    if (policies.some((policy) => policy.Name === Name)) continue;
    await call('policy', { Name, Rules: RULES[kind] });
    await call('token', { SecretID, Policies: [{ Name }] });
    // This also caches the policy. If Consul 1.8 first needs one during an outage, it goes on denying it afterwards.
    for (const url of urls)
      await eventually(
        () => requestJson(`${url}/v1/agent/self`, { token: SecretID }),
        `${url} to know the token ${Name}`,
      );
  }
}

/**
 * A Consul 1.8 agent leaves legacy ACL mode up to 30 s after its servers, and then has no token in its cache. Its `acls`
 * tag changes seconds too early, so a token's permissions have to confirm the mode.
 */
async function leaveLegacyAclMode(urls: readonly string[], token: string): Promise<void> {
  const acl = `${urls[0]}/v1/acl`;
  // The servers refuse policies until they have left that mode.
  const { ID } = await eventually(
    () =>
      requestJson<{ ID: string }>(`${acl}/policy`, {
        token,
        body: { Name: `probe-${crypto.randomUUID()}`, Rules: LEGACY_PROBE_RULES },
      }),
    'ACLs to be ready',
  );
  const probe = await requestJson<{ AccessorID: string; SecretID: string }>(`${acl}/token`, {
    token,
    body: { Policies: [{ ID }] },
  });
  for (const url of urls)
    await eventually(async () => {
      const self = `${url}/v1/agent/self`;
      const { Member } = await requestJson<{ Member: { Tags: { acls?: string } } }>(self, { token });
      if ((Member.Tags.acls ?? CURRENT_ACL_MODE) !== CURRENT_ACL_MODE) return false;
      const { text } = await request(self, { token: probe.SecretID });
      return text.startsWith('Permission denied');
    }, `${url} to leave legacy ACL mode`);
  await requestJson(`${acl}/token/${probe.AccessorID}`, { token, method: 'DELETE' });
  await requestJson(`${acl}/policy/${ID}`, { token, method: 'DELETE' });
}
