import { expect, test } from 'vitest';
import { Cancellation } from './cancellation.ts';

test('notifies each registered listener once', () => {
  const cancel = new Cancellation();
  const calls: string[] = [];
  const listeners = ['a', 'b', 'c', 'd'].map((name) => () => void calls.push(name));
  for (const listener of listeners) cancel.add(listener);
  for (const i of [0, 2]) cancel.remove(listeners[i] ?? (() => undefined));
  expect(cancel.isCancelled).toBe(false);
  cancel.cancel();
  cancel.cancel();
  expect([cancel.isCancelled, calls]).toEqual([true, ['b', 'd']]);
});

test('removes a single listener, and calls a late one immediately', () => {
  const cancel = new Cancellation();
  const calls: string[] = [];
  const first = () => void calls.push('first');
  cancel.add(first);
  cancel.remove(first);
  cancel.add(() => calls.push('second'));
  cancel.cancel();
  cancel.add(() => calls.push('late'));
  expect(calls).toEqual(['second', 'late']);
});
