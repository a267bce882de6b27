import { load } from 'js-yaml';
import { expect, test } from 'vitest';
import { documentPieces } from './export-document.ts';

const VALUES = ['plain', 'kept\n\n\n', 'a\n...\n', '', '\n', ' indented\nlines', '\n  }\n}\n', 'last\n\n'];
const ENTRIES = VALUES.map((value, i) => ({ Key: `key/${i}`, Value: btoa(value), Flags: 0 }));

test.each(['yaml', 'json'])('%s is the same in any number of batches', (format) => {
  const render = (batches) => [...documentPieces(format, [], batches)].join('');
  const text = render(ENTRIES.flatMap((entry) => [[], [entry]]));
  expect(text).toBe(render([ENTRIES]));
  expect(Object.values(load(text).keys)).toEqual(VALUES);
});
