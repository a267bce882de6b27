import { EventEmitter } from 'node:events';
import { expect, test } from 'vitest';
import { simulatedEnv } from '../../../shared/testing/simulated-env.ts';
import { createMemoryState, withLocalCopy } from '../../cache/store.ts';
import { connectToPrimary } from './siblings.ts';

/** A worker whose primary stores values, and responds to nothing but `get`. */
function connect() {
  const { clock } = simulatedEnv(1);
  const stored = new Map();
  const worker = Object.assign(new EventEmitter(), {
    process: new EventEmitter(),
    send({ id, request: { type, key, base64 } }, onSent) {
      if (type === 'set') stored.set(key, base64);
      if (type === 'get') worker.emit('message', { id, reply: stored.get(key) });
      setImmediate(onSent);
    },
  });
  return { stored, ...connectToPrimary(worker, () => [], clock) };
}

test("the primary's value does not hide a newer one that could not be shared", async () => {
  const { state: shared, stored } = connect();
  const state = withLocalCopy(
    shared,
    createMemoryState(1e7, () => 0),
  );
  const set = (key, text) => state.set(key, Buffer.from(text), 60_000);
  await set('web', 'old');
  await Promise.all([set('large', 'x'.repeat(5e6)), set('web', 'new')]);
  expect(String(await state.get('web'))).toBe('new');

  await set('web', 'shared again');
  stored.set('web', btoa("a sibling's"));
  expect(String(await state.get('web'))).toBe("a sibling's");
});
