import { expect, test } from 'vitest';
import { Cancellation, CancellationSignal } from './cancellation.ts';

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

test('a signal behaves like an AbortSignal', () => {
  const eventsOf = (signal, abort) => {
    const events = [];
    const [kept, removed, late] = ['kept', 'removed', 'late'].map(
      (name) => () => events.push([name, signal.aborted, signal.reason]),
    );
    for (const listener of [kept, kept, removed]) signal.addEventListener('abort', listener);
    signal.removeEventListener('abort', removed);
    signal.throwIfAborted();
    for (const reason of ['first', 'second']) abort(reason);
    signal.addEventListener('abort', late);
    expect(() => signal.throwIfAborted()).toThrow('first');
    return events;
  };
  const [signal, controller] = [new CancellationSignal(), new AbortController()];
  expect(eventsOf(signal, (reason) => signal.abort(reason))).toEqual(
    eventsOf(controller.signal, (reason) => controller.abort(reason)),
  );
});
