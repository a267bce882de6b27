import { describe, expect, test } from 'vitest';
import {
  badRequest,
  ConsulError,
  datacenterUnreachable,
  type ErrorCode,
  noClusterLeader,
  noPathToDatacenter,
  refused,
} from '../../shared/errors.ts';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { Hold } from './hold.ts';
import { connectionLost, mayRetry, unreachable } from './rpc-errors.ts';

const notLeader = new ConsulError('not-leader', 500, 'node is not the leader');

describe('mayRetry', () => {
  test.each<[string, ConsulError, boolean, boolean]>([
    ['no leader', noClusterLeader(), true, true],
    ['not the leader', notLeader, true, true],
    ['the peer was not reached', unreachable('connection refused'), true, true],
    ['the connection broke after the write', connectionLost('EOF'), true, false],
    ['leadership was lost while committing', new ConsulError('outcome-unknown', 500, 'x'), true, false],
    ['the peer shuts down', new ConsulError('shutting-down', 500, 'x'), true, true],
    ['validation refused', refused('Must provide node'), false, false],
    ['the request is bad', badRequest('x'), false, false],
    ['something broke', new ConsulError('internal', 500, 'x'), false, false],
  ])('%s', (_name, error, read, write) => {
    expect([mayRetry(error, 'read'), mayRetry(error, 'write')]).toEqual([read, write]);
  });
});

describe('Hold', () => {
  test('allows retries until the hold timeout, then reports no leader', () => {
    const env = simulatedEnv(1);
    const hold = new Hold(env, 7000);
    hold.beginAttempt();
    hold.checkRetry(notLeader, 'write');
    env.clock.advance(6999);
    hold.beginAttempt();
    hold.checkRetry(notLeader, 'write');
    env.clock.advance(1);
    hold.beginAttempt();
    expect(() => hold.checkRetry(notLeader, 'write')).toThrow('No cluster leader');
  });

  test('shows the last failure when the leader was known but not reached', () => {
    const env = simulatedEnv(1);
    const hold = new Hold(env, 7000);
    env.clock.advance(7000);
    hold.beginAttempt();
    expect(() => hold.checkRetry(unreachable('refused'), 'read')).toThrow('failed to get conn: refused');
  });

  test.each([6900, 60_000])('a blocking query that fails after %i ms gets the whole timeout', (waitedMs) => {
    const env = simulatedEnv(1);
    const hold = new Hold(env, 7000, true);
    hold.beginAttempt();
    env.clock.advance(waitedMs);
    hold.checkRetry(connectionLost('EOF'), 'read');
    env.clock.advance(6000);
    hold.beginAttempt();
    hold.checkRetry(notLeader, 'read');
    env.clock.advance(1000);
    hold.beginAttempt();
    expect(() => hold.checkRetry(notLeader, 'read')).toThrow('No cluster leader');
  });

  test.each([
    datacenterUnreachable(),
    noPathToDatacenter(),
    new ConsulError('rate-limited', 429, 'slow down'),
    new ConsulError('permission-denied', 403, 'ACL not found'),
  ])('a retry that ends in "$message" does not hide an interrupted write', (failure) => {
    const [fresh, interrupted] = [new Hold(simulatedEnv(1), 7000), new Hold(simulatedEnv(1), 7000)];
    expect(() => fresh.checkRetry(failure, 'keyed-write')).toThrow(failure);
    interrupted.checkRetry(connectionLost('EOF'), 'keyed-write');
    expect(() => interrupted.checkRetry(failure, 'keyed-write')).toThrow('EOF');
  });

  test('a long non-blocking attempt is not retried', () => {
    const env = simulatedEnv(1);
    const hold = new Hold(env, 7000);
    hold.beginAttempt();
    env.clock.advance(9000);
    expect(() => hold.checkRetry(notLeader, 'write')).toThrow('No cluster leader');
  });

  test('a read is retried once after keepalive has given up on a hung server', () => {
    const env = simulatedEnv(1);
    const hold = new Hold(env, 7000);
    hold.beginAttempt();
    env.clock.advance(12_000);
    hold.checkRetry(connectionLost('i/o timeout'), 'read');
    hold.beginAttempt();
    expect(() => hold.checkRetry(connectionLost('EOF'), 'read')).toThrow('EOF');
  });

  test('an interrupted write with a key is never reported as not applied', () => {
    const env = simulatedEnv(1);
    const hold = new Hold(env, 7000);
    hold.beginAttempt();
    hold.checkRetry(connectionLost('EOF'), 'keyed-write');
    env.clock.advance(7000);
    hold.beginAttempt();
    expect(() => hold.checkRetry(notLeader, 'keyed-write')).toThrow('EOF');
  });

  test('throws non-retryable errors immediately', () => {
    const codes: ErrorCode[] = ['refused', 'bad-request', 'permission-denied', 'internal', 'timeout'];
    for (const code of codes) {
      const error = new ConsulError(code, 500, code);
      expect(() => new Hold(simulatedEnv(1), 7000).checkRetry(error, 'read')).toThrow(error);
    }
  });
});
