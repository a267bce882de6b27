/** Owners of sessions created through a gateway, which share one ACL name and so cannot be told apart by policy. */

import { tokenByAccessor } from '../acl.ts';
import { internDeep } from '../collections/interning.ts';
import type { SessionOwner } from '../records.ts';
import type { Tables } from '../tables.ts';

export function sessionOwner(tables: Tables, accessor: string): SessionOwner {
  return internDeep({ accessor, grants: grantsOf(tables, accessor) });
}

/** Whether a token is the owner, or has all of the owner's grants, as its successor does after a rotation. */
export function actsForOwner(tables: Tables, accessor: string, owner: SessionOwner): boolean {
  if (accessor === owner.accessor) return true;
  const grants = new Set(grantsOf(tables, accessor));
  return owner.grants?.every((grant) => grants.has(grant)) ?? false;
}

function grantsOf(tables: Tables, accessor: string): string[] | null {
  const token = tokenByAccessor(tables, accessor);
  if (token === undefined) return null;
  return [
    ...(token.Policies ?? []).map(({ ID }) => `policy:${ID}`),
    ...(token.Roles ?? []).map(({ ID }) => `role:${ID}`),
    ...(token.ServiceIdentities ?? []).map(({ ServiceName }) => `service:${ServiceName}`),
    ...(token.NodeIdentities ?? []).map(({ NodeName }) => `node:${NodeName}`),
    ...(token.TemplatedPolicies ?? []).map(
      ({ TemplateName, TemplateVariables }) => `template:${TemplateName}:${TemplateVariables?.name ?? ''}`,
    ),
  ];
}
