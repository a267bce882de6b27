import { once } from 'node:events';
import { Worker } from 'node:worker_threads';
import { expect, test } from 'vitest';
import { eventually } from '../shared/testing/eventually.ts';
import { SimulatedClock } from '../shared/testing/simulated-env.ts';
import { superviseWorkers } from './threads.ts';

/** A worker controlled by messages. A `broken` one fails before it listens. */
const PROGRAM = `
  const { parentPort, workerData } = require('node:worker_threads');
  if (workerData === 'broken') throw new Error('no way');
  parentPort.on('message', ({ kind }) => {
    if (kind === 'end') process.exit();
    if (kind === 'hang') for (;;);
    parentPort.postMessage({ kind: kind === 'close' ? 'closed' : kind });
  });
  parentPort.postMessage({ kind: 'listening' });
`;

function startPool(count: number, workerData: () => unknown = () => undefined) {
  const clock = new SimulatedClock();
  const received: Worker[] = [];
  const failures: string[] = [];
  const workers: Worker[] = [];
  const serving = superviseWorkers<{ kind: string }, { kind: 'hello' }>({
    count,
    clock,
    start: () => {
      const worker = new Worker(PROGRAM, { eval: true, workerData: workerData() });
      workers.push(worker);
      return worker;
    },
    onMessage: (_message, worker) => received.push(worker),
    failed: (error) => failures.push(String(error)),
  });
  return { clock, failures, heard: received, serving, workers };
}

test('replaces an exited worker until the pool closes', async () => {
  const { clock, heard, ...pool } = startPool(2);
  const serving = await pool.serving;
  serving.broadcast({ kind: 'hello' });
  await eventually(() => heard.length === 2, 'both threads to reply');
  serving.broadcast({ kind: 'end' });
  const isNew = (worker: Worker) => heard.indexOf(worker) >= 2;
  await eventually(() => {
    clock.advance(1000);
    serving.broadcast({ kind: 'hello' });
    return new Set(heard.filter(isNew)).size === 2;
  }, 'two replacements to reply');
  await serving.close({ kind: 'close' }, 0);
  expect(clock.fireNext()).toBe(false);
});

test('replaces a long-running worker without delay', async () => {
  const { clock, heard, ...pool } = startPool(1);
  const serving = await pool.serving;
  clock.advance(1000);
  serving.broadcast({ kind: 'end' });
  await eventually(() => {
    clock.advance(0);
    serving.broadcast({ kind: 'hello' });
    return heard.length > 0;
  }, 'a replacement to reply');
  await serving.close({ kind: 'close' }, 0);
});

test('terminates a worker that hangs on close', async () => {
  const { clock, ...pool } = startPool(1);
  const serving = await pool.serving;
  serving.broadcast({ kind: 'hang' });
  const closed = serving.close({ kind: 'close' }, 5000);
  expect(clock.fireNext()).toBe(true);
  await closed;
});

test('a startup failure terminates all workers', async () => {
  let started = 0;
  const { clock, failures, serving } = startPool(2, () => (started++ === 1 ? 'broken' : 'good'));
  await expect(serving).rejects.toThrow('no way');
  expect(failures).toEqual(['Error: no way']);
  expect(clock.fireNext()).toBe(false);
});

test('a startup failure cancels the restart when `error` and `exit` arrive in one tick', async () => {
  const { clock, serving, workers } = startPool(1);
  for (const worker of workers) {
    worker.emit('error', new Error('no way'));
    worker.emit('exit', 1);
    void worker.terminate();
  }
  await expect(serving).rejects.toThrow('no way');
  expect(clock.fireNext()).toBe(false);
});

test('closing cancels pending restarts', async () => {
  const { clock, workers, ...pool } = startPool(2);
  const serving = await pool.serving;
  serving.broadcast({ kind: 'end' });
  await Promise.all(workers.map((worker) => once(worker, 'exit')));
  await serving.close({ kind: 'close' }, 0);
  expect(clock.fireNext()).toBe(false);
});

test('tries again when the system cannot create a replacement', async () => {
  let started = 0;
  const { clock, failures, workers, ...pool } = startPool(1, () => {
    if (++started === 2) throw new Error('EAGAIN');
  });
  const serving = await pool.serving;
  serving.broadcast({ kind: 'end' });
  await once(workers[0], 'exit');
  clock.advance(2000);
  expect([failures, workers.length]).toEqual([['Error: EAGAIN'], 2]);
  await serving.close({ kind: 'close' }, 0);
});
