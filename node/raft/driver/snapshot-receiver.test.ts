import { crc32 } from 'node:zlib';
import { expect, test } from 'vitest';
import { createSnapshotStore } from '../snapshots/snapshot-store.ts';
import { createMemoryDisk } from '../wal/memory-disk.ts';
import { SnapshotReceiver } from './snapshot-receiver.ts';

const STATE = Uint8Array.of(1, 2, 3);

function setUp() {
  const disk = createMemoryDisk(queueMicrotask);
  const store = createSnapshotStore({ disk, directory: 'snapshots', nowMs: () => 1 });
  const events = [];
  const receiver = new SnapshotReceiver({
    store,
    reply: (_to, transfer, offset) => offset === -1 && events.push(`aborted ${transfer}`),
    onReceived: (_from, { transfer }) => events.push(`received ${transfer}`),
    onFailure: ({ message }) => events.push(message),
  });
  const send = (transfer, index, bytes = STATE) => {
    const meta = { index, term: 1, peers: [], configurationIndex: 1 };
    receiver.chunk('leader', {
      transfer,
      meta,
      offset: 0,
      bytes,
      size: STATE.length,
      checksum: crc32(STATE),
    });
    return new Promise(setImmediate);
  };
  return { disk, store, events, send };
}

test.each([
  ['a changed byte', Uint8Array.of(1, 2, 4)],
  ['an extra byte', Uint8Array.of(1, 2, 3, 4)],
])('a snapshot with %s leaves no file, and can be sent again', async (_, bytes) => {
  const { disk, events, send } = setUp();
  await send(1, 7, bytes);
  expect(await disk.list('snapshots')).toEqual([]);
  await send(2, 7);
  expect(events).toEqual(['aborted 1', expect.stringContaining('checksum'), 'received 2']);
});

test('a late disk error of a replaced snapshot does not discard its replacement', async () => {
  const { store, events, send } = setUp();
  const { create } = store;
  const stalled = Promise.withResolvers();
  store.create = (meta) => (meta.index === 7 ? stalled.promise : create(meta));
  await send(1, 7);
  await send(2, 8);
  stalled.reject(new Error('EIO'));
  await new Promise(setImmediate);
  expect(events).toEqual(['aborted 1', 'EIO', 'received 2']);
});
