/** Generates MessagePack that no release writes: extension types, references, records and unusual keys. */

import { Packr } from 'msgpackr';
import type { Dice } from './dice.ts';

/** The extension types that msgpackr implements. */
const TYPES = [0x00, 0x42, 0x62, 0x65, 0x69, 0x70, 0x72, 0x73, 0x74, 0x78, 0xff];
const PROTO_MAP = `81a9${Buffer.from('__proto__').toString('hex')}`;
const hex = (text: string): Buffer => Buffer.from(text, 'hex');
const uint32 = (value: number): string => value.toString(16).padStart(8, '0');
const text = (length: number): Buffer =>
  Buffer.concat([hex(`db${uint32(length)}`), Buffer.alloc(length, 'x')]);

/** Each returns one value of about `size` bytes. */
const SHAPES: Readonly<Record<string, (dice: Dice, size: number) => Buffer>> = {
  references(_, size) {
    let pair: unknown[] = [];
    // Thirteen bytes double the expanded size.
    for (let i = 0; i < Math.min(size / 13, 25); i++) pair = [pair, pair];
    return new Packr({ structuredClone: true, useRecords: false }).pack(pair);
  },
  'references in a regular expression': (dice, size) =>
    Buffer.concat([hex('d4780092'), SHAPES.references?.(dice, size) ?? hex('c0'), hex('a0')]),
  'records with a long key'(_, size) {
    const uses = Math.min(size >> 2, 2000);
    return Buffer.concat([
      hex(`dd${uint32(uses + 1)}d4724091`),
      text(size >> 1),
      hex(`00${'4000'.repeat(uses)}`),
    ]);
  },
  extensions(dice, size) {
    const [header, length] = dice.one([
      ['d4', 1],
      ['d5', 2],
      ['d6', 4],
      ['d7', 8],
      ['d8', 16],
      ['c70c', 12],
      ['c80001', 1],
      ['c900000000', 0],
    ] as const);
    const payload = dice.chance(0.5) ? Buffer.alloc(length) : dice.bytes(length);
    const content = hex(dice.one(['', '', '90', '92a161a0', '93a54572726f72a0c0']));
    const type = dice.chance(0.9) ? dice.one(TYPES) : dice.below(256);
    return repeated(Buffer.concat([hex(header), Buffer.of(type), payload, content]), size);
  },
  'a long extension': (dice, size) =>
    Buffer.concat([hex(`c9${uint32(size)}`), Buffer.of(dice.one(TYPES)), dice.bytes(size)]),
  'maps with a numeric key': (dice, size) =>
    repeated(hex(dice.one(['81cd03e8c0', '81a431303030c0', '81a3393939c0', '81cb408f400000000000c0'])), size),
  'maps with a numeric key, beside __proto__': (_, size) =>
    Buffer.concat([hex(PROTO_MAP), repeated(hex('81cd03e8c0'), size)]),
  'nested lists as a key'(_, size) {
    const depth = Math.min(size >> 2, 1500);
    return Buffer.concat([
      hex(`${PROTO_MAP}81${'92'.repeat(depth)}`),
      text(size),
      hex(`${'01'.repeat(depth)}c0`),
    ]);
  },
};

function repeated(item: Buffer, size: number): Buffer {
  // An RPC request may have 100,000 values.
  const count = Math.min(Math.ceil(size / item.length), 33_000);
  return Buffer.concat([hex(`dd${uint32(count)}`), Buffer.alloc(count * item.length, item)]);
}

export const MSGPACK_SHAPES = Object.values(SHAPES);

/** An RPC request to write, with the value as its arguments. */
export function inRequest(value: Uint8Array): Buffer {
  return Buffer.concat([hex('9a02a178'), value, hex('a0a000c0000000')]);
}
