import { expect, test } from 'vitest';
import { JsonBatches, readJsonList } from './json-batches.ts';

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

test('reads a list, or the list in an object, from chunks of any size', async () => {
  const Nodes = Array.from({ length: 3000 }, (_, n) => ({
    n,
    Nodes: [1, 2],
    text: `"],\\ü${'x'.repeat(n % 200)}`,
  }));
  const others = { Changed: [{ a: 1 }, { b: 2 }], Name: 'Nodes', NodesToo: [1, 2] };
  for (const [value, envelope] of [
    [Nodes, undefined],
    [
      { ...others, Nodes, After: [3, 4] },
      { ...others, After: [3, 4] },
    ],
  ])
    for (const [size, indent] of [
      [3, 0],
      [1000, 4],
      [10_000_000, 0],
    ]) {
      const bytes = new TextEncoder().encode(JSON.stringify(value, undefined, indent));
      async function* chunks() {
        for (let at = 0; at < bytes.length; at += size) yield bytes.subarray(at, at + size);
      }
      let longest = 0;
      const parse = (text: string) => {
        longest = Math.max(longest, text.length);
        return JSON.parse(text);
      };
      const list = await readJsonList(chunks(), { keep: (item) => item, parse });
      expect(list).toEqual({ items: Nodes, envelope, receivedBytes: bytes.length });
      expect(longest).toBeLessThan(140_000);
    }
});

test('a list that breaks off is an error', async () => {
  async function* chunks() {
    yield new TextEncoder().encode('{"Nodes":[1,2');
  }
  await expect(readJsonList(chunks(), { keep: (item) => item })).rejects.toThrow(SyntaxError);
});
