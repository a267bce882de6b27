/** Policies and tokens of two teams, which may write the services `a-*` and `b-*`. */

import type { SecuredCluster } from './cluster.ts';

export type Team = 'a' | 'b';

export interface Token {
  readonly AccessorID: string;
  readonly SecretID: string;
}

/** How long agents and gateways may still honour revoked permissions. */
export const REVOCATION_MS = 2000;

export async function createTeams(cluster: SecuredCluster): Promise<Record<Team, Token>> {
  for (const team of ['a', 'b'] as const)
    await cluster.ok('PUT', 'acl/policy', { body: policyOf(team, true) });
  return { a: await createToken(cluster, 'a'), b: await createToken(cluster, 'b') };
}

export async function createToken(cluster: SecuredCluster, team: Team): Promise<Token> {
  const token = await cluster.ok<Token>('PUT', 'acl/token', { body: { Policies: [{ Name: team }] } });
  // Followers resolve tokens from their own state.
  await cluster.sleep(300);
  return token;
}

export async function deleteToken(cluster: SecuredCluster, { AccessorID }: Token): Promise<void> {
  await cluster.ok('DELETE', `acl/token/${AccessorID}`);
  await cluster.sleep(REVOCATION_MS);
}

export async function editPolicy(cluster: SecuredCluster, team: Team, mayWrite: boolean): Promise<void> {
  const { ID } = await cluster.ok<{ ID: string }>('GET', `acl/policy/name/${team}`);
  await cluster.ok('PUT', `acl/policy/${ID}`, { body: policyOf(team, mayWrite) });
  await cluster.sleep(REVOCATION_MS);
}

/** Only team `a` may read nodes, which changes what the gateway can look up for it. */
function policyOf(team: Team, mayWrite: boolean): { Name: string; Rules: string } {
  const rules = [
    `service_prefix "${team}-" { policy = "${mayWrite ? 'write' : 'read'}" }`,
    'session_prefix "" { policy = "write" }',
    team === 'a' ? 'node_prefix "" { policy = "read" }' : '',
  ];
  return { Name: team, Rules: rules.join('\n') };
}
