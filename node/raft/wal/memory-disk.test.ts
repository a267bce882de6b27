import { expect, test } from 'vitest';
import { createMemoryDisk } from './memory-disk.ts';

test('appends yield to the event loop', async () => {
  const file = await createMemoryDisk().create('a');
  let turns = 0;
  const others = () => {
    turns++;
    if (turns < 1000) setImmediate(others);
  };
  setImmediate(others);
  for (let i = 0; i < 100; i++) await file.append(new Uint8Array(1));
  expect(turns).toBeGreaterThanOrEqual(99);
});
