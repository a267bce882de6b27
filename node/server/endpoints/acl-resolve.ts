/** `ACL.TokenResolve`, which other agents call to resolve a token secret to its policies. */

import { aclTokenResolve } from '../../rpc/endpoints.ts';
import { resolveSecret } from '../access/stored-tokens.ts';
import { readFromTables } from './define.ts';

export const aclResolveHandler = readFromTables(aclTokenResolve, (tables, { secret }) =>
  resolveSecret(tables, secret),
);
