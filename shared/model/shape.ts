/**
 * Describes an object once: from one value come its TypeScript types, its readers (JSON bodies, configuration files), the
 * check of arguments that come over the network, its form on disk and its place in the OpenAPI description.
 *
 *     export const Door = struct('A door.', { Name: needed(text('On the sign.')), Port: int('', { max: 65_535 }) });
 *     export type Door = Static<typeof Door>;       // { Name: string; Port: number }
 *     type NewDoor = Input<typeof Door>;            // { Name: string; Port?: number }
 */

import { isEmptyJson } from '../json.ts';
import type { ProtocolLevel } from '../wire/protocol-level.ts';

/** An unsigned 64-bit number: a plain number while it is a safe integer, a bigint above. */
export type Uint64 = number | bigint;

declare const typeOfValue: unique symbol;
declare const typeOfInput: unique symbol;

/** What is said of a field beside its type. */
export interface Notes {
  /** What an absent one stands for; without it the zero value: '', 0, false, null or an empty list. */
  readonly default?: string | number | boolean;
  /** The same in files, where it is another. */
  readonly fileDefault?: number;
  /** Bounds of a number, both included. */
  readonly min?: number;
  readonly max?: number;
  /** The only texts that are allowed, see `choice`. */
  readonly oneOf?: readonly string[];
  /** What a text that comes over the network must fit. */
  readonly pattern?: RegExp;
  /** The texts that mean something. Readers take others too: whoever uses them refuses them in its own words. */
  readonly known?: readonly string[];
  /** Further spellings that readers take. */
  readonly old?: readonly string[];
  /** The key in files, where it isn't the name in snake case; see `read-tree.ts` for dotted and empty ones. */
  readonly file?: string;
  /** Of a list: the key under which files may have one more item of it, `check` beside `checks`. */
  readonly single?: string;
  /** See `unused`. */
  readonly withoutEffect?: string;
  /** The first API level that has it; without it 1.8. Agents of an older one may leave it out among themselves. */
  readonly since?: string;
  /** The protocol level that added this optional field. An RPC that carries it is refused below that level. */
  readonly level?: ProtocolLevel;
  /** The name in JSON bodies, where it isn't that of the field. */
  readonly json?: string;
  /** Of a text in the OpenAPI description. */
  readonly format?: 'uuid' | 'base64' | 'date-time';
  /** Of an object: its name in the OpenAPI description, which then has it once. */
  readonly name?: string;
  /** Of an object in JSON bodies: further names that are taken and dropped; 'all': every one. */
  readonly drops?: readonly string[] | 'all';
  /** Of an object in JSON bodies: Go decodes it apart. What is wrong in it ends everything, and is told as if it stood alone. */
  readonly isApart?: true;
  /** Of an object in JSON bodies: names in snake case count too. */
  readonly isSnakeToo?: true;
}

/**
 * - `int`: a whole number that a double holds exactly. `uint64`: see `Uint64`. `duration`: nanoseconds; readers also take
 *   text such as `10s`. `duration-ms`: the same in milliseconds. `duration-text`: Go's text; readers also take
 *   nanoseconds. `bytes`: base64 in JSON.
 */
export type ScalarKind =
  | 'text'
  | 'bool'
  | 'int'
  | 'uint64'
  | 'float'
  | 'duration'
  | 'duration-ms'
  | 'duration-text'
  | 'bytes'
  | 'anything';

/** The type that a shape describes is `Static<typeof shape>`; what clients may write for it `Input<typeof shape>`. */
export interface Shape<T = unknown, I = unknown> {
  readonly [typeOfValue]?: T;
  readonly [typeOfInput]?: I;
  readonly is: ScalarKind | 'list' | 'map' | 'struct' | 'union';
  /** One line. */
  readonly doc: string;
  readonly notes: Notes;
  /** null is a value, and the zero value. */
  readonly isNullable?: true;
  /** As a field: absent when it has its zero value; an object when it wasn't given. */
  readonly isOptional?: true;
  /** As a field: clients must give it. */
  readonly isNeeded?: true;
  /** See `made`. */
  readonly make?: (given: never, context: never, key: string) => unknown;
}

export interface OptionalShape<T, I = unknown> extends Shape<T, I> {
  readonly isOptional: true;
}

export interface NeededShape<T, I = unknown> extends Shape<T, I> {
  readonly isNeeded: true;
}

export interface ListShape<T = unknown, I = unknown> extends Shape<T, I> {
  readonly is: 'list';
  readonly of: Shape;
}

/** A map by text. */
export interface MapShape<T = unknown, I = unknown> extends Shape<T, I> {
  readonly is: 'map';
  readonly of: Shape;
}

export type Fields = Readonly<Record<string, Shape>>;

export interface StructShape<T = unknown, I = unknown, F extends Fields = Fields> extends Shape<T, I> {
  readonly is: 'struct';
  /** In the order in which they are written. */
  readonly fields: F;
}

export interface UnionShape<T = unknown> extends Shape<T, T> {
  readonly is: 'union';
  readonly of: readonly Shape[];
}

export type Static<S> = S extends Shape<infer T, infer _> ? T : never;
export type Input<S> = S extends Shape<infer _, infer I> ? I : never;

type KeysOf<F, Wanted> = { [K in keyof F]: F[K] extends Wanted ? K : never }[keyof F];
type OptionalKeys<F> = KeysOf<F, { readonly isOptional: true }>;
type NeededKeys<F> = KeysOf<F, { readonly isNeeded: true }>;
/** Shown as one object. */
type Flat<T> = T extends infer Both ? { [K in keyof Both]: Both[K] } : never;
/** The type of an object with these fields. */
export type StaticFields<F extends Fields> = Flat<
  { [K in Exclude<keyof F, OptionalKeys<F>>]: Static<F[K]> } & { [K in OptionalKeys<F>]?: Static<F[K]> }
>;
export type InputFields<F extends Fields> = Flat<
  { [K in NeededKeys<F>]: Input<F[K]> } & { [K in Exclude<keyof F, NeededKeys<F>>]?: Input<F[K]> }
>;

const scalar =
  <T, I = T>(is: ScalarKind) =>
  (doc = '', notes: Notes = {}): Shape<T, I> => ({ is, doc, notes });

export function text<W extends string = string>(
  doc = '',
  notes: Notes & { readonly known?: readonly W[] } = {},
): Shape<string, W> {
  return { is: 'text', doc, notes };
}
export const bool = scalar<boolean>('bool');
export const int = scalar<number>('int');
export const uint64 = scalar<Uint64>('uint64');
export const float = scalar<number>('float');
export const duration = scalar<number, string | number>('duration');
export const durationMs = scalar<number, string | number>('duration-ms');
export const durationText = scalar<string, string | number>('duration-text');
export const bytes = scalar<Uint8Array, string>('bytes');
export const anything = scalar<unknown>('anything');

/** One of several texts. */
export function choice<W extends string>(doc: string, ...oneOf: readonly W[]): Shape<W, W> {
  return { is: 'text', doc, notes: { oneOf } };
}

export function listOf<T, I>(of: Shape<T, I>, doc = '', notes: Notes = {}): ListShape<T[], I[]> {
  return { is: 'list', of, doc, notes };
}

export function mapOf<T, I>(
  of: Shape<T, I>,
  doc = '',
  notes: Notes = {},
): MapShape<Record<string, T>, Record<string, I>> {
  return { is: 'map', of, doc, notes };
}

export function struct<F extends Fields>(
  doc: string,
  fields: F,
  notes: Notes = {},
): StructShape<StaticFields<F>, InputFields<F>, F> {
  return { is: 'struct', fields, doc, notes };
}

/** One of several. Objects are told apart by a field that has one value in each, a `choice`. */
export function unionOf<S extends readonly Shape[]>(doc: string, ...of: S): UnionShape<Static<S[number]>> {
  return { is: 'union', of, doc, notes: {} };
}

/** Also null. */
export function orNull<T, I>(shape: Shape<T, I>): Shape<T | null, I | null> {
  return { ...shape, isNullable: true };
}

/** A field that is absent when it has its zero value, as with Go's `omitempty`. */
export function optional<T, I>(shape: Shape<T, I>): OptionalShape<T, I> {
  return { ...shape, isOptional: true };
}

/** A field that a request can't do without. */
export function needed<T, I>(shape: Shape<T, I>): NeededShape<T, I> {
  return { ...shape, isNeeded: true };
}

/**
 * A field whose value readers make from what is given (or from the default): in lower case, a list of several words …
 *
 * @param make throws an Error that says what is wrong. `context` is what the reader was called with, `key` the dotted key
 */
export function made<T, I, R, C = unknown>(
  shape: Shape<T, I>,
  make: (given: T, context: C, key: string) => R,
): Shape<R, I> {
  const before = shape.make as ((given: unknown, context: C, key: string) => T) | undefined;
  const untyped: Shape = {
    ...shape,
    make: (given: T, context: C, key: string) =>
      make(before === undefined ? given : before(given, context, key), context, key),
  };
  return untyped as Shape<R, I>;
}

/**
 * Fields that readers take and leave out, so that no code can rely on them. Whoever sets one to another value than its
 * default is told why it has no effect. To be spread among the fields of a struct.
 */
export function unused(withoutEffect: string, fields: Fields): object {
  return Object.fromEntries(
    Object.entries(fields).map(([name, { notes, ...field }]) => [
      name,
      { ...field, notes: { ...notes, withoutEffect }, isOptional: true, make: () => undefined },
    ]),
  );
}

/** Is the field left out when it has this value? What was given counts as given for objects, and where null is a value. */
export function isOmitted(field: Shape, value: unknown): boolean {
  if (value === undefined) return true;
  if (field.isOptional !== true || field.isNullable === true || isStruct(field)) return false;
  const { default: fallback } = field.notes;
  if (fallback !== undefined) return value === fallback;
  return value === '' || value === 0 || value === false || isEmptyJson(value);
}

/** The fields that the shape has, in its order, without those that are left out for their value. */
export function inShape<T>({ fields }: StructShape<T>, value: T): T {
  const given = value as Readonly<Record<string, unknown>>;
  const kept = Object.entries(fields).filter(([name, field]) => !isOmitted(field, given[name]));
  return Object.fromEntries(kept.map(([name]) => [name, given[name]])) as T;
}

export const isList = (shape: Shape): shape is ListShape => shape.is === 'list';
export const isMap = (shape: Shape): shape is MapShape => shape.is === 'map';
export const isStruct = (shape: Shape): shape is StructShape => shape.is === 'struct';
export const isUnion = (shape: Shape): shape is UnionShape => shape.is === 'union';

export function isPlainObject(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value) && !ArrayBuffer.isView(value);
}

/**
 * Where and how a value that came over the network isn't what the shape says, `Service.Port is not of type int`; undefined
 * when it is. Keys that the shape doesn't know are a problem too.
 */
export function problemOf(shape: Shape, value: unknown): string | undefined {
  const problem = problemAt(shape, value);
  return problem?.startsWith('.') ? problem.slice(1) : problem && `value${problem}`;
}

/** The place is put together on the way back, so that a value without a problem costs no text. */
function problemAt(shape: Shape, value: unknown): string | undefined {
  if (value === null) return shape.isNullable === true || shape.is === 'anything' ? undefined : wrong(shape);
  if (isList(shape)) {
    if (!Array.isArray(value)) return wrong(shape);
    for (let i = 0; i < value.length; i++) {
      const problem = problemAt(shape.of, value[i]);
      if (problem !== undefined) return `[${i}]${problem}`;
    }
    return undefined;
  }
  if (isStruct(shape)) return isPlainObject(value) ? structProblem(shape, value) : wrong(shape);
  if (isMap(shape)) {
    if (!isPlainObject(value)) return wrong(shape);
    for (const key in value) {
      const problem = problemAt(shape.of, value[key]);
      if (problem !== undefined) return `[${key}]${problem}`;
    }
    return undefined;
  }
  if (isUnion(shape))
    return shape.of.some((member) => problemAt(member, value) === undefined) ? undefined : wrong(shape);
  return isScalar(shape, value) ? undefined : wrong(shape);
}

function structProblem({ fields }: StructShape, value: Record<string, unknown>): string | undefined {
  for (const name in value) if (!Object.hasOwn(fields, name)) return `.${name} is not known`;
  for (const name in fields) {
    const field = fields[name] as Shape;
    const given = value[name];
    const mayLack = field.isOptional === true || field.notes.since !== undefined;
    const problem = given === undefined && mayLack ? undefined : problemAt(field, given);
    if (problem !== undefined) return `.${name}${problem}`;
  }
  return undefined;
}

const MAX_UINT64 = 2n ** 64n - 1n;

function isScalar({ is, notes }: Shape, value: unknown): boolean {
  switch (is) {
    case 'text':
    case 'duration-text':
      return typeof value === 'string' && isAllowed(value, notes);
    case 'bool':
      return typeof value === 'boolean';
    case 'int':
      return Number.isSafeInteger(value) && isWithin(value as number, notes);
    case 'float':
    case 'duration':
    case 'duration-ms':
      return Number.isFinite(value) && isWithin(value as number, notes);
    case 'uint64':
      if (typeof value === 'bigint') return value >= 0n && value <= MAX_UINT64;
      return Number.isSafeInteger(value) && (value as number) >= 0;
    case 'bytes':
      return value instanceof Uint8Array;
    default:
      return is === 'anything';
  }
}

function isAllowed(value: string, { oneOf, pattern }: Notes): boolean {
  return (oneOf === undefined || oneOf.includes(value)) && (pattern === undefined || pattern.test(value));
}

function isWithin(value: number, { min, max }: Notes): boolean {
  return (min === undefined || value >= min) && (max === undefined || value <= max);
}

function wrong({ is }: Shape): string {
  return is === 'struct' || is === 'union' ? ' is not such an object' : ` is not of type ${is}`;
}
