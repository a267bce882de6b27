import { expect, test } from 'vitest';
import { RequestError } from '../client/transport.ts';
import { realEnv } from '../env.ts';
import { writeAll } from './bulk.ts';

const ITEMS = Array.from({ length: 100 }, (_, i) => i);

/** @param statusFor the status of the n-th request */
async function run(statusFor: (request: number) => number, abortAfter = 0) {
  const controller = new AbortController();
  let [requests, written] = [0, 0];
  const write = async () => {
    const status = statusFor(requests++);
    if (status !== 200) throw new RequestError('PUT', status, '');
  };
  const failures = await writeAll(ITEMS, write, {
    concurrency: 1,
    clock: { ...realEnv.clock, setTimer: (_, fire) => realEnv.clock.setTimer(0, fire) },
    signal: controller.signal,
    onWritten: () => ++written === abortAfter && controller.abort(),
  });
  return { written, failed: failures.length };
}

test('continues after rejected writes', async () => {
  expect(await run((n) => (n < 50 ? 403 : 200))).toEqual({ written: 50, failed: 50 });
});

test('retries rate-limited writes', async () => {
  expect(await run((n) => (n < 3 ? 429 : 200))).toEqual({ written: 100, failed: 0 });
});

test('stops during an outage and when aborted', async () => {
  expect(await run((n) => (n < 5 ? 200 : 503))).toEqual({ written: 5, failed: 32 });
  expect(await run(() => 200, 7)).toEqual({ written: 7, failed: 0 });
});
