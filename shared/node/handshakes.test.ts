/** @module-tag unit-isolated */

import { PassThrough } from 'node:stream';
import { expect, onTestFinished, test } from 'vitest';
import { OVERLOAD_MS } from '../load/limits.ts';
import { Flow, Scheduler } from '../load/scheduler.ts';
import { eventually, turns } from '../testing/eventually.ts';
import { simulatedEnv } from '../testing/simulated-env.ts';
import { ConnectionSet } from './connection.ts';
import { parkSocket, queueHandshake } from './handshakes.ts';

const hello = (length) => Buffer.from([22, 3, 1, length >> 8, length]);

/** A listener on which a handshake takes 1 ms. */
function listener() {
  const { clock } = simulatedEnv(1);
  const scheduler = new Scheduler(clock);
  const connections = new ConnectionSet(clock, scheduler);
  onTestFinished(() => connections.destroyAll());
  const [arrived, started] = [[], []];
  const connect = (remoteAddress, name, first = hello(1500)) => {
    const socket = Object.assign(new PassThrough(), { remoteAddress });
    connections.accept(socket);
    parkSocket(socket, clock, 10_000, (unpark, bytes) =>
      arrived.push(() =>
        queueHandshake(socket, bytes, () => {
          if (!unpark()) return;
          started.push(name);
          clock.advance(1);
        }),
      ),
    );
    socket.write(first);
    return socket;
  };
  /** Queues all handshakes behind one task. @returns the order in which they start */
  const startAfter = async (busyMs, meanwhile = () => undefined) => {
    await turns(1);
    scheduler.charge(new Flow('busy'));
    for (const queue of arrived) queue();
    expect(scheduler.queued.handshake).toBe(arrived.length);
    meanwhile();
    clock.advance(busyMs);
    await eventually(() => scheduler.waiting === 0);
    return started;
  };
  return { connect, startAfter };
}

test('addresses take turns, then their oldest and newest, without those that gave up', async () => {
  const { connect, startAfter } = listener();
  const sockets = ['a1', 'a2', 'a3', 'a4', 'b1', 'gone'].map((name) => connect(name[0], name));
  const started = await startAfter(0, () => sockets.at(-1).destroy());
  expect(started).toEqual(['a1', 'b1', 'a4', 'a2', 'a3']);
});

test('a program passes the storm of another one at its address', async () => {
  const { connect, startAfter } = listener();
  for (let i = 0; i < 50; i++) {
    connect('a', 'storm');
    if (i === 25) connect('a', 'program', hello(1600));
    if (i === 25) connect('a', 'split', Buffer.from([22]));
  }
  for (let i = 0; i < 3; i++) connect('b', 'other');
  const started = await startAfter(0);
  expect(started).toHaveLength(55);
  expect(started.slice(0, 8).join(' ')).toBe('storm other program other split other storm storm');
});

test.each([0, OVERLOAD_MS + 1])(
  'after %i ms, the newest connection passes a storm whose first messages all differ in length',
  async (busyMs) => {
    const { connect, startAfter } = listener();
    for (let i = 1; i <= 100; i++) connect('a', i, hello(1000 + i));
    const started = await startAfter(busyMs);
    expect(started).toHaveLength(100);
    expect(started.slice(0, 20)).toContain(100);
  },
);
