/** `ACL.TokenResolve`, which other agents call to resolve a token secret to its policies. */

import { aclTokenResolve } from '../../rpc/endpoints.ts';
import { resultFrom } from '../../state/query-result.ts';
import { topic } from '../../state/topics.ts';
import { storedToken } from '../access/stored-tokens.ts';
import { readFromTables } from './define.ts';

const TABLES = ['acl-tokens', 'acl-policies', 'acl-roles'] as const;

export const aclResolveHandler = readFromTables(aclTokenResolve, (tables, { secret }) =>
  resultFrom(TABLES, TABLES.map(topic.acl), storedToken(tables, secret) ?? null),
);
