import { expect, test } from 'vitest';
import { simulatedEnv } from '../../../shared/testing/simulated-env.ts';
import { markLogEnd, parseLogEnd, readLogEnd } from './log-end.ts';
import { createMemoryDisk } from './memory-disk.ts';

test('the mark follows the log within one pause, in a file of bounded size', async () => {
  const { clock } = simulatedEnv(1);
  const disk = createMemoryDisk(queueMicrotask);
  let index = 0;
  const marker = markLogEnd(disk, 'raft', clock, () => index);
  for (let second = 0; second < 12; second++) {
    for (let write = 0; write < 100; write++) {
      index++;
      marker.advance();
    }
    await clock.advanceAsync(0);
    await clock.advanceAsync(10);
    expect(await readLogEnd(disk, 'raft')).toBe(index);
    expect(String(await disk.read('raft/log-end')).match(/\n/g).length).toBeLessThanOrEqual(10);
    await clock.advanceAsync(990);
  }
  index++;
  await marker.close();
  expect(await readLogEnd(disk, 'raft')).toBe(index);
});

test.each([
  ['12\n13\n', 13],
  ['12\n134', 12],
  ['12\n\0\0\n99\n', 12],
  ['12', undefined],
])('%j marks %s', (text, index) => expect(parseLogEnd(text)).toBe(index));
