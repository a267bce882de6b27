/** Generates valid and invalid random values from schemas. */

import { isList, isMap, isStruct, isUnion, type Schema } from '../../shared/model/schema.ts';
import type { Dice } from './dice.ts';

/** Common names, so that some requests hit existing objects. */
const KNOWN = ['server1', 'client1', 'consul', 'web', 'db', 'dc1', 'a', 'a/b', 'global', 'default', 'node'];
/** Object IDs. The target appends those of the objects that it creates. */
export const IDS = ['00000000-0000-0000-0000-000000000001', '00000000-0000-0000-0000-000000000002'];
const WORDS = [
  ...['', ' ', '\0', '\n', '\r\n', '\ud800', 'policy = "read"', 'key "" { policy = "write" }'],
  ...`/ . .. * % %zz " \\ é \u{1f4a9} _agent anonymous
    __proto__ constructor toString hasOwnProperty length null undefined NaN true {} {"key":{"":{"policy":"read"}}}
    0 -1 1 8 65536 2147483648 9007199254740993 18446744073709551616 1e400 0x10
    1ns 10ms -5s 24h 2540400h 9999999h 1d 10s10s 1e9s
    127.0.0.1 127.0.0.1:1 ::1 [::1]:9 10.0.0.0/8 http://127.0.0.1:1/ unix:///x ${IDS[0]}
    (a+)+$ ( [ a{1000} (a{500}){500} .*.*.*.*= (?i)x ^$ (?P<x>a)
    {{GetPrivateIP}} $\{ $\{name.full} $\{match(1)} $\{match(99999999999)} $\{node.unique.id}
    passing critical any write service-defaults proxy-defaults connect-proxy`.split(/\s+/),
];
const FILTERS = [
  ...['Node == "a"', 'ServiceMeta.x == y', '"a" in ServiceTags', 'Service matches "(a|b)*"', 'Meta is empty'],
  ...['Node.Meta["x"] != ""', 'not Name == a', 'Checks.Status != "passing"', 'ID contains x'],
];
/** Fields that accept only a few values or must be empty. */
const MOSTLY_EMPTY = /^(?:id|Datacenter|dc|Peer|PeerName|SamenessGroup|Token)$/i;
const NUMBERS = [0, 1, -1, 2, 255, 65_535, 65_536, 2 ** 31, 2 ** 32, 2 ** 53 - 1, -(2 ** 53) + 1, 1.5, 1e300];

export function randomText(dice: Dice): string {
  if (dice.chance(0.6)) return dice.one(KNOWN);
  if (dice.chance(0.75)) return dice.one(WORDS);
  if (dice.chance(0.3)) return randomFilter(dice);
  const length = dice.chance(0.05) ? dice.below(30_000) : dice.below(20);
  return dice.chance(0.5)
    ? dice.one(WORDS).repeat(Math.min(length, 2000))
    : dice.bytes(length).toString('latin1');
}

/** A filter expression with up to a few thousand chained or nested terms. */
export function randomFilter(dice: Dice): string {
  const parts = Array.from({ length: dice.count(2000) + 1 }, () => dice.one(FILTERS));
  const depth = dice.count();
  const [open, close] = dice.one([
    ['(', ')'],
    ['not (', ')'],
    ['not ', ''],
  ] as const);
  const joined = parts.join(dice.one([' and ', ' or ', ' and not ']));
  const text = open.repeat(depth) + joined + close.repeat(depth);
  return dice.chance(0.1) ? dice.damaged(Buffer.from(text)).toString('latin1') : text;
}

/** Any JSON. */
export function randomJson(dice: Dice, depth = 3): unknown {
  switch (dice.below(depth > 0 ? 7 : 5)) {
    case 0:
      return null;
    case 1:
      return dice.chance(0.5);
    case 2:
      return dice.one(NUMBERS);
    case 5:
      return Array.from({ length: dice.count(depth * 300) }, () => randomJson(dice, depth - 1));
    case 6:
      return record(dice, dice.count(depth * 300), () => randomJson(dice, depth - 1));
    default:
      return randomText(dice);
  }
}

export interface ValueOptions {
  /** The probability that a value has the wrong type. */
  readonly mutationRate: number;
  /** Use the JSON body encoding for names, bytes and durations. */
  readonly isJson: boolean;
  /** The maximum length of top-level lists. Nested lists are short. */
  readonly longest?: number;
}

/** @param name the name of the field being generated */
export function randomValue(dice: Dice, schema: Schema, options: ValueOptions, name = ''): unknown {
  if (dice.chance(options.mutationRate)) return randomJson(dice);
  if (schema.is === 'text' && MOSTLY_EMPTY.test(name) && dice.chance(0.7))
    return name.toLowerCase() === 'id' && dice.chance(0.7) ? dice.one(IDS) : '';
  if (name === 'filter') return dice.chance(0.5) ? '' : randomFilter(dice);
  if (schema.isNullable === true && dice.chance(0.3)) return null;
  const inner = (of: Schema) => randomValue(dice, of, { ...options, longest: 10 });
  if (isUnion(schema)) return randomValue(dice, dice.one(schema.of), options);
  if (isList(schema)) return Array.from({ length: dice.count(options.longest) }, () => inner(schema.of));
  if (isMap(schema)) return record(dice, dice.count(options.longest), () => inner(schema.of));
  if (!isStruct(schema)) return randomScalar(dice, schema, options);
  const fields = Object.entries(schema.fields).filter(
    ([, field]) => (!options.isJson && field.isOptional !== true) || field.isNeeded || dice.chance(0.5),
  );
  return Object.fromEntries(
    fields.map(([name, field]) => [
      options.isJson ? (field.notes.json ?? name) : name,
      randomValue(dice, field, options, name),
    ]),
  );
}

function randomScalar(dice: Dice, { is, notes }: Schema, { isJson, mutationRate }: ValueOptions): unknown {
  const { max = Number.MAX_SAFE_INTEGER, min = isJson ? -1 : Number.MIN_SAFE_INTEGER, oneOf } = notes;
  const known = oneOf ?? notes.known;
  switch (is) {
    case 'text':
      if (known !== undefined && !dice.chance(mutationRate)) return dice.one(known);
      return notes.pattern === undefined
        ? randomText(dice)
        : dice.one(WORDS.filter((each) => notes.pattern?.test(each)));
    case 'duration-text':
      return dice.one(['', '1ns', '10s', '-1s', '90m', '99999h']);
    case 'bool':
      return dice.chance(0.5);
    case 'bytes': {
      const bytes = dice.bytes(dice.count(10_000) * 8);
      return isJson ? bytes.toString('base64') : bytes;
    }
    case 'uint64':
      return dice.one([0, 1, 5, 2 ** 53 - 1, ...(isJson ? [] : [2n ** 64n - 1n])]);
    case 'anything':
      return randomJson(dice);
    case 'int':
      return Math.trunc(Math.min(max, Math.max(min, dice.one(NUMBERS))));
    default:
      return isJson && is !== 'float' && dice.chance(0.5)
        ? dice.one(['1ns', '10s', '5m', '99999h'])
        : Math.min(max, Math.max(min, dice.one(NUMBERS)));
  }
}

function record(dice: Dice, size: number, value: () => unknown): Record<string, unknown> {
  return Object.fromEntries(Array.from({ length: size }, () => [randomText(dice), value()]));
}

/** A value in which one random part has thousands of elements or up to a million characters. */
export function largeValue(dice: Dice, schema: Schema, options: ValueOptions): unknown {
  const inner = (of: Schema) => largeValue(dice, of, options);
  if (isUnion(schema)) return inner(dice.one(schema.of));
  if (isStruct(schema)) {
    const [name, field] = dice.one(Object.entries(schema.fields));
    const others = randomValue(dice, schema, options) as object;
    return { ...others, [options.isJson ? (field.notes.json ?? name) : name]: inner(field) };
  }
  if (isList(schema) || isMap(schema)) {
    const samples = Array.from({ length: 20 }, () =>
      randomValue(dice, schema.of, { ...options, longest: 2 }),
    );
    const length = Math.floor((20 * 4000) / JSON.stringify(samples).split(',').length);
    const entries = Array.from({ length }, (_, i) => [`k${i}`, samples[i % 20]] as const);
    return isMap(schema) ? Object.fromEntries(entries) : entries.map(([, value]) => value);
  }
  return schema.is === 'text' ? dice.one(WORDS).repeat(50_000) : randomValue(dice, schema, options);
}
