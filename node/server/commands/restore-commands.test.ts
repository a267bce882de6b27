import { deflateRawSync } from 'node:zlib';
import { describe, expect, test } from 'vitest';
import type { Steps } from '../../lib/steps.ts';
import type { LogIndex, Term } from '../../raft/types.ts';
import { kvGet, kvList } from '../../rpc/endpoints.ts';
import { topic } from '../../state/topics.ts';
import { Harness, streamOf } from '../testing/harness.ts';
import { encodeCommand } from './commands.ts';
import { abortRestore, beginRestore, finishRestore, restorePiece } from './restore-commands.ts';

function put(harness: Harness, key: string, value: string): void {
  const fields = { flags: 0, index: 0, session: '' };
  harness.apply({ type: 'kv', verb: 'set', key, value: Buffer.from(value), ...fields });
}

function texts(harness: Harness): string[] {
  return harness
    .value(kvList, { prefix: '' })
    .map(({ Key, Value }) => `${Key}=${Buffer.from(String(Value), 'base64').toString()}`);
}

/** A state with `count` keys, as bytes, and its index. */
async function saved(count: number): Promise<{ bytes: Buffer; index: number }> {
  const harness = new Harness(5);
  for (let i = 0; i < count; i++) put(harness, `k${i}`, `saved ${i}`);
  return { bytes: await harness.snapshot(), index: harness.index };
}

function pieces(bytes: Buffer, size: number): Buffer[] {
  const count = Math.ceil(bytes.length / size);
  return Array.from({ length: count }, (_, i) => bytes.subarray(i * size, (i + 1) * size));
}

function upload(harness: Harness, id: string, parts: readonly Buffer[]): unknown[] {
  return [
    harness.apply(beginRestore({ id })),
    ...parts.map((part, i) => harness.apply(restorePiece({ id, sequence: i, bytes: deflateRawSync(part) }))),
  ];
}

describe('a restore through the log', () => {
  test('takes effect atomically when it finishes', async () => {
    const { bytes, index } = await saved(3);
    const parts = pieces(bytes, 40);
    expect(parts.length).toBeGreaterThan(3);
    const harness = new Harness();
    put(harness, 'mine', '1');
    expect(upload(harness, 'r', parts).every((result) => result === true)).toBe(true);
    put(harness, 'between', '2');
    expect(texts(harness)).toEqual(['between=2', 'mine=1']);
    expect(harness.store.pendingRestore).toBe('r');
    const { index: restoredAt } = harness.apply(
      finishRestore({ id: 'r', pieces: parts.length, snapshotIndex: index }),
    );
    expect(texts(harness)).toEqual(['k0=saved 0', 'k1=saved 1', 'k2=saved 2']);
    expect(harness.store.pendingRestore).toBe(undefined);
    expect(restoredAt).toBe(harness.index + harness.store.indexOffset);
  });

  test('preserves record indexes and never lowers a response index', async () => {
    const { bytes, index } = await saved(2);
    const harness = new Harness();
    for (let i = 0; i < 50; i++) put(harness, 'k0', `mine ${i}`);
    const seen = harness.read(kvGet, { key: 'k0' }).index;
    expect(seen).toBeGreaterThan(index);
    let woken = 0;
    harness.store.watches.watch([topic.kvKey('k0')], () => woken++);
    harness.store.watches.watch([topic.nodes], () => woken++);
    upload(harness, 'r', [bytes]);
    expect(woken).toBe(0);
    const { index: restoredAt } = harness.apply(finishRestore({ id: 'r', pieces: 1, snapshotIndex: index }));
    expect(woken).toBe(2);
    const found = harness.read(kvGet, { key: 'k0' });
    expect(found.index).toBe(restoredAt);
    expect(restoredAt).toBeGreaterThan(seen);
    expect(found.value[0]?.ModifyIndex).toBeLessThan(index);
    put(harness, 'k0', 'later');
    expect(harness.read(kvGet, { key: 'k0' }).index).toBeGreaterThan(restoredAt);
    expect(harness.read(kvGet, { key: 'none' }).index).toBeGreaterThanOrEqual(restoredAt);
  });

  test('into a younger cluster: later changes have higher indexes than anything restored', async () => {
    const { bytes, index } = await saved(500);
    const harness = new Harness();
    upload(harness, 'r', [bytes]);
    expect(harness.apply(finishRestore({ id: 'r', pieces: 1, snapshotIndex: index })).index).toBe(index + 1);
    put(harness, 'k7', 'new');
    const [entry] = harness.value(kvGet, { key: 'k7' });
    expect(entry?.ModifyIndex).toBe(index + 2);
    expect(entry?.CreateIndex).toBeLessThan(index);
    const again = new Harness(9);
    await again.machine.restore(streamOf(await harness.snapshot()));
    expect(again.store.indexOffset).toBe(harness.store.indexOffset);
    put(again, 'k7', 'newer');
    expect(again.read(kvGet, { key: 'k7' }).index).toBeGreaterThan(index);
  });

  test('resumes from a Raft snapshot taken midway', async () => {
    const { bytes, index } = await saved(4);
    const parts = pieces(bytes, 30);
    const half = Math.floor(parts.length / 2);
    const [one, other] = [new Harness(), new Harness()];
    for (const harness of [one, other]) {
      put(harness, 'mine', '1');
      upload(harness, 'r', parts.slice(0, half));
    }
    // The other server already has some chunks, which must not be counted twice.
    await other.machine.restore(streamOf(await one.snapshot()));
    const early = encodeCommand(restorePiece({ id: 'r', sequence: half + 1, bytes: parts[half] as Buffer }));
    const steps = other.machine.apply(early, other.index as LogIndex, 1 as Term) as Steps<unknown>;
    let count = 1;
    while (steps.next().done !== true) count++;
    expect(count).toBe(half);
    for (const harness of [one, other]) {
      for (const [i, part] of parts.slice(half).entries())
        expect(
          harness.apply(restorePiece({ id: 'r', sequence: half + i, bytes: deflateRawSync(part) })),
        ).toBe(true);
      harness.apply(finishRestore({ id: 'r', pieces: parts.length, snapshotIndex: index }));
    }
    expect(texts(other)).toEqual(texts(one));
    expect(await other.snapshot()).toEqual(await one.snapshot());
  });

  test.each<[string, (parts: Buffer[], index: number) => Parameters<Harness['apply']>[0][], string]>([
    [
      'a piece that is missing',
      (parts, index) => [
        beginRestore({ id: 'r' }),
        restorePiece({ id: 'r', sequence: 1, bytes: deflateRawSync(parts[1] ?? '') }),
        finishRestore({ id: 'r', pieces: 2, snapshotIndex: index }),
      ],
      'restore has 0 pieces instead of 2',
    ],
    [
      'a truncated state',
      (parts, index) => [
        beginRestore({ id: 'r' }),
        restorePiece({ id: 'r', sequence: 0, bytes: deflateRawSync(Buffer.concat(parts).subarray(0, -3)) }),
        finishRestore({ id: 'r', pieces: 1, snapshotIndex: index }),
      ],
      'stream ends within a frame',
    ],
    [
      'an invalid state',
      (_parts, index) => [
        beginRestore({ id: 'r' }),
        restorePiece({ id: 'r', sequence: 0, bytes: deflateRawSync(Buffer.from([0, 0, 0, 1, 5])) }),
        finishRestore({ id: 'r', pieces: 1, snapshotIndex: index }),
      ],
      'state snapshot: not a Proconsul snapshot',
    ],
    [
      'uncompressed bytes',
      (parts, index) => [
        beginRestore({ id: 'r' }),
        restorePiece({ id: 'r', sequence: 0, bytes: Buffer.concat([Buffer.from([0xff]), ...parts]) }),
        finishRestore({ id: 'r', pieces: 1, snapshotIndex: index }),
      ],
      'invalid',
    ],
    [
      'another restore that has begun since',
      (parts, index) => [
        beginRestore({ id: 'r' }),
        restorePiece({ id: 'r', sequence: 0, bytes: deflateRawSync(Buffer.concat(parts)) }),
        beginRestore({ id: 's' }),
        finishRestore({ id: 'r', pieces: 1, snapshotIndex: index }),
      ],
      'this restore is not in progress',
    ],
    [
      'an abort',
      (parts, index) => [
        beginRestore({ id: 'r' }),
        restorePiece({ id: 'r', sequence: 0, bytes: deflateRawSync(Buffer.concat(parts)) }),
        abortRestore({ id: 'r' }),
        finishRestore({ id: 'r', pieces: 1, snapshotIndex: index }),
      ],
      'this restore is not in progress',
    ],
    [
      'an index out of range',
      (parts) => [
        beginRestore({ id: 'r' }),
        restorePiece({ id: 'r', sequence: 0, bytes: deflateRawSync(Buffer.concat(parts)) }),
        finishRestore({ id: 'r', pieces: 1, snapshotIndex: 2 ** 53 - 1 }),
      ],
      'state snapshot: its index is out of range',
    ],
  ])('%s: the state is unchanged, and a new restore works', async (_, commandsOf, refusal) => {
    const { bytes, index } = await saved(3);
    const harness = new Harness();
    put(harness, 'mine', '1');
    const results = commandsOf(pieces(bytes, 50), index).map((command) => harness.apply(command));
    expect(results.at(-1)).toEqual({ refused: expect.stringContaining(refusal) });
    expect(texts(harness)).toEqual(['mine=1']);
    upload(harness, 'again', [bytes]);
    harness.apply(finishRestore({ id: 'again', pieces: 1, snapshotIndex: index }));
    expect(texts(harness)).toHaveLength(3);
  });

  test('an abort with another ID is ignored', async () => {
    const { bytes, index } = await saved(1);
    const harness = new Harness();
    upload(harness, 'r', [bytes]);
    harness.apply(abortRestore({ id: 's' }));
    harness.apply(finishRestore({ id: 'r', pieces: 1, snapshotIndex: index }));
    expect(texts(harness)).toEqual(['k0=saved 0']);
  });
});
