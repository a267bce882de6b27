/** Builds the tokens that servers create automatically. */

import { type Env, randomUuid } from '../../shared/env.ts';
import type { AclToken } from '../../shared/model/acl.ts';
import { tokenHash } from './content-hash.ts';

/** A global token that links to these policies. */
export function newToken(
  { clock, random }: Env,
  SecretID: string,
  Description: string,
  policyIds: readonly string[] = [],
  AccessorID = randomUuid(random),
): Omit<AclToken, 'CreateIndex' | 'ModifyIndex'> {
  const Policies = policyIds.map((ID) => ({ ID, Name: '' }));
  const content = { Description, ...(Policies.length > 0 && { Policies }), Local: false };
  const CreateTime = new Date(clock.nowMs()).toISOString();
  return { AccessorID, SecretID, ...content, CreateTime, Hash: tokenHash(content) };
}
