import { expect, test } from 'vitest';
import { isWatchTarget } from '../../shared/load/ledger.ts';
import { isWatch, kindOf } from './request-kind.ts';

test.each([
  ['/v1/kv/a?recurse&index=7', true],
  ['/v1/kv/a?index=%37', true],
  ['/v1/agent/service/a?hash=1', true],
  ['/v1/watch?service=a', true],
  ['/v1/agent/service/hold/a', true],
  ['/v1/kv/a?index=0&dc=', false],
  ['/v1/kv/a?index=', false],
  ['/v1/kv/watch?raw', false],
])('the memory limit and the app agree on whether %s is a watch', (target, expected) => {
  expect([isWatchTarget(target), isWatch(kindOf('GET', target))]).toEqual([expected, expected]);
});

test('a write is never a watch', () => {
  expect(isWatch(kindOf('PUT', '/v1/kv/a?index=7'))).toBe(false);
});

test.each(['/v1/agent/monitor', '/v1/%77atch?service=a', '/v1/agent/service/hold/a'])(
  '%s is an endless stream',
  (target) => expect(kindOf('GET', target)).toMatchObject({ isEndless: true, blocking: undefined }),
);
