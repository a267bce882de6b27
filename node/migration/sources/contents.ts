/** Normalizes the importable data of a cluster into a version-independent form. */

import { LruCache } from '../../../shared/collections/lru-cache.ts';
import { isEmptyJson, renderJson } from '../../../shared/formats/json.ts';
import {
  AclPolicyRequest,
  AclRoleRequest,
  AclTokenRequest,
  ANONYMOUS_ACCESSOR,
  ANONYMOUS_SECRET,
  AuthMethodRequest,
  BindingRuleRequest,
  RESERVED_PREFIX,
} from '../../../shared/model/acl.ts';
import { AutopilotSettings } from '../../../shared/model/autopilot.ts';
import { CatalogRegistration } from '../../../shared/model/catalog.ts';
import { configEntrySchema, isConfigEntryKind } from '../../../shared/model/config-entry.ts';
import { byPrecedence, INTENTIONS_KIND } from '../../../shared/model/intention.ts';
import { PreparedQueryDefinition } from '../../../shared/model/prepared-query.ts';
import {
  isList,
  isMap,
  isPlainObject,
  isStruct,
  type Schema,
  struct,
  text,
  uint64,
} from '../../../shared/model/schema.ts';
import { printableLine } from '../../cli-runtime/table.ts';
import { readJson } from '../../lib/go-json.ts';
import { droppedFields } from './dropped-fields.ts';

export type Fields = Readonly<Record<string, unknown>>;

/** Objects as returned by `/v1`, including secrets. */
export interface Contents {
  readonly policies: readonly Fields[];
  readonly roles: readonly Fields[];
  readonly authMethods: readonly Fields[];
  readonly bindingRules: readonly Fields[];
  readonly tokens: readonly Fields[];
  readonly configEntries: readonly Fields[];
  readonly queries: readonly Fields[];
  readonly autopilot: readonly Fields[];
  readonly keys: readonly Fields[];
  /** Each node includes its `Services` and `Checks`. */
  readonly nodes: readonly Fields[];
  /** The names of cluster peers and federated datacenters, and the snapshot records that were skipped. */
  readonly peers?: readonly string[];
  readonly datacenters?: readonly string[];
  readonly unreadable?: readonly Fields[];
  /** Tells clusters apart, across snapshots and replaced servers. Empty without ACLs. */
  readonly clusterId?: string;
}

/** In write order: each kind may reference earlier ones. */
export const KINDS = [
  'policies',
  'roles',
  'auth methods',
  'binding rules',
  'tokens',
  'config entries',
  'prepared queries',
  'autopilot settings',
  'keys',
  'nodes',
  'services',
] as const;
export type Kind = (typeof KINDS)[number];

export interface Item {
  /** Display name; never a secret. */
  readonly name: string;
  /** The request body that writes the item. */
  readonly value: Fields;
  /** The object as read, including cluster-specific IDs and indexes. */
  readonly shown: Fields;
  /** Canonical serialization for comparison. */
  readonly text: string;
}

/** An item, or a part of one, that cannot be imported. */
export interface SkippedItem {
  readonly kind: Kind;
  readonly name: string;
  readonly reason: string;
  /** The target cannot represent it. Other leftovers are temporary or specific to their cluster. */
  readonly isUnsupported?: true;
}

/** Keyed by a cluster-independent identity: the secret for tokens, otherwise the name. */
export type ItemsByKey = ReadonlyMap<string, Item>;

export interface Items {
  readonly of: ReadonlyMap<Kind, ItemsByKey>;
  readonly leftovers: readonly SkippedItem[];
}

const Key = struct('', { Key: text(), Flags: uint64(), Value: text() });

/** @param nowMs wall-clock time, used to skip expired tokens */
export function itemsOf(contents: Contents, nowMs: number): Items {
  const of = new Map<Kind, Map<string, Item>>(KINDS.map((kind) => [kind, new Map()]));
  const leftovers: SkippedItem[] = [];
  const unsupported = (kind: Kind, name: string, reason: string) =>
    leftovers.push({ kind, name, reason, isUnsupported: true });
  const reportFields = (kind: Kind, name: string, paths: readonly string[]) => {
    for (const path of paths) unsupported(kind, name, `unsupported field ${path}`);
  };
  const add = (
    kind: Kind,
    shape: Schema,
    shown: Fields,
    given: Fields,
    nameOf: (value: Fields) => unknown,
    keyOf = nameOf,
  ) => {
    const value = shaped(shape, given);
    const name = String(nameOf(value));
    let key = String(keyOf(value));
    // Objects without a name are keyed by their content, which several may share.
    while (keyOf !== nameOf && of.get(kind)?.has(key)) key += '+';
    of.get(kind)?.set(key, {
      name,
      value,
      shown,
      text: renderJson(canonicalize(value), false),
    });
    reportFields(kind, name, droppedFields(shape, given));
  };
  const skip = (kind: Kind, name: unknown, reason: string) =>
    leftovers.push({ kind, name: String(name), reason });

  for (const policy of contents.policies)
    if (!isBuiltIn(policy)) {
      const { ID: _, ...given } = policy;
      add('policies', AclPolicyRequest, policy, given, ({ Name }) => Name);
    }
  for (const role of contents.roles) {
    const { ID: _, ...given } = role;
    add('roles', AclRoleRequest, role, { ...given, ...linksByName(role) }, ({ Name }) => Name);
  }
  for (const method of contents.authMethods)
    add('auth methods', AuthMethodRequest, method, method, ({ Name }) => Name);
  for (const rule of contents.bindingRules) {
    const { ID: _, ...given } = rule;
    const nameOf = ({ AuthMethod, BindName, BindType }: Fields) => `${AuthMethod}: ${BindType} ${BindName}`;
    add('binding rules', BindingRuleRequest, rule, given, nameOf, (value) => renderJson(value, false));
  }
  for (const token of contents.tokens) {
    const reason = skipReason(token, nowMs);
    if (reason !== undefined) skip('tokens', token.AccessorID, reason);
    else {
      const { dropped, ...item } = normalizedToken(token);
      of.get('tokens')?.set(String(token.SecretID), { ...item, shown: token });
      reportFields('tokens', item.name, dropped);
    }
  }
  for (const entry of contents.configEntries) {
    // Consul omits the name of the only `mesh` entry.
    const { Kind, Name = Kind } = entry;
    if (typeof Kind === 'string' && isConfigEntryKind(Kind))
      add(
        'config entries',
        configEntrySchema(Kind),
        entry,
        withoutLegacyFields({ ...entry, Name }),
        () => `${Kind}/${Name}`,
      );
    else unsupported('config entries', `${Kind}/${Name}`, 'unsupported config entry kind');
    const metadata = list(entry.Sources).flatMap(({ LegacyMeta = null }, i) =>
      isEmptyJson(LegacyMeta) ? [] : `Sources[${i}].LegacyMeta`,
    );
    reportFields('config entries', `${Kind}/${Name}`, metadata);
  }
  for (const query of contents.queries) {
    const { ID: _, ...given } = query;
    if (query.Session !== '' && query.Session !== undefined)
      skip('prepared queries', query.Name || query.ID, 'it is bound to a session');
    else
      add(
        'prepared queries',
        PreparedQueryDefinition,
        query,
        given,
        (value) => value.Name ?? query.ID,
        (value) => value.Name ?? renderJson(value, false),
      );
  }
  for (const settings of contents.autopilot)
    add('autopilot settings', AutopilotSettings, settings, settings, () => 'autopilot');
  for (const key of contents.keys) {
    const { Session, ...given } = key;
    add('keys', Key, key, given, ({ Key: name }) => name);
    if (Session) skip('keys', key.Key, 'its lock (Session): the holder keeps it in the source cluster');
  }
  for (const node of contents.nodes) {
    const { Services, Checks, Meta, ...fields } = node;
    const { Node, PeerName } = node;
    if (PeerName) {
      unsupported('nodes', String(Node), `it and its services belong to the peer ${PeerName}`);
      continue;
    }
    // The catalog ignores the case of IDs, and a check keeps a former spelling.
    const checksOf = (id: unknown) =>
      list(Checks).filter(
        ({ ServiceID = '' }) => String(ServiceID).toLowerCase() === String(id).toLowerCase(),
      );
    const registration = { ...fields, NodeMeta: Meta, Checks: checksOf('') };
    add('nodes', CatalogRegistration, node, registration, () => Node);
    for (const Service of list(Services)) {
      const given = { Node, SkipNodeUpdate: true, Service, Checks: checksOf(Service.ID) };
      add('services', CatalogRegistration, Service, given, () => `${Node}/${Service.ID}`);
    }
  }
  return { of, leftovers };
}

/** The anonymous token is created with its cluster and cannot be deleted. */
export function clusterIdOf(tokens: readonly Fields[]): string {
  const anonymous = tokens.find(({ AccessorID }) => AccessorID === ANONYMOUS_ACCESSOR);
  return String(Date.parse(String(anonymous?.CreateTime)) || '');
}

export function leftoverText({ kind, name, reason }: SkippedItem): string {
  return printableLine(`${kind}: ${name}: ${reason}`);
}

/** Resolves link names by ID, because a name that was stored or read earlier may be out of date. */
export function withNames(
  linking: readonly Fields[],
  policies: readonly Fields[],
  roles: readonly Fields[],
): Fields[] {
  const nameOf = new Map([...policies, ...roles].map(({ ID, Name }) => [ID, Name]));
  const named = (links: unknown) =>
    list(links).flatMap(({ ID }) => (nameOf.has(ID) ? [{ ID, Name: nameOf.get(ID) }] : []));
  return linking.map((item) => ({ ...item, Policies: named(item.Policies), Roles: named(item.Roles) }));
}

/** Every ACL change compares all tokens of both clusters, and normalizing them is most of that work. */
const normalizedTokens = new LruCache<string, Omit<Item, 'shown'> & { readonly dropped: readonly string[] }>(
  100_000,
);

function normalizedToken(token: Fields) {
  const version = JSON.stringify(token);
  const known = normalizedTokens.get(version);
  if (known !== undefined) return known;
  const { ExpirationTime: time } = token;
  // Snapshots and servers differ in sub-millisecond precision.
  const ExpirationTime = typeof time === 'string' ? new Date(time).toISOString() : undefined;
  const value = shaped(AclTokenRequest, { ...token, ExpirationTime, ...linksByName(token) });
  // A management token configured in both clusters has a different accessor in each.
  const { AccessorID, ...normalized } = value;
  // Linked policies supersede the legacy `Type`.
  const Type = list(token.Policies).length === 0 && token.Type;
  const dropped = droppedFields(AclTokenRequest, { ...token, Type });
  return normalizedTokens.put(version, {
    name: String(AccessorID),
    value,
    text: renderJson(normalized, false),
    dropped,
  });
}

function isBuiltIn({ ID }: Fields): boolean {
  return String(ID).startsWith(RESERVED_PREFIX);
}

/** Links by name, because IDs differ between clusters. */
function linksByName({ Policies, Roles }: Fields): Fields {
  const named = (links: unknown) => list(links).map(({ Name }) => ({ Name }));
  return { Policies: named(Policies), ...(Roles !== undefined && { Roles: named(Roles) }) };
}

function skipReason(token: Fields, nowMs: number): string | undefined {
  const { AuthMethod, ExpirationTime, Rules, SecretID } = token;
  if (typeof AuthMethod === 'string' && AuthMethod !== '')
    return 'it was issued by an auth method: log in again';
  if (typeof Rules === 'string' && Rules !== '')
    return 'it is a legacy (pre-1.4) token with embedded rules: attach a policy instead';
  if (typeof ExpirationTime === 'string' && Date.parse(ExpirationTime) <= nowMs) return 'it has expired';
  const hasSecret = SecretID === ANONYMOUS_SECRET || /^[0-9a-f-]{36}$/i.test(String(SecretID));
  return hasSecret ? undefined : 'its secret is hidden: the token of the import needs acl = "write"';
}

/** Strips the read-only `Legacy*` fields from intention sources. */
function withoutLegacyFields(entry: Fields): Fields {
  if (!Array.isArray(entry.Sources)) return entry;
  const Sources = list(entry.Sources).map((source) =>
    Object.fromEntries(Object.entries(source).filter(([name]) => !name.startsWith('Legacy'))),
  );
  return { ...entry, Sources };
}

export function list(value: unknown): readonly Fields[] {
  return Array.isArray(value) ? value.filter(isPlainObject) : [];
}

/** Drops empty fields and fields unknown to this API version. */
function shaped(shape: Schema, value: Fields): Fields {
  const whole = readJson(Buffer.from(renderJson(value, false)), shape, { isLenient: true });
  const normalized = canonicalize(whole, shape);
  return isPlainObject(normalized) ? normalized : {};
}

/**
 * Sorts keys and drops empty values, so that equal objects serialize identically.
 *
 * @param schema preserves empty map entries, whose keys are data
 */
function canonicalize(value: unknown, schema?: Schema): unknown {
  const itemSchema = schema && (isList(schema) || isMap(schema)) ? schema.of : schema;
  if (Array.isArray(value)) return value.map((item) => canonicalize(item, itemSchema));
  if (!isPlainObject(value)) return value;
  const fields = schema && isStruct(schema) ? schema.fields : undefined;
  const keepsEmpty = schema !== undefined && fields === undefined;
  return Object.fromEntries(
    Object.entries(value)
      .map(([key, inner]) => [key, canonicalize(inner, fields?.[key] ?? itemSchema)] as const)
      .filter(([, inner]) => keepsEmpty || (inner !== '' && !isEmptyJson(inner)))
      .sort(([a], [b]) => (a < b ? -1 : 1)),
  );
}

/** Converts intentions from Consul before 1.9 into one config entry per destination. */
export function intentionEntries(intentions: readonly Fields[]): Fields[] {
  const byDestination = Map.groupBy(intentions, ({ DestinationName }) => String(DestinationName));
  return [...byDestination].map(([Name, own]) => {
    const sources = own.map(({ Action, Description, Meta, SourceName, SourceType }) => ({
      Name: String(SourceName),
      Action,
      Type: SourceType,
      Description,
      LegacyMeta: Meta,
    }));
    return { Kind: INTENTIONS_KIND, Name, Sources: byPrecedence(Name, sources) };
  });
}
