import { EventEmitter } from 'node:events';
import { expect, test } from 'vitest';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { ConnectTimes } from './connect-times.ts';

const URL = 'https://agent:8501';
const NEVER = 1e9;

function start() {
  const { clock } = simulatedEnv(1);
  const times = new ConnectTimes(clock);
  /** @returns how and when the attempt ended */
  const open = (tcpMs, tlsMs, lookupMs = 0) => {
    const startMs = clock.monotonicMs();
    let outcome: unknown;
    const connector = (_target, callback) => {
      const socket = Object.assign(new EventEmitter(), { connecting: true, destroy: callback });
      clock.setTimer(lookupMs, () => socket.emit('lookup'));
      clock.setTimer(lookupMs + tcpMs, () => Object.assign(socket, { connecting: false }).emit('connect'));
      clock.setTimer(lookupMs + tcpMs + tlsMs, () => callback(null, socket));
      return socket;
    };
    times.limiting(connector, 2000)({ protocol: 'https:', host: 'agent:8501' }, (error) => {
      outcome ??= [error?.code ?? 'connected', clock.monotonicMs() - startMs];
    });
    clock.advance(5000);
    return outcome;
  };
  return { clock, open, times };
}

test('a long link extends even the first handshake, but not the wait for a silent host', () => {
  const { open } = start();
  expect(open(1000, 2000)).toEqual(['connected', 3000]);
  expect(open(1000, NEVER)).toEqual(['UND_ERR_CONNECT_TIMEOUT', 4500]);
  expect(open(NEVER, 0)).toEqual(['UND_ERR_CONNECT_TIMEOUT', 2000]);
  expect(start().open(1, NEVER)).toEqual(['UND_ERR_CONNECT_TIMEOUT', 2500]);
});

test('the distance is that of the fastest recent connection, without its name lookup', () => {
  const { clock, open, times } = start();
  open(1, 1, 500);
  open(1001, 1);
  expect(times.distanceMs(URL)).toBe(0);
  clock.advance(10_000);
  open(450, 450);
  expect([times.distanceMs(URL), times.distanceMs('https://other:8501')]).toEqual([450, 0]);
});
