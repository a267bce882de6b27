/**
 * In a shared process, the fake timers would also catch the timers that other test files renew.
 *
 * @module-tag unit-isolated
 */

import { EventEmitter } from 'node:events';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { untilSendable } from './http2-backpressure.ts';

const MAX_UNSENT_FRAMES = 1000;

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout'] }));
afterEach(() => void vi.useRealTimers());

/** A connection whose send queue is full, and the names of the responses that it has released. */
function fullConnection() {
  const session = { state: { outboundQueueSize: MAX_UNSENT_FRAMES } };
  const released: string[] = [];
  const newStream = () => Object.assign(new EventEmitter(), { session });
  return {
    released,
    newStream,
    hold(name: string) {
      const stream = newStream();
      void untilSendable(stream).then(() => released.push(name));
      return stream;
    },
    makeRoom(frames: number) {
      session.state.outboundQueueSize = MAX_UNSENT_FRAMES - frames;
    },
  };
}

const nextPoll = () => vi.advanceTimersToNextTimerAsync();

test('a response does not wait while its own connection has room', () => {
  fullConnection().hold('on another connection');
  const { makeRoom, newStream } = fullConnection();
  makeRoom(1);
  expect(untilSendable(newStream())).toBeUndefined();
});

test('a destroyed stream, which has no session, does not wait', () => {
  expect(untilSendable({ session: undefined })).toBeUndefined();
});

test('held responses are released in order, as many per poll as there is room for', async () => {
  const { hold, makeRoom, released } = fullConnection();
  for (const name of ['a', 'b', 'c']) hold(name);
  makeRoom(-500);
  await nextPoll();
  expect(released).toEqual([]);
  makeRoom(2);
  await nextPoll();
  expect(released).toEqual(['a', 'b']);
  await nextPoll();
  expect(released).toEqual(['a', 'b', 'c']);
});

test('a new response does not overtake a held one', async () => {
  const { hold, makeRoom, released } = fullConnection();
  hold('earlier');
  makeRoom(1);
  hold('later');
  await nextPoll();
  expect(released).toEqual(['earlier']);
});

test('a stream that closes is released at once, and gives up its place', async () => {
  const { hold, makeRoom, released } = fullConnection();
  const closing = hold('closed');
  hold('open');
  closing.emit('close');
  await Promise.resolve();
  expect(released).toEqual(['closed']);
  makeRoom(1);
  await nextPoll();
  expect(released).toEqual(['closed', 'open']);
});

test('polling ends with the last held response', async () => {
  const { hold, makeRoom, newStream } = fullConnection();
  hold('only');
  makeRoom(1);
  await nextPoll();
  expect(vi.getTimerCount()).toBe(0);
  expect(untilSendable(newStream())).toBeUndefined();
});
