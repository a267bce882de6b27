import { expect, test } from 'vitest';
import { closestName } from './closest-name.ts';

test.each([
  ['sever', 'server'],
  ['serevr', 'server'],
  ['data_dir', 'data-dir'],
  ['membrs', 'members'],
  ['gett', 'get'],
  ['x', undefined],
  ['kw', undefined],
  ['datacentre', undefined],
])('%s: %s', (word, meant) => {
  expect(closestName(word, ['client', 'server', 'data-dir', 'members', 'get', 'kv'])).toBe(meant);
});
