import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { readRequest } from './message.ts';

test('a request has its own headers whatever preceded it', async () => {
  const read = (text) => readRequest(`GET\n/\n${text}`, new Uint8Array(0), {}).rawHeaders;
  const texts = fc.string({ unit: fc.constantFrom('a', 'b', '\n'), maxLength: 5 });
  for (const text of await fc.sample(texts, { seed: 1, numRuns: 5000 })) {
    const items = text === '' ? [] : text.split('\n');
    if (items.length % 2 === 0) expect(read(text)).toEqual(items);
    else expect(() => read(text)).toThrow('a header without a value');
  }
});
