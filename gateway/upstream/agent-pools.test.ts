import { expect, test } from 'vitest';
import { limitHandshakes } from './agent-pools.ts';

function connectMany(count: number) {
  const inProgress: ((error: Error | null, socket: unknown) => void)[] = [];
  const outcomes: string[] = [];
  const connect = limitHandshakes((_, callback) => void inProgress.push(callback));
  for (let i = 0; i < count; i++) connect({}, (error) => outcomes.push(error?.message ?? 'connected'));
  return { inProgress, outcomes };
}

test('a burst of connections takes turns', () => {
  const { inProgress, outcomes } = connectMany(100);
  while (inProgress.length > 0) {
    expect(inProgress.length).toBeLessThanOrEqual(8);
    inProgress.shift()?.(null, {});
  }
  expect(outcomes).toEqual(Array(100).fill('connected'));
});

test('the queue does not wait for one timeout after another', () => {
  const { inProgress, outcomes } = connectMany(100);
  for (const end of inProgress.splice(0)) end(new Error('timeout'), null);
  expect([inProgress, outcomes]).toEqual([[], Array(100).fill('timeout')]);
});
