/** The protocol level that an RPC needs, and the error for servers that lack it. */

import { ConsulError, RPC_ERROR_PREFIX, refused } from '../../shared/errors.ts';
import { isUnknownRpc } from '../../shared/model/api/support.ts';
import { isList, isMap, isStruct, isUnion, type Schema, validationError } from '../../shared/model/schema.ts';
import { FIRST_RELEASE, MIN_PEER_LEVEL, UPGRADE_REQUIRED } from '../../shared/wire/protocol-level.ts';
import { type AnyEndpoint, isEndpoint } from './endpoint.ts';
import * as declared from './endpoints.ts';

export const ENDPOINTS: ReadonlyMap<string, AnyEndpoint> = new Map(
  Object.values(declared).flatMap((each) => (isEndpoint(each) ? [[each.name, each]] : [])),
);

/** The highest level among the endpoint and the argument fields that are present. */
export function levelOfCall(name: string, args: unknown): number {
  const endpoint = ENDPOINTS.get(name);
  return endpoint === undefined
    ? MIN_PEER_LEVEL
    : Math.max(endpoint.level, levelOfValue(endpoint.args, args));
}

/** @param servers names of the servers below `level`; empty while the leader has yet to raise the level */
export function upgradeRequired(feature: string, level: number, servers: readonly string[]): ConsulError {
  const releases: Readonly<Record<number, string>> = FIRST_RELEASE;
  const release = level in releases ? `Proconsul ${releases[level]} or later` : 'a newer release';
  const remedy = servers.length === 0 ? 'retry once the upgrade completes' : `upgrade ${servers.join(', ')}`;
  return refused(`${UPGRADE_REQUIRED}${feature} needs ${release} on every server; ${remedy}`);
}

/** Nothing was applied, so the caller may fall back to the previous release's request. */
export function isUpgradeRequired(error: unknown): boolean {
  return (
    error instanceof ConsulError && error.message.replace(RPC_ERROR_PREFIX, '').startsWith(UPGRADE_REQUIRED)
  );
}

export function levelOfValue(schema: Schema, value: unknown): number {
  if (value === undefined) return MIN_PEER_LEVEL;
  let level: number = schema.notes.level ?? MIN_PEER_LEVEL;
  for (const [part, item] of partsOf(schema, value)) level = Math.max(level, levelOfValue(part, item));
  return level;
}

function partsOf(schema: Schema, value: unknown): readonly (readonly [Schema, unknown])[] {
  if (isUnion(schema)) {
    const member = schema.of.find((each) => validationError(each, value) === undefined);
    return member === undefined ? [] : [[member, value]];
  }
  if (typeof value !== 'object' || value === null) return [];
  if (isList(schema) || isMap(schema)) return Object.values(value).map((item) => [schema.of, item]);
  if (!isStruct(schema)) return [];
  return Object.entries(schema.fields).map(([name, field]) => [field, Reflect.get(value, name)]);
}

/** An older leader does not know a new call, and a newer one refuses it until every server is upgraded. */
export function isBelowLevel(error: unknown): boolean {
  return error instanceof ConsulError && isUnknownRpc(error.message);
}
