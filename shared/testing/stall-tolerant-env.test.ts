import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import { expect, test } from 'vitest';
import { sleep } from '../env.ts';
import { stallTolerantEnv } from './stall-tolerant-env.ts';

/** Blocks the event loop, as if the process were starved of CPU. */
function stall(ms: number): void {
  for (const startMs = performance.now(); performance.now() - startMs < ms;);
}

test('follows real time and fires timers in order', async () => {
  const { clock } = stallTolerantEnv();
  const fired: string[] = [];
  const startMs = performance.now();
  clock.setTimer(30, () => fired.push('late'));
  clock.setTimer(10, () => fired.push('early'));
  clock.setTimer(5, () => fired.push('never')).cancel();
  const begunMs = clock.monotonicMs();
  await sleep(clock, 50);
  expect(fired).toEqual(['early', 'late']);
  expect(clock.monotonicMs() - begunMs).toBeGreaterThanOrEqual(50);
  expect(performance.now() - startMs).toBeGreaterThanOrEqual(45);
});

test('delivers in-process messages before a timeout fires, even after a stall', async () => {
  const { clock } = stallTolerantEnv();
  const server = createServer((socket) => {
    const beat = () => clock.setTimer(10, () => socket.write('.') && beat());
    beat();
    socket.on('error', () => undefined);
  });
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  const client = connect((server.address() as AddressInfo).port, '127.0.0.1');
  let timeouts = 0;
  let beats = 0;
  let timeout = clock.setTimer(100, () => timeouts++);
  client.on('data', () => {
    timeout.cancel();
    timeout = clock.setTimer(100, () => timeouts++);
    beats++;
    stall(120);
  });
  while (beats < 5) await new Promise((resolve) => setImmediate(resolve));
  expect(timeouts).toBe(0);
  client.destroy();
  server.close();
});
