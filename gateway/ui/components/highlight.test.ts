import { expect, test } from 'vitest';
import { tokenizeLine } from './highlight.ts';

/** Wraps highlighted tokens in markers, for example `<key>`. */
const marked = (line: string) =>
  tokenizeLine(line)
    .map(({ kind, text }) => (kind === undefined ? text : `<${kind} ${text}>`))
    .join('');

test.each([
  ['  "a \\" b": [1, "x: # 2", null],', '  <key "a \\" b">: [<word 1>, "x: # 2", <word null>],'],
  ['- name: web-1 # comment', '- <key name>: web-1 <comment # comment>'],
  ['url: http://h:80/x#y', '<key url>: http://h:80/x#y'],
  ['DB_PORT=5432', '<key DB_PORT>=<word 5432>'],
  ['server {', '<key server> {'],
  ['at 10:30 on 10.0.0.1, v2', 'at 10:30 on 10.0.0.1, v2'],
  ['"open', '"open'],
  ['', ''],
])('%s', (line, expected) => {
  expect(marked(line)).toBe(expected);
  expect(
    tokenizeLine(line)
      .map(({ text }) => text)
      .join(''),
  ).toBe(line);
});
