/** Grows the lists, maps and texts of a valid value to a given size, as its schema allows. */

import { isList, isMap, isStruct, isUnion, type Schema } from '../../../shared/model/schema.ts';
import { LANGUAGES, PARTS, SCALARS, type Style } from './samples.ts';

/** A part of a value that can grow. */
export interface Dimension {
  /** Field names. A number selects a union's member. Lists and maps add nothing, and lead to their first item. */
  readonly path: readonly string[];
  readonly isCollection: boolean;
}

export interface Growth extends Dimension {
  readonly bytes: number;
}

const TEXTS = ['text', 'bytes', 'anything'];
const MAX_DEPTH = 6;

export function dimensionsOf(schema: Schema, path: readonly string[] = []): Dimension[] {
  if (path.length > MAX_DEPTH) return [];
  if (isUnion(schema)) return schema.of.flatMap((member, i) => dimensionsOf(member, [...path, `${i}`]));
  if (isStruct(schema))
    return Object.entries(schema.fields).flatMap(([name, field]) => dimensionsOf(field, [...path, name]));
  if (isList(schema) || isMap(schema))
    return [{ path, isCollection: true }, ...dimensionsOf(schema.of, path)];
  return TEXTS.includes(schema.is) && !schema.notes.oneOf ? [{ path, isCollection: false }] : [];
}

/** Whether a request can have both, other than one inside the other. */
export function areIndependent(a: Dimension, b: Dimension): boolean {
  const at = a.path.findIndex((name, i) => name !== b.path[i]);
  return at >= 0 && at < b.path.length && !/^\d+$/.test(a.path[at] ?? '');
}

/** @param base a valid value, or undefined to build one from the samples */
export function grown(schema: Schema, base: unknown, growths: readonly Growth[], style: Style): unknown {
  return build(schema, { field: '', base, growths, ordinal: 0 }, style);
}

interface Place {
  readonly field: string;
  readonly base: unknown;
  /** With paths from here. */
  readonly growths: readonly Growth[];
  /** The position in the nearest list, which makes its items differ. */
  readonly ordinal: number;
}

function build(schema: Schema, place: Place, style: Style): unknown {
  const { base, field, growths, ordinal } = place;
  if (growths.length === 0 && base !== undefined && (style.isJson || !hasParts(schema)))
    return named(base, ordinal, style);
  if (isUnion(schema)) {
    const member = growths[0]?.path[0] ?? '0';
    return build(schema.of[Number(member)] as Schema, { ...place, growths: below(growths, member) }, style);
  }
  if (isStruct(schema)) {
    const given = Object(base ?? PARTS[field]) as Record<string, unknown>;
    const entries = Object.entries(schema.fields).flatMap(([name, of]) => {
      const key = style.isJson ? (of.notes.json ?? name) : name;
      const inner = {
        field: name,
        base: of.notes.oneOf?.length === 1 ? undefined : (given[key] ?? given[name]),
        growths: below(growths, name),
        ordinal,
      };
      const isNeeded = style.isJson ? of.isNeeded || of.notes.oneOf?.length === 1 : !of.isOptional;
      return isNeeded || inner.base !== undefined || inner.growths.length > 0
        ? [[key, build(of, inner, style)]]
        : [];
    });
    return Object.fromEntries(entries);
  }
  if (isList(schema) || isMap(schema)) return collection(schema.of, isMap(schema), place, style);
  const [growth] = growths;
  if (growth === undefined) return named(scalar(schema, field, style), ordinal, style);
  const text = LANGUAGES[field]?.(growth.bytes, style) ?? style.name + filling(growth.bytes, style.filler);
  if (schema.is !== 'bytes') return text;
  return style.isJson
    ? Buffer.from(text.slice(0, growth.bytes * 0.75)).toString('base64')
    : Buffer.from(text);
}

function collection(of: Schema, isKeyed: boolean, place: Place, style: Style): unknown {
  const own = place.growths.find(({ path, isCollection }) => isCollection && path.length === 0);
  const inner = place.growths.filter((growth) => growth !== own);
  const given = Object.entries(Object(place.base));
  const item = (ordinal: number, growths: readonly Growth[] = []) => {
    const base = given[0]?.[1] ?? (of.is === 'text' ? (SCALARS[place.field] ?? '@-#') : undefined);
    const value = build(of, { field: place.field, base, growths, ordinal }, style);
    return [isKeyed && given.length > 0 && !own ? given[0]?.[0] : `k${ordinal}`, value] as const;
  };
  const items = inner.length > 0 || given.length > 0 ? [item(0, inner)] : [];
  const count = own ? own.bytes / (JSON.stringify(item(99_999)[1]).length + (isKeyed ? 10 : 1)) : 0;
  const repeated = style.repeats && !isKeyed ? item(0) : undefined;
  for (let ordinal = items.length; ordinal < count; ordinal++) items.push(repeated ?? item(ordinal));
  return isKeyed ? Object.fromEntries(items) : items.map(([, value]) => value);
}

function scalar({ is, notes }: Schema, field: string, { isJson }: Style): unknown {
  if (notes.oneOf !== undefined) return notes.oneOf[0];
  if (notes.default !== undefined) return notes.default;
  if (is === 'text') return SCALARS[field] ?? (notes.pattern?.test('0') ? '0' : '');
  if (is === 'bytes') return isJson ? '' : new Uint8Array(0);
  return is === 'bool' ? false : is === 'duration-text' ? '' : (notes.min ?? 0);
}

function hasParts(schema: Schema): boolean {
  return isStruct(schema) || isUnion(schema) || ((isList(schema) || isMap(schema)) && hasParts(schema.of));
}

function below(growths: readonly Growth[], name: string): Growth[] {
  return growths.flatMap((growth) =>
    growth.path[0] === name ? { ...growth, path: growth.path.slice(1) } : [],
  );
}

/** Fills in the placeholders of the samples. */
function named(value: unknown, ordinal: number, style: Style): unknown {
  if (typeof value === 'string') return value.replace('@', style.name).replace('#', `${ordinal}`);
  if (Array.isArray(value)) return value.map((item) => named(item, ordinal, style));
  if (typeof value !== 'object' || value === null || value instanceof Uint8Array) return value;
  return Object.fromEntries(Object.entries(value).map(([key, item]) => [key, named(item, ordinal, style)]));
}

function filling(bytes: number, filler: string): string {
  return filler.repeat(bytes / Buffer.byteLength(filler));
}
