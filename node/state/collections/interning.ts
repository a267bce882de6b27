/** Interns repeated strings, and copies others so that they do not retain a decoded command. */

import { isSameData, isSameList } from '../../../shared/collections/same-data.ts';
import { textHash } from '../../../shared/collections/text-hash.ts';
import { isEmptyJson } from '../../../shared/formats/json.ts';
import {
  isList,
  isMap,
  isOmitted,
  isPlainObject,
  isStruct,
  type Schema,
} from '../../../shared/model/schema.ts';
import { emptyJson } from '../../lib/go-json.ts';
import { byteText } from './byte-text.ts';

const MAX_INTERNED_LENGTH = 64;
const MAX_INTERNED = 65_536;

/** Indexed by hash. A collision replaces the earlier string. */
let shared: (string | undefined)[] | undefined;

/**
 * Copies a string, because decoders return slices that retain their parent. Short strings are interned in a
 * bounded table, purely to save memory.
 */
export function intern(text: string): string {
  if (text === '') return '';
  if (text.length > MAX_INTERNED_LENGTH) return flatCopy(text);
  shared ??= new Array(MAX_INTERNED);
  const place = textHash(text) % MAX_INTERNED;
  const known = shared[place];
  if (known === text) return known;
  const copy = flatCopy(text);
  shared[place] = copy;
  return copy;
}

function flatCopy(text: string): string {
  const bytes = byteText(text);
  return bytes.length === text.length ? bytes : Buffer.from(bytes, 'latin1').toString('utf8');
}

const MAX_INTERNED_LISTS = 4096;
let sharedLists = new Map<string, string[]>();
let lastList: string[] = [];

/** Interns a string list, such as tags, as `intern` does for strings. */
export function internStrings(texts: readonly string[]): string[] {
  if (!isSameList(texts, lastList)) lastList = sharedList(texts);
  return lastList;
}

function sharedList(texts: readonly string[]): string[] {
  const json = JSON.stringify(texts);
  const known = sharedLists.get(json);
  if (known !== undefined) return known;
  const copy = texts.map(intern);
  if (json.length > MAX_INTERNED_LENGTH) return copy;
  if (sharedLists.size >= MAX_INTERNED_LISTS) sharedLists = new Map();
  sharedLists.set(json, copy);
  return copy;
}

/** Deep-copies JSON-like data and interns its strings. `__proto__` remains an ordinary key. */
export function internDeep<T>(value: T): T;
export function internDeep(value: unknown): unknown {
  if (typeof value === 'string') return intern(value);
  if (Array.isArray(value)) return value.map((item: unknown) => internDeep(item));
  if (typeof value !== 'object' || value === null) return value;
  const copy: Record<string, unknown> = { ...value };
  for (const key in copy) copy[key] = internDeep(copy[key]);
  return copy;
}

/** Like `internDeep`, but shares the fields that are equal in a stored record. */
export function internLike<T extends object>(value: T, stored: T | undefined): T {
  const copy = { ...value };
  for (const key in copy) {
    const field = copy[key];
    if (!field) continue;
    const known = stored?.[key];
    copy[key] = known !== undefined && isSameData(field, known) ? known : internDeep(field);
  }
  return copy;
}

/** Like `internDeep`, but with all schema fields in schema order, except empty optional ones. */
export function internBySchema<T>(shape: Schema<T>, value: T): T;
export function internBySchema(shape: Schema, value: unknown): unknown {
  if (isList(shape) && Array.isArray(value)) return value.map((item) => internBySchema(shape.of, item));
  if (isMap(shape) && isPlainObject(value)) return internMap(value);
  if (!isStruct(shape) || !isPlainObject(value)) return internDeep(value);
  const fields = Object.entries(shape.fields).map(([name, field]) => {
    const given = value[name] ?? (field.isOptional === true ? undefined : emptyJson(field));
    return [name, internBySchema(field, given)];
  });
  const present = fields.filter(([name, item]) => {
    const field = shape.fields[name as string] as Schema;
    return !isOmitted(field, item) && !(field.isOptional === true && isEmptyJson(item));
  });
  return Object.fromEntries(present);
}

/** Like `internDeep`, but with sorted keys, as Go renders a map. Preserves null. */
export function internMap<V>(map: Readonly<Record<string, V>> | null | undefined): Record<string, V> | null {
  if (map === null || map === undefined) return null;
  const keys = Object.keys(map);
  if (keys.every((key, at) => at === 0 || (keys[at - 1] as string) < key)) return internDeep(map);
  return internDeep(Object.fromEntries(Object.entries(map).sort(([a], [b]) => (a < b ? -1 : 1))));
}
