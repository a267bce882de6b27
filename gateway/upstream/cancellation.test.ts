import { expect, test } from 'vitest';
import { Cancellation } from './cancellation.ts';

test('notifies each registered listener once', () => {
  const cancel = new Cancellation();
  const heard: string[] = [];
  const listeners = ['a', 'b', 'c', 'd'].map((name) => () => void heard.push(name));
  for (const listener of listeners) cancel.add(listener);
  for (const i of [0, 2]) cancel.remove(listeners[i] ?? (() => undefined));
  expect(cancel.isCancelled).toBe(false);
  cancel.cancel();
  cancel.cancel();
  expect([cancel.isCancelled, heard]).toEqual([true, ['b', 'd']]);
});

test('removes a single listener, and calls a late one immediately', () => {
  const cancel = new Cancellation();
  const heard: string[] = [];
  const first = () => void heard.push('first');
  cancel.add(first);
  cancel.remove(first);
  cancel.add(() => heard.push('second'));
  cancel.cancel();
  cancel.add(() => heard.push('late'));
  expect(heard).toEqual(['second', 'late']);
});
