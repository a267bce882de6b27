import { expect, test } from 'vitest';
import { JsonBatches } from './json-batches.ts';

const ITEMS = [{ a: '],[', b: [1, { c: 2 }] }, '\\', '\\",', 'é😀', null, [[], {}], 7];

function batchesOf(text: string, chunkBytes: number, batchBytes: number) {
  const bytes = Buffer.from(text);
  const batches = new JsonBatches(batchBytes);
  for (let at = 0; at < bytes.length; at += chunkBytes) batches.write(bytes.subarray(at, at + chunkBytes));
  return batches.end().map((batch) => JSON.parse(Buffer.from(batch).toString()));
}

test.each([0, 2])('the items survive every chunk and batch size, with an indent of %d', (indent) => {
  const text = JSON.stringify(ITEMS, undefined, indent);
  expect(batchesOf(text, 1, 1)).toHaveLength(ITEMS.length);
  for (let chunkBytes = 1; chunkBytes < 30; chunkBytes++)
    for (let batchBytes = 1; batchBytes < 70; batchBytes++)
      expect(batchesOf(text, chunkBytes, batchBytes).flat()).toEqual(ITEMS);
});

test('an object stays whole, and a truncated array stays malformed', () => {
  expect(batchesOf('{"a":[1,2],"b":3}', 1, 1)).toEqual([{ a: [1, 2], b: 3 }]);
  const text = JSON.stringify(ITEMS);
  for (let end = 1; end < text.length; end++) expect(() => batchesOf(text.slice(0, end), 3, 1)).toThrow();
});
