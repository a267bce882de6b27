import { expect, test } from 'vitest';
import { simulatedEnv } from '../../../shared/testing/simulated-env.ts';
import { ApiError } from '../api.ts';
import { ReadGate } from './read-gate.ts';

function setUp(isShared = false) {
  const { clock } = simulatedEnv(1);
  const open = new Map();
  const call = ({ path, query, signal }) => {
    const name = path + (query?.stale ? '?stale' : '');
    return new Promise((resolve, reject) => {
      open.set(name, resolve);
      signal?.addEventListener('abort', () => reject(signal.reason));
    }).finally(() => open.delete(name));
  };
  const gate = new ReadGate({ call, clock, isShared: () => isShared, onLeaderChange: () => {} });
  const send = (path, more = {}) => gate.call({ path, ...more }).catch(({ message }) => message);
  const respond = (name, text = '') => {
    open.get(name)({ text });
    return clock.advanceAsync(0);
  };
  const probe = (text) => send('probe', { isProbe: true }) && respond('probe', text);
  return { clock, send, respond, probe, pending: () => [...open.keys()] };
}

test('three reads are sent at a time, beside blocking queries and writes', async () => {
  const { pending, respond, send } = setUp();
  const left = new AbortController();
  for (const path of 'abcdef') void send(path, path === 'd' && { signal: left.signal });
  void send('watch', { query: { index: 1 } });
  void send('write', { method: 'PUT' });
  left.abort();
  await respond('a');
  expect(pending()).toEqual(['b', 'c', 'watch', 'write', 'e']);
});

test('without a leader, only stale reads hold a connection', async () => {
  const { clock, pending, probe, send } = setUp();
  void send('list', { withoutLeader: 'stale' });
  const [load, first] = [send('load', { withoutLeader: 'fail' }), send('export')];
  await probe('""');
  expect([pending(), await load]).toEqual([['list?stale'], 'No cluster leader']);
  await clock.advanceAsync(30_000);
  void send('plan');
  await probe('""');
  expect(await first).toBe('No cluster leader');
  await probe('"10.0.0.1:8300"');
  expect(pending()).toEqual(['list?stale', 'plan']);
});

test('with several windows, a read gives its connection to a slow probe once', async () => {
  const { clock, pending, respond, send } = setUp(true);
  void send('a');
  for (const expected of [['probe'], ['a', 'probe']]) {
    void send('probe', { isProbe: true });
    await clock.advanceAsync(700);
    expect(pending()).toEqual(expected);
    await respond('probe', '"10.0.0.1:8300"');
    expect(pending()).toEqual(['a']);
  }
});

test('with several windows, no read is pending while probes time out', async () => {
  const { clock, pending, probe, send } = setUp(true);
  const timeout = new AbortController();
  void send('a');
  void send('probe', { isProbe: true, signal: timeout.signal });
  timeout.abort(new ApiError(0, 'timeout'));
  await clock.advanceAsync(1000);
  expect(pending()).toEqual([]);
  await probe('"10.0.0.1:8300"');
  expect(pending()).toEqual(['a']);
});
