/** Declarative msgpack codecs: one field list defines a map's encoder, decoder and type. */

import { DecodeError, MsgpackReader, tryDecode } from './msgpack-reader.ts';
import { encodeWith, type MsgpackWriter } from './msgpack-writer.ts';

/** Encodes and decodes one type of value. */
export interface Codec<T> {
  /** The value of a missing field. */
  readonly zero: T;
  write(out: MsgpackWriter, value: T): void;
  /** @throws DecodeError */
  read(reader: MsgpackReader): T;
}

type ValueOf<K> = K extends Codec<infer T> ? T : never;

export const text: Codec<string> = {
  zero: '',
  write: (out, value) => out.string(value),
  read: (reader) => reader.string(),
};

export const bool: Codec<boolean> = {
  zero: false,
  write: (out, value) => out.bool(value),
  read: (reader) => reader.bool(),
};

/** Decodes to a view of the packet, for values that are not retained. */
export const view: Codec<Uint8Array> = {
  zero: new Uint8Array(0),
  write: (out, value) => out.bytes(value),
  read: (reader) => reader.bytes(),
};

/** Read as a copy, which does not keep the packet alive. */
export const bytes: Codec<Uint8Array> = { ...view, read: (reader) => new Uint8Array(reader.bytes()) };

export const float64: Codec<number> = {
  zero: 0,
  write: (out, value) => out.float64(value),
  read: (reader) => reader.float64(),
};

export const uint64: Codec<bigint> = {
  zero: 0n,
  write: (out, value) => out.uint(value),
  read: (reader) => reader.uint64(),
};

export const int64: Codec<bigint> = {
  zero: 0n,
  write: (out, value) => out.int(value),
  read: (reader) => reader.int64(),
};

/** An integer, 0 ≤ n ≤ `max`. */
export function uint(max: number): Codec<number> {
  return { zero: 0, write: (out, value) => out.uint(value), read: (reader) => reader.uint(max) };
}

export const uint16 = uint(0xffff);
export const uint32 = uint(0xffff_ffff);

/** @param max maximum length accepted when decoding */
export function list<T>(item: Codec<T>, max = Number.POSITIVE_INFINITY): Codec<readonly T[]> {
  return {
    zero: [],
    write(out, items) {
      out.array(items.length);
      for (const each of items) item.write(out, each);
    },
    read(reader) {
      const items: T[] = [];
      const length = reader.array();
      if (length > max) throw new DecodeError('list too long');
      while (items.length < length) items.push(item.read(reader));
      return items;
    },
  };
}

/** Encodes an empty list as nil, as peers do for some fields. */
export function nilWhenEmpty<T>(items: Codec<readonly T[]>): Codec<readonly T[]> {
  return { ...items, write: (out, value) => (value.length === 0 ? out.nil() : items.write(out, value)) };
}

/** Maps nil to undefined. */
export function optional<T>(kind: Codec<T>): Codec<T | undefined> {
  return {
    zero: undefined,
    write: (out, value) => (value === undefined ? out.nil() : kind.write(out, value)),
    read: (reader) => (reader.nil() ? undefined : kind.read(reader)),
  };
}

/** A map with arbitrary string keys. */
export function dictionary<T>(kind: Codec<T>): Codec<ReadonlyMap<string, T>> {
  return {
    zero: new Map(),
    write(out, entries) {
      out.map(entries.size);
      for (const [key, value] of entries) {
        out.string(key);
        kind.write(out, value);
      }
    },
    read(reader) {
      const entries = new Map<string, T>();
      for (let left = reader.map(); left > 0; left--) entries.set(reader.string(), kind.read(reader));
      return entries;
    },
  };
}

/** Maps property names to their wire key and codec. `omitted` skips an empty value when encoding. */
type Fields = Readonly<Record<string, readonly [key: string, kind: Codec<unknown>, whenEmpty?: 'omitted']>>;
type MapOf<F extends Fields> = { readonly [Name in keyof F]: ValueOf<F[Name][1]> };

/** A map with fixed fields, listed in the order that peers write them. Decoding skips unknown fields. */
export function record<const F extends Fields>(fields: F): Codec<MapOf<F>> {
  const entries = Object.entries(fields).map(([name, [key, kind, whenEmpty]]) => ({
    name,
    key,
    kind,
    whenEmpty,
  }));
  const byKey = new Map(entries.map((entry) => [entry.key, entry]));
  const zero = Object.fromEntries(entries.map(({ name, kind }) => [name, kind.zero]));
  return {
    zero: zero as MapOf<F>,
    write(out, value) {
      const present = entries.filter(
        ({ name, whenEmpty }) => whenEmpty === undefined || !isEmpty(value[name]),
      );
      out.map(present.length);
      for (const { name, key, kind } of present) {
        out.string(key);
        kind.write(out, value[name]);
      }
    },
    read(reader) {
      const value = { ...zero };
      for (let left = reader.map(); left > 0; left--) {
        const field = byKey.get(reader.string());
        if (field === undefined) reader.skip();
        else value[field.name] = field.kind.read(reader);
      }
      return value as MapOf<F>;
    },
  };
}

function isEmpty(value: unknown): boolean {
  return value === 0 || value === '' || (value instanceof Uint8Array && value.length === 0);
}

/** The codec of a complete message: a type byte followed by the value. */
export interface Message<T> {
  encode(value: T): Uint8Array;
  /** Returns undefined for malformed input or another message type. */
  decode(bytes: Uint8Array): T | undefined;
}

export function message<T>(type: number, body: Codec<T>): Message<T> {
  return {
    encode: (value) =>
      encodeWith((out) => {
        out.byte(type);
        body.write(out, value);
      }),
    decode: (given) =>
      given[0] === type ? tryDecode(() => body.read(new MsgpackReader(given, 1))) : undefined,
  };
}

type Choices = Readonly<Record<string, readonly [type: number, body: Codec<object>]>>;
type ChoiceOf<C extends Choices> = {
  [Name in keyof C]: { readonly type: Name } & ValueOf<C[Name][1]>;
}[keyof C];

/** A union of messages, discriminated by `type`. */
export function oneOf<const C extends Choices>(choices: C): Message<ChoiceOf<C>> {
  const byByte = new Map(Object.entries(choices).map(([type, [byte, body]]) => [byte, { type, body }]));
  return {
    encode: (value) =>
      encodeWith((out) => {
        const [byte, body] = choices[value.type] as Choices[string];
        out.byte(byte);
        body.write(out, value);
      }),
    decode: (given) =>
      tryDecode(() => {
        const choice = byByte.get(given[0] ?? -1);
        if (choice === undefined) return undefined;
        return { type: choice.type, ...choice.body.read(new MsgpackReader(given, 1)) } as ChoiceOf<C>;
      }),
  };
}
