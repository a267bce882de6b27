/** Stores and indexes ACL tokens, policies, roles, auth methods and binding rules. */

import type {
  AclLink,
  AclPolicy,
  AclRole,
  AclToken,
  AuthMethod,
  BindingRule,
} from '../../shared/model/acl.ts';
import { inSteps, type Steps } from '../lib/steps.ts';
import { BULK_THRESHOLD, type Change, Refusal } from './change.ts';
import { clusterLevel } from './cluster-level.ts';
import { compoundKey, exactKey, keysUnder, nameKey } from './collections/byte-text.ts';
import { intern, internDeep } from './collections/interning.ts';
import type { OrderedMap } from './collections/ordered-map.ts';
import { recordDeletedSecret } from './deleted-secrets.ts';
import { firstLineOf, ownerOf, record, userOf } from './history/history.ts';
import { raiseTable } from './table-indexes.ts';
import type { Tables } from './tables.ts';
import { type AclTable, topic } from './topics.ts';
import { captureNamed } from './undo/capture.ts';

/** An object without its Raft indexes. */
export type Unindexed<T> = Omit<T, 'CreateIndex' | 'ModifyIndex'>;

/** UUIDs are case-insensitive. */
const idKey = (id: string) => id.toLowerCase();
/** Sorts by time until the year 2286. */
const timeKey = (ms: number) => String(Math.max(0, Math.floor(ms))).padStart(13, '0');

/**
 * Creates or replaces a token.
 *
 * @returns the token with its links resolved
 * @throws Refusal if another token has the same secret
 */
export function setToken(change: Change, given: Unindexed<AclToken>): AclToken {
  const { tables } = change;
  const existing = tokenByAccessor(tables, given.AccessorID);
  const sameSecret = tokenBySecret(tables, given.SecretID);
  if (sameSecret !== undefined && sameSecret !== existing)
    throw new Refusal('Invalid Token: SecretID is already in use');
  if (existing !== undefined) unindexToken(tables, existing);
  const stored = indexed<AclToken>(change, given, existing);
  storeToken(tables, stored);
  touch(change, 'acl-tokens', given.AccessorID, existing, stored);
  return withResolvedLinks(tables, stored);
}

/** Removes a token if it exists. */
export function deleteToken(change: Change, accessor: string): void {
  const token = change.tables.aclTokens.delete(idKey(accessor));
  if (token === undefined) return;
  unindexToken(change.tables, token);
  recordDeletedSecret(change, token);
  touch(change, 'acl-tokens', accessor, token);
}

export function storeToken(tables: Tables, token: AclToken): void {
  tables.aclTokens.set(idKey(token.AccessorID), token);
  for (const [map, key] of tokenKeys(tables, token)) map.set(key, token);
}

function unindexToken(tables: Tables, token: AclToken): void {
  for (const [map, key] of tokenKeys(tables, token)) map.delete(key);
}

/** A token's entries in the secondary indexes. */
function tokenKeys(tables: Tables, token: AclToken): (readonly [OrderedMap<AclToken>, string])[] {
  const { AuthMethod: method, ExpirationTime: end } = token;
  const accessor = idKey(token.AccessorID);
  const keys: (readonly [OrderedMap<AclToken>, string])[] = [
    [tables.aclTokensBySecret, exactKey(token.SecretID)],
  ];
  if (method !== undefined) keys.push([tables.aclTokensByMethod, compoundKey(nameKey(method), accessor)]);
  if (end !== undefined)
    keys.push([tables.aclTokensByExpiration, compoundKey(timeKey(Date.parse(end)), accessor)]);
  return keys;
}

export function tokenByAccessor(tables: Tables, accessor: string): AclToken | undefined {
  return tables.aclTokens.get(idKey(accessor));
}

/** Also returns expired tokens that have not been reaped yet; see `hasExpired`. */
export function tokenBySecret(tables: Tables, secret: string): AclToken | undefined {
  return tables.aclTokensBySecret.get(exactKey(secret));
}

export function hasExpired(
  { ExpirationTime: end }: Pick<AclToken, 'ExpirationTime'>,
  nowMs: number,
): boolean {
  return end !== undefined && Date.parse(end) <= nowMs;
}

/** Expired tokens, in order of expiration. */
export function expiredTokens(
  tables: Tables,
  nowMs: number,
  limit: number,
  matches: (token: AclToken) => boolean = () => true,
): AclToken[] {
  const expired: AclToken[] = [];
  tables.aclTokensByExpiration.scan({ from: '', to: timeKey(nowMs + 1) }, (token) => {
    if (matches(token)) expired.push(token);
    return expired.length < limit;
  });
  return expired;
}

/** Describes the policy or role table, whose objects have an ID and a unique case-insensitive name. */
export interface NamedKind<T> {
  readonly table: AclTable;
  readonly word: string;
  readonly byId: (tables: Tables) => OrderedMap<T>;
  readonly byName: (tables: Tables) => OrderedMap<T>;
}

export const POLICIES: NamedKind<AclPolicy> = {
  table: 'acl-policies',
  word: 'Policy',
  byId: (tables) => tables.aclPolicies,
  byName: (tables) => tables.aclPoliciesByName,
};

export const ROLES: NamedKind<AclRole> = {
  table: 'acl-roles',
  word: 'Role',
  byId: (tables) => tables.aclRoles,
  byName: (tables) => tables.aclRolesByName,
};

type Named = AclPolicy | AclRole;

export function withId<T>(tables: Tables, kind: NamedKind<T>, id: string): T | undefined {
  return kind.byId(tables).get(idKey(id));
}

export function withName<T>(tables: Tables, kind: NamedKind<T>, name: string): T | undefined {
  return kind.byName(tables).get(nameKey(name));
}

/**
 * Creates or replaces a policy or role.
 *
 * @returns the object with its links resolved
 * @throws Refusal if the name is taken
 */
export function setNamed<T extends Named>(change: Change, kind: NamedKind<T>, given: Unindexed<T>): T {
  const { tables } = change;
  const existing = withId(tables, kind, given.ID);
  const sameName = withName(tables, kind, given.Name);
  if (sameName !== undefined && sameName !== existing)
    throw new Refusal(`Invalid ${kind.word}: A ${kind.word} with Name "${given.Name}" already exists`);
  if (existing !== undefined) kind.byName(tables).delete(nameKey(existing.Name));
  const stored = indexed<T>(change, given, existing);
  if (existing !== undefined) captureNamed(change, existing, stored);
  storeNamed(tables, kind, stored);
  touch(change, kind.table, given.ID, existing, stored);
  return withResolvedLinks(tables, stored);
}

/** Removes a policy or role if it exists. Links to it are left dangling; see `linked`. */
export function deleteNamed<T extends Named>(change: Change, kind: NamedKind<T>, id: string): void {
  const existing = kind.byId(change.tables).delete(idKey(id));
  if (existing === undefined) return;
  captureNamed(change, existing);
  kind.byName(change.tables).delete(nameKey(existing.Name));
  touch(change, kind.table, id, existing);
}

export function storeNamed<T extends Named>(tables: Tables, kind: NamedKind<T>, stored: T): void {
  kind.byId(tables).set(idKey(stored.ID), stored);
  kind.byName(tables).set(nameKey(stored.Name), stored);
}

/** Resolves links, skipping dangling ones. */
export function linked<T>(tables: Tables, kind: NamedKind<T>, links: readonly AclLink[] = []): T[] {
  return links.flatMap(({ ID }) => withId(tables, kind, ID) ?? []);
}

/** The response form of a token or role: links carry current names, and dangling ones are omitted. */
export function withResolvedLinks<T extends AclToken | AclRole>(tables: Tables, stored: T): T {
  let resolved = stored;
  for (const [field, kind] of [
    ['Policies', POLICIES],
    ['Roles', ROLES],
  ] as const) {
    const given = (stored as AclToken)[field];
    if (given === undefined) continue;
    const present = linked(tables, kind as NamedKind<Named>, given).map(({ ID, Name }) => ({ ID, Name }));
    resolved = { ...resolved, [field]: present };
    if (present.length === 0) Reflect.deleteProperty(resolved, field);
  }
  return resolved;
}

export function setAuthMethod(change: Change, given: Unindexed<AuthMethod>): AuthMethod {
  const { authMethods } = change.tables;
  const key = nameKey(given.Name);
  const existing = authMethods.get(key);
  const stored = indexed(change, given, existing);
  authMethods.set(key, stored);
  touch(change, 'acl-auth-methods', given.Name, existing, stored);
  return stored;
}

/** Removes an auth method, if it exists, with its binding rules and login tokens. */
export function* deleteAuthMethod(change: Change, name: string): Steps<void> {
  const { tables } = change;
  const key = nameKey(name);
  const method = tables.authMethods.delete(key);
  if (method === undefined) return;
  for (const rule of rulesOfMethod(tables, name)) deleteBindingRule(change, rule.ID);
  for (const token of tables.aclTokensByMethod.values(keysUnder(key))) {
    deleteToken(change, token.AccessorID);
    yield;
  }
  touch(change, 'acl-auth-methods', name, method);
}

/** @throws Refusal if the auth method does not exist */
export function setBindingRule(change: Change, given: Unindexed<BindingRule>): BindingRule {
  const { authMethods, bindingRules } = change.tables;
  if (authMethods.get(nameKey(given.AuthMethod)) === undefined)
    throw new Refusal('failed inserting acl binding rule: auth method not found');
  const key = idKey(given.ID);
  const existing = bindingRules.get(key);
  const stored = indexed(change, given, existing);
  bindingRules.set(key, stored);
  touch(change, 'acl-binding-rules', given.ID, existing, stored);
  return stored;
}

/** Removes a binding rule if it exists. */
export function deleteBindingRule(change: Change, id: string): void {
  const rule = change.tables.bindingRules.delete(idKey(id));
  if (rule !== undefined) touch(change, 'acl-binding-rules', id, rule);
}

export function bindingRule(tables: Tables, id: string): BindingRule | undefined {
  return tables.bindingRules.get(idKey(id));
}

export function rulesOfMethod(tables: Tables, method: string): BindingRule[] {
  const key = nameKey(method);
  return tables.bindingRules.values().filter((rule) => nameKey(rule.AuthMethod) === key);
}

/**
 * Stores a login token.
 *
 * @throws Refusal if the auth method was deleted, since its tokens must not outlive it
 */
export function setLoginToken(change: Change, token: Unindexed<AclToken>): AclToken {
  const { AuthMethod: method = '' } = token;
  if (change.tables.authMethods.get(nameKey(method)) === undefined)
    throw new Refusal(`auth method ${JSON.stringify(method)} not found`);
  return setToken(change, token);
}

/** The object type of each table. */
export interface AclObjects {
  'acl-tokens': AclToken;
  'acl-policies': AclPolicy;
  'acl-roles': AclRole;
  'acl-auth-methods': AuthMethod;
  'acl-binding-rules': BindingRule;
}

const SETTERS: { [T in AclTable]: (change: Change, given: Unindexed<AclObjects[T]>) => AclObjects[T] } = {
  'acl-tokens': setToken,
  'acl-policies': (change, given) => setNamed(change, POLICIES, given),
  'acl-roles': (change, given) => setNamed(change, ROLES, given),
  'acl-auth-methods': setAuthMethod,
  'acl-binding-rules': setBindingRule,
};

const DELETERS: { [T in AclTable]: (change: Change, id: string) => Steps<void> | void } = {
  'acl-tokens': deleteToken,
  'acl-policies': (change, id) => deleteNamed(change, POLICIES, id),
  'acl-roles': (change, id) => deleteNamed(change, ROLES, id),
  'acl-auth-methods': deleteAuthMethod,
  'acl-binding-rules': deleteBindingRule,
};

/**
 * Creates or replaces an object.
 *
 * @returns its response form
 * @throws Refusal on a conflict with stored objects
 */
export function setAclObject<T extends AclTable>(
  change: Change,
  table: T,
  given: Unindexed<AclObjects[T]>,
): AclObjects[T] {
  return SETTERS[table](change, given);
}

/** @param id accessor of a token, name of an auth method */
export function deleteAclObject(change: Change, table: AclTable, id: string): Steps<void> {
  return inSteps(DELETERS[table](change, id));
}

/** Whether the deletion is large enough to need incremental apply. */
export function hasManyTokens(tables: Tables, table: AclTable, id: string): boolean {
  return (
    table === 'acl-auth-methods' &&
    tables.aclTokensByMethod.hasMoreThan(BULK_THRESHOLD, keysUnder(nameKey(id)))
  );
}

/**
 * Creates the initial management token.
 *
 * @throws Refusal if ACLs were bootstrapped before and `resetIndex` is not that bootstrap's index
 */
export function bootstrap(change: Change, token: Unindexed<AclToken>, resetIndex: number): AclToken {
  const done = bootstrapIndex(change.tables);
  if (done !== 0 && resetIndex === 0) throw new Refusal(BOOTSTRAP_NOT_ALLOWED);
  if (done !== resetIndex) throw new Refusal('Invalid bootstrap reset index');
  const stored = setToken(change, token);
  raiseTable(change.tables, 'acl-bootstrap', change.index);
  return stored;
}

export const BOOTSTRAP_NOT_ALLOWED = 'ACL bootstrap no longer allowed';

/** The index of the ACL bootstrap, or 0 if there was none. */
export function bootstrapIndex(tables: Tables): number {
  return tables.indexes.get('acl-bootstrap') ?? 0;
}

/** Returns a deep copy with Raft indexes. */
function indexed<T extends { readonly CreateIndex: number }>(
  { index }: Change,
  given: Unindexed<T>,
  existing: T | undefined,
): T {
  const indexes = { CreateIndex: existing?.CreateIndex ?? index, ModifyIndex: index };
  return { ...internDeep(given), ...indexes } as unknown as T;
}

/** @param after undefined for a deletion */
function touch(
  change: Change,
  table: AclTable,
  id: string,
  before: AclObjects[AclTable] | undefined,
  after?: AclObjects[AclTable],
): void {
  const { index, tables, watches } = change;
  raiseTable(tables, table, index);
  watches.touch(topic.acl(table));
  watches.touch(topic.aclObject(table, id));
  const object = after ?? before;
  const name = object !== undefined && 'Name' in object ? object.Name : id;
  const user = object !== undefined && 'User' in object && userOf(tables, object);
  const isToken = object !== undefined && 'AccessorID' in object;
  // A logout has deleted the token in which the history would look up the author.
  const isOwnToken = isToken && object.AccessorID === change.by;
  record(change, 'acl', before === undefined ? 'created' : after === undefined ? 'deleted' : 'changed', {
    Key: intern(`${WORDS[table]}/${name}`),
    Detail: firstLineOf([user, object?.Description].filter(Boolean).join(': ')),
    ...(isToken && { Origin: object.AuthMethod ? 'login' : 'api' }),
    ...(isOwnToken && clusterLevel(tables) >= 5 && { By: ownerOf(tables, object) }),
  });
}

const WORDS: Readonly<Record<AclTable, string>> = {
  'acl-tokens': 'token',
  'acl-policies': 'policy',
  'acl-roles': 'role',
  'acl-auth-methods': 'auth-method',
  'acl-binding-rules': 'binding-rule',
};
