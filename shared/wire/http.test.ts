import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { headerParser, headText, parseHeaders, requestLine } from './http.ts';

function outcome(run) {
  try {
    return run();
  } catch (error) {
    return error.message;
  }
}

test('a head is parsed the same whatever preceded it', async () => {
  const parse = headerParser();
  const texts = fc.string({ unit: fc.constantFrom('a', 'b', '\n'), maxLength: 7 });
  for (const text of await fc.sample(texts, { seed: 1, numRuns: 10_000 }))
    expect(outcome(() => parse(text))).toEqual(outcome(() => parseHeaders(text)));
});

test('a request line allows the same characters as a head', () => {
  for (let code = 0; code < 300; code++) {
    const target = `/${String.fromCharCode(code)}`;
    expect(outcome(() => requestLine('GET', target))).toBe(outcome(() => headText(['GET', target])));
  }
});

test('a head is written the same whatever preceded it', async () => {
  const item = fc.constantFrom('', 'a', 'b', 'ab', 'ba', 'b\n', 'x'.repeat(3000));
  const forbidden = outcome(() => headText(['\n']));
  for (const parts of await fc.sample(fc.array(item, { maxLength: 4 }), { seed: 1, numRuns: 20_000 }))
    expect(outcome(() => headText(parts))).toBe(parts.includes('b\n') ? forbidden : parts.join('\n'));
});
