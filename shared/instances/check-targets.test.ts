import { expect, test } from 'vitest';
import { movedTarget } from './check-targets.ts';

test.each([
  ['old:80', 'new:81'],
  ['OLD:9000', 'new:9000'],
  ['old:80/old.Health', 'new:81/old.Health'],
  ['http://old?to=old:80', 'http://new:81?to=old:80'],
  ['https://old/', 'https://new/'],
  ['http://old:p@ss@old:80/a@b', 'http://old:p@ss@new:81/a@b'],
  ...['older:80', 'localhost:80', ':80', '', 'http://old:80@vip/', 'http://vip/old:80'].map((same) => [
    same,
    same,
  ]),
])('a move from old:80 to new:81 turns %j into %j', (target, expected) => {
  expect(movedTarget(target, { Address: 'old', Port: 80 }, { Address: 'new', Port: 81 })).toBe(expected);
});

test.each([
  ['http://a/', 'a', 'fd00::1', 80, 'http://[fd00::1]/'],
  ['[fd00::1]:80', 'fd00::1', 'a', 0, 'a:80'],
  ['http://A/', 'a', 'a', 80, 'http://A/'],
  ['a:80', 'a', '', 81, 'a:80'],
  [':80', '', 'a', 81, ':80'],
])('%j follows port 80 of %j to %j and port %d as %j', (target, from, Address, Port, expected) => {
  expect(movedTarget(target, { Address: from, Port: 80 }, { Address, Port })).toBe(expected);
});
