/** The log commands that change ACL objects, shared by all ACL tables. */

import type { AclToken } from '../../../shared/model/acl.ts';
import type { Steps } from '../../lib/steps.ts';
import {
  type AclObjects,
  bootstrap,
  deleteAclObject,
  hasManyTokens,
  setAclObject,
  setLoginToken,
  type Unindexed,
} from '../../state/acl.ts';
import type { AclTable } from '../../state/topics.ts';
import { type Command, logCommand } from './commands.ts';

const objectsSet = logCommand(
  'acl-set',
  2,
  (change, { table, objects }: { table: AclTable; objects: Unindexed<AclObjects[AclTable]>[] }) =>
    objects.map((object) => setAclObject(change, table, object)).at(-1),
);

const objectsDeleted = logCommand(
  'acl-delete',
  2,
  function* (change, { table, ids }: { table: AclTable; ids: string[] }): Steps<true> {
    for (const id of ids) yield* deleteAclObject(change, table, id);
    return true;
  },
  (tables, { table, ids }) => ids.some((id) => hasManyTokens(tables, table, id)),
);

export const bootstrapped = logCommand(
  'acl-bootstrap',
  2,
  (change, { token, resetIndex }: { token: Unindexed<AclToken>; resetIndex: number }) =>
    bootstrap(change, token, resetIndex),
);

export const loggedIn = logCommand('acl-login', 2, (change, { token }: { token: Unindexed<AclToken> }) =>
  setLoginToken(change, token),
);

/** Creates or replaces the objects atomically. The command's result is the last object. */
export function setObjects<T extends AclTable>(
  table: T,
  ...objects: Unindexed<AclObjects[T]>[]
): Command<AclObjects[T]> {
  return objectsSet({ table, objects }) as Command<never>;
}

/** @param ids accessors of tokens, names of auth methods */
export function deleteObjects(table: AclTable, ...ids: string[]): Command<true> {
  return objectsDeleted({ table, ids });
}

export const ACL_COMMANDS = [objectsSet, objectsDeleted, bootstrapped, loggedIn];
