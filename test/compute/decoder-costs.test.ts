/** Decoding costs CPU time and memory in proportion to the input. `npm run fuzz -- --decoders` searches for longer. */

import { expect, test } from 'vitest';
import { BINARY_DECODERS } from '../fuzz/decoders/binary-decoders.ts';
import { bytesOf } from '../fuzz/decoders/decoder.ts';
import { findCostlyInputs } from '../fuzz/decoders/proportion.ts';
import { TEXT_DECODERS } from '../fuzz/decoders/text-decoders.ts';
import { SEED } from '../seed.ts';

test.each([...BINARY_DECODERS, ...TEXT_DECODERS])('$name', async (decoder) => {
  const { decode, encode = (input) => input, samples } = decoder;
  // An invalid sample would reach only the start of the decoder.
  for (const sample of samples) await decode(Buffer.from(await encode(bytesOf(sample))));
  expect(await findCostlyInputs(decoder, SEED, 40)).toEqual([]);
});

test.each([
  [
    'quadratic time',
    (input) => {
      let sum = 0;
      for (let i = 0; i < input.length; i++) for (let j = 0; j < i; j++) sum += input[j];
      return sum;
    },
  ],
  ['memory', (input) => Array.from(input, (byte) => new Array(200).fill(byte))],
])('the search finds a decoder that takes too much: %s', async (_, decode) => {
  expect(await findCostlyInputs({ name: 'planted', decode, samples: ['abc'] }, SEED, 1)).toHaveLength(1);
});
