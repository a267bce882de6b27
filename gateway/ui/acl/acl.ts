/** View models for tokens, policies and roles, and detection of whether ACLs are enabled. */

import { byName } from '../format.ts';
import { type Fields, record, records, stringList, text } from '../model.ts';
import { useLive } from '../scope.ts';

export const AUTHORIZE = '/v1/internal/acl/authorize';

export interface Link {
  readonly id: string;
  readonly name: string;
}

/** The sources of a token's or role's permissions. */
export interface Grants {
  readonly policies: readonly Link[];
  readonly roles: readonly Link[];
  /** For example `service web`, or `node n1 (dc1)` with its datacenters. */
  readonly identities: readonly string[];
}

export interface Token extends Grants {
  readonly accessor: string;
  /** Empty if the secret is redacted. */
  readonly secret: string;
  readonly description: string;
  /** The person who signed in for the token, or ''. */
  readonly user: string;
  /** The auth method that created the token, or ''. */
  readonly method: string;
  /** Valid only in the datacenter that created it. */
  readonly isLocal: boolean;
  /** Wall-clock times, milliseconds. */
  readonly createdMs: number | undefined;
  readonly endsMs: number | undefined;
}

export interface Policy extends Link {
  readonly description: string;
  /** Empty in list responses. */
  readonly rules: string;
  /** The datacenters in which the policy applies. Empty means all. */
  readonly datacenters: readonly string[];
}

export interface Role extends Link, Grants {
  readonly description: string;
}

/** Parses a token list and sorts it newest first. */
export function readTokens(json: unknown): Token[] {
  return records(json)
    .map(readToken)
    .sort((a, b) => (b.createdMs ?? 0) - (a.createdMs ?? 0));
}

export function readToken(row: Fields): Token {
  const secret = text(row.SecretID);
  return {
    accessor: text(row.AccessorID),
    secret: secret === '<hidden>' ? '' : secret,
    description: text(row.Description),
    user: text(row.User),
    method: text(row.AuthMethod),
    isLocal: row.Local === true,
    createdMs: timeOf(row.CreateTime),
    endsMs: timeOf(row.ExpirationTime),
    ...readGrants(row),
  };
}

export function readPolicies(json: unknown): Policy[] {
  return records(json)
    .map(readPolicy)
    .sort((a, b) => byName(a.name, b.name));
}

export function readPolicy(row: Fields): Policy {
  const { Datacenters, Description, Rules } = row;
  return {
    ...readLink(row),
    description: text(Description),
    rules: text(Rules),
    datacenters: stringList(Datacenters),
  };
}

export function readRoles(json: unknown): Role[] {
  return records(json)
    .map(readRole)
    .sort((a, b) => byName(a.name, b.name));
}

export function readRole(row: Fields): Role {
  return { ...readLink(row), description: text(row.Description), ...readGrants(row) };
}

function readLink(row: Fields): Link {
  return { id: text(row.ID), name: text(row.Name) };
}

export function readGrants(row: Fields): Grants {
  return {
    policies: records(row.Policies).map(readLink),
    roles: records(row.Roles).map(readLink),
    identities: [
      ...records(row.ServiceIdentities).map((each) =>
        limited(`service ${text(each.ServiceName)}`, each.Datacenters),
      ),
      ...records(row.NodeIdentities).map((each) => limited(`node ${text(each.NodeName)}`, [each.Datacenter])),
      ...records(row.TemplatedPolicies).map(({ Datacenters, TemplateName, TemplateVariables }) =>
        limited(`${text(TemplateName)} ${text(record(TemplateVariables).name)}`.trim(), Datacenters),
      ),
    ],
  };
}

export function limited(identity: string, datacenters: unknown): string {
  const names = stringList(datacenters).join(', ');
  return names === '' ? identity : `${identity} (${names})`;
}

function timeOf(json: unknown): number | undefined {
  return Date.parse(text(json)) || undefined;
}

/** Whether ACLs are enabled according to `/v1/agent/self`, or undefined while loading. After a failure they count as enabled, which keeps the sign-in available. */
export function useHasAcls(): boolean | undefined {
  const agent = useLive(
    { path: '/v1/agent/self', acceptedStatus: 403, everyMs: 600_000, isConfiguration: true },
    ({ text: body }) => {
      const isPermitted = body.startsWith('{');
      return !isPermitted || record(record(JSON.parse(body)).DebugConfig).ACLsEnabled === true;
    },
  );
  return agent.value ?? (agent.error === undefined ? undefined : true);
}
