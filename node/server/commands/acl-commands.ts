/** The log commands that change ACL objects, shared by all ACL tables. */

import { INDEX_IS_STALE } from '../../../shared/errors.ts';
import type { AclToken } from '../../../shared/model/acl.ts';
import type { Steps } from '../../lib/steps.ts';
import {
  type AclObjects,
  bootstrap,
  deleteAclObject,
  hasManyTokens,
  setAclObject,
  setLoginToken,
  setToken,
  tokenByAccessor,
  type Unindexed,
} from '../../state/acl.ts';
import { Refusal } from '../../state/change.ts';
import type { AclTable } from '../../state/topics.ts';
import { type Command, logCommand } from './commands.ts';

const objectsSet = logCommand(
  'acl-set',
  (change, { table, objects }: { table: AclTable; objects: Unindexed<AclObjects[AclTable]>[] }) =>
    objects.map((object) => setAclObject(change, table, object)).at(-1),
);

type NamedTable = 'acl-policies' | 'acl-roles';

const objectReplaced = logCommand(
  'acl-replace',
  (
    change,
    { table, object, cas }: { table: NamedTable; object: Unindexed<AclObjects[NamedTable]>; cas: number },
  ) => {
    const { aclPolicies, aclRoles } = change.tables;
    const stored = (table === 'acl-policies' ? aclPolicies : aclRoles).get(object.ID.toLowerCase());
    if (stored?.ModifyIndex !== cas) throw new Refusal(INDEX_IS_STALE);
    return setAclObject(change, table, object);
  },
);

const tokenReplaced = logCommand(
  'acl-replace-token',
  (change, { token, cas }: { token: Unindexed<AclToken>; cas: number }) => {
    if (tokenByAccessor(change.tables, token.AccessorID)?.ModifyIndex !== cas)
      throw new Refusal(INDEX_IS_STALE);
    return setAclObject(change, 'acl-tokens', token);
  },
);

const objectsDeleted = logCommand(
  'acl-delete',
  function* (change, { table, ids }: { table: AclTable; ids: string[] }): Steps<true> {
    for (const id of ids) yield* deleteAclObject(change, table, id);
    return true;
  },
  (tables, { table, ids }) => ids.some((id) => hasManyTokens(tables, table, id)),
);

export const bootstrapped = logCommand(
  'acl-bootstrap',
  (change, { token, resetIndex }: { token: Unindexed<AclToken>; resetIndex: number }) =>
    bootstrap(change, token, resetIndex),
);

/** `Subject` is only part of the result, which a retried request gets too. */
export const loggedIn = logCommand(
  'acl-login',
  (change, { token, Subject }: { token: Unindexed<AclToken>; Subject?: string }) => ({
    ...setLoginToken(change, token),
    ...(Subject !== undefined && { Subject }),
  }),
);

export type TokenDates = Pick<AclToken, 'AccessorID' | 'CreateIndex' | 'CreateTime'> & {
  readonly ExpirationTime: string;
};

/** Unlike `acl-set`, it undoes no concurrent update or deletion. */
export const tokensRedated = logCommand('acl-redate', (change, { tokens }: { tokens: TokenDates[] }) => {
  for (const { AccessorID, CreateIndex, CreateTime, ExpirationTime } of tokens) {
    const stored = tokenByAccessor(change.tables, AccessorID);
    if (stored?.CreateIndex === CreateIndex) setToken(change, { ...stored, CreateTime, ExpirationTime });
  }
});

/** Creates or replaces the objects atomically. The command's result is the last object. */
export function setObjects<T extends AclTable>(
  table: T,
  ...objects: Unindexed<AclObjects[T]>[]
): Command<AclObjects[T]> {
  return objectsSet({ table, objects }) as Command<never>;
}

/** @param cas the `ModifyIndex` that the stored policy or role must have, if any */
export function setNamedObject<T extends NamedTable>(
  table: T,
  object: Unindexed<AclObjects[T]>,
  cas: number | undefined,
): Command<AclObjects[T]> {
  return cas === undefined
    ? setObjects(table, object)
    : (objectReplaced({ table, object, cas }) as Command<never>);
}

/** @param cas the `ModifyIndex` that the stored token must have, if any */
export function setTokenObject(token: Unindexed<AclToken>, cas?: number): Command<AclToken> {
  return cas === undefined
    ? setObjects('acl-tokens', token)
    : (tokenReplaced({ token, cas }) as Command<never>);
}

/** @param ids accessors of tokens, names of auth methods */
export function deleteObjects(table: AclTable, ...ids: string[]): Command<true> {
  return objectsDeleted({ table, ids });
}

export const ACL_COMMANDS = [
  objectsSet,
  objectReplaced,
  tokenReplaced,
  objectsDeleted,
  bootstrapped,
  loggedIn,
];
