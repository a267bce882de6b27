import { describe, expect, test } from 'vitest';
import type { UpstreamResponse } from '../http/message.ts';
import { type Failure, isLeadershipLost, mayHaveApplied, unwrappedError, verdictOf } from './retry-rules.ts';

const answer = (text: string): Failure => ({ kind: 'answer', text });

describe('the decision table', () => {
  test.each<[string, Failure, string, string, string]>([
    ['refused', { kind: 'not-sent' }, 'elsewhere', 'elsewhere', 'answer'],
    ['broken', { kind: 'broken' }, 'elsewhere', 'answer', 'answer'],
    ['timeout', { kind: 'timeout' }, 'elsewhere', 'answer', 'answer'],
    ['no leader', answer('No cluster leader'), 'later', 'later', 'answer'],
    ['no servers', answer('No known Consul servers'), 'later', 'later', 'answer'],
    ['lost to gossip', answer('Raft leader not found in server lookup mapping'), 'later', 'later', 'answer'],
    ['leadership lost', answer('leadership lost while committing log'), 'later', 'answer', 'answer'],
    ['not ready', answer('Not ready to serve consistent reads'), 'later', 'answer', 'answer'],
    [
      'unreached',
      answer('rpc error getting client: failed to get conn: refused'),
      'later',
      'later',
      'answer',
    ],
    ['stopping', answer('Agent is shutting down'), 'later', 'answer', 'answer'],
    ['abandoned', { kind: 'abandoned' }, 'elsewhere', 'answer', 'answer'],
    ['validation', answer('Must provide node'), 'answer', 'answer', 'answer'],
    ['quoted', answer('invalid key "No cluster leader"'), 'answer', 'answer', 'answer'],
  ])('%s', (_name, failure, always, ifNotApplied, never) => {
    expect(verdictOf(failure, 'always')).toBe(always);
    expect(verdictOf(failure, 'once')).toBe(always);
    expect(verdictOf(failure, 'if-not-applied')).toBe(ifNotApplied);
    expect(verdictOf(failure, 'never')).toBe(never);
  });
});

test.each([
  [500, 'No cluster leader', 'No cluster leader', true],
  [500, 'rpc error making call: No cluster leader', 'No cluster leader', true],
  [
    503,
    'rpc error making call: rpc error making call: No known Consul servers',
    'No known Consul servers',
    true,
  ],
  [500, 'rpc error making call: EOF', 'EOF', true],
  [500, 'raft apply failed: node is not the leader', 'node is not the leader', true],
  [
    500,
    'rpc error making call: apply failed: leadership lost while committing log',
    'leadership lost while committing log',
    true,
  ],
  [500, 'Must provide node', 'Must provide node', false],
  [200, 'No cluster leader', 'No cluster leader', false],
])('%i %s', async (status, text, bare, isLost) => {
  const response: UpstreamResponse = { status, headers: [], body: new TextEncoder().encode(text) };
  expect(await unwrappedError(response)).toBe(bare);
  expect(await isLeadershipLost(response)).toBe(isLost);
});

test('only unsent requests and early rejections are known to have had no effect', () => {
  expect(mayHaveApplied({ kind: 'not-sent' })).toBe(false);
  expect(mayHaveApplied(answer('No cluster leader'))).toBe(false);
  expect(mayHaveApplied({ kind: 'broken' })).toBe(true);
  expect(mayHaveApplied(answer('leadership lost while committing log'))).toBe(true);
});

test.each([
  'session shutdown',
  'connection reset',
  'connection reset by peer',
  'broken pipe',
  'i/o timeout',
  'unexpected EOF',
  'write tcp 127.0.0.1:41613->127.0.0.1:11013: write: connection reset by peer',
  'write tcp [::1]:41613->[::1]:11013: write: broken pipe',
  'read tcp 127.0.0.1:41613->127.0.0.1:11013: read: connection reset by peer',
])("after Consul's error %s, only an idempotent request is retried", (text) => {
  expect(verdictOf({ kind: 'answer', text }, 'always')).toBe('later');
  expect(verdictOf({ kind: 'answer', text }, 'never')).toBe('answer');
  expect(mayHaveApplied({ kind: 'answer', text })).toBe(true);
});
