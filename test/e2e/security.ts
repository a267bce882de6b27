/** Selects whether the agents that a test file starts are secured, and creates ACL objects for tests. */

import { randomUUID } from 'node:crypto';
import { inject, vi } from 'vitest';
import {
  type ClusterOptions,
  type LocalCluster,
  startCluster,
  type Topology,
} from '../../launch/local-cluster.ts';
import { ANONYMOUS_ACCESSOR } from '../../shared/model/acl.ts';
import { requestJson } from '../../shared/testing/request.ts';
import { TOKENS } from '../secured-config.ts';

const plainFetch = globalThis.fetch;

/**
 * Secures all agents and gateways started from now on. They have no default token: the global `fetch` and the CLI
 * send the management token unless the call has its own. An empty `X-Consul-Token` header makes a request anonymous.
 */
export function useSecuredCluster(): void {
  vi.stubEnv('PROCONSUL_AGENT_CONFIG', inject('securedConfigFile'));
  vi.stubEnv('PROCONSUL_GATEWAY_TOKEN', TOKENS.gateway);
  vi.stubEnv('PROCONSUL_OPERATOR_TOKEN', TOKENS.management);
  vi.stubEnv('CONSUL_HTTP_TOKEN', TOKENS.management);
  vi.stubGlobal('fetch', fetchAsOperator);
}

/** Reverts `useSecuredCluster`, for tests of an open cluster and tests that configure security themselves. */
export function useOpenCluster(): void {
  vi.unstubAllEnvs();
  vi.unstubAllGlobals();
}

/** Starts a cluster, then replaces the shared agent token with one node-identity token per agent. */
export async function startSecuredCluster(options: ClusterOptions & Topology): Promise<LocalCluster> {
  const cluster = await startCluster(options);
  await Promise.all(
    cluster.agents.map(async ({ name, url }) => {
      const NodeIdentities = [{ NodeName: name, Datacenter: 'dc1' }];
      const { SecretID } = await putJson<TestToken>(`${url}/v1/acl/token`, { NodeIdentities });
      await putJson(`${url}/v1/agent/token/agent`, { Token: SecretID });
    }),
  );
  return cluster;
}

/** Lets clients that cannot send a token, such as dig over HTTPS, read nodes and services. */
export async function allowAnonymousDiscovery(url: string): Promise<void> {
  await putJson(`${url}/v1/acl/token/${ANONYMOUS_ACCESSOR}`, { Policies: [{ Name: 'discovery' }] });
}

export interface TestToken {
  readonly AccessorID: string;
  readonly SecretID: string;
}

/** Creates a policy and a token that links to it through a role. */
export async function createToken(url: string, Rules: string, fields: object = {}) {
  const Name = `test-${randomUUID()}`;
  const policy = await putJson<{ ID: string }>(`${url}/v1/acl/policy`, { Name, Rules });
  const role = await putJson<{ ID: string }>(`${url}/v1/acl/role`, { Name, Policies: [{ ID: policy.ID }] });
  const token = await putJson<TestToken>(`${url}/v1/acl/token`, { Roles: [{ ID: role.ID }], ...fields });
  return {
    secret: token.SecretID,
    headers: { 'X-Consul-Token': token.SecretID },
    emptyPolicy: () => putJson(`${url}/v1/acl/policy/${policy.ID}`, { Name, Rules: '' }),
    emptyRole: () => putJson(`${url}/v1/acl/role/${role.ID}`, { Name }),
    delete: () => fetchAsOperator(`${url}/v1/acl/token/${token.AccessorID}`, { method: 'DELETE' }),
  };
}

/** Sends a PUT with the management token. @throws Error unless it succeeds */
export const putJson = <T>(url: string, body: unknown): Promise<T> =>
  requestJson(url, { token: TOKENS.management, body });

function fetchAsOperator(input: string | URL | Request, init?: RequestInit): Promise<Response> {
  const headers = new Headers(init?.headers ?? (input instanceof Request ? input.headers : undefined));
  const url = new URL(input instanceof Request ? input.url : input);
  const hasToken =
    headers.has('x-consul-token') || headers.has('authorization') || url.searchParams.get('token');
  if (!hasToken) headers.set('X-Consul-Token', TOKENS.management);
  return plainFetch(input, { ...init, headers });
}
