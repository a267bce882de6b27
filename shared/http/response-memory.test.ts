/** @module-tag unit-isolated */

import { expect, test } from 'vitest';
import { turns } from '../testing/eventually.ts';
import { limitMemory } from '../testing/memory.ts';
import { simulatedEnv } from '../testing/simulated-env.ts';
import { requestMemory } from './request-memory.ts';
import { responseMemory } from './response-memory.ts';

const MIB = 2 ** 20;

test('a body counts once, until its last reader releases it', () => {
  const { totalBytes } = limitMemory();
  const body = {};
  responseMemory.hold(body, MIB);
  responseMemory.hold(body, 2 * MIB);
  responseMemory.release(body);
  expect(totalBytes()).toBe(2 * MIB);
  responseMemory.release(body);
  expect(totalBytes()).toBe(0);
});

test('responses progress in a process that watches have filled, and get nothing else refused', () => {
  limitMemory(100 * MIB);
  requestMemory.addToTotal(90 * MIB);
  expect(responseMemory.admits(50 * MIB)).toBe(true);
  responseMemory.add(50 * MIB);
  expect([responseMemory.admits(MIB), requestMemory.isShort, requestMemory.admitBlocking()]).toEqual([
    false,
    false,
    true,
  ]);
  responseMemory.add(-50 * MIB);
  requestMemory.addToTotal(-90 * MIB);
});

test('turns come in order of arrival, as far as there is room', async () => {
  const free = limitMemory().fill();
  const { clock } = simulatedEnv(1);
  const ends = new Map();
  const results = ['a', 'cancelled', 'b', 'c'].map((name) =>
    responseMemory.inTurn(
      { bytes: 30 * MIB, timeoutMs: 9000, clock, isCancelled: () => name === 'cancelled' },
      () => new Promise((end) => ends.set(name, end)),
      503,
    ),
  );
  const started = async () => {
    clock.advance(100);
    await turns(1);
    return [...ends.keys()];
  };
  expect(await started()).toEqual([]);
  free();
  expect(responseMemory.admits(1)).toBe(false);
  expect(await started()).toEqual(['a', 'b']);
  ends.get('b')('B');
  await results[2];
  expect(await started()).toEqual(['a', 'b', 'c']);
  for (const name of ['a', 'c']) ends.get(name)(name);
  expect(await Promise.all(results)).toEqual(['a', 503, 'B', 'c']);
});
