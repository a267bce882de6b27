/** Offline inspection of a log must agree with opening it, for any corruption. */

import { describe, expect, it } from 'vitest';
import { encodePeers } from '../core/configuration.ts';
import { asIndex, asNodeId, asTerm, type EntryKind, type LogEntry } from '../core/entry.ts';
import { inspectLog } from '../inspect.ts';
import { type Integrity, integrityOf } from '../inspect-report.ts';
import type { Disk } from './disk.ts';
import { createMemoryDisk } from './memory-disk.ts';
import type { WalItem } from './record.ts';
import { Wal } from './wal.ts';

type Files = ReadonlyMap<string, Uint8Array>;

const peers = [{ id: asNodeId('a'), address: '127.0.0.1:1', isVoter: true }];

function entry(index: number, term: number, kind: EntryKind = 'command'): LogEntry {
  const data = kind === 'configuration' ? encodePeers(peers) : new TextEncoder().encode(`command ${index}`);
  return { index: asIndex(index), term: asTerm(term), kind, data };
}

const entries = (...list: LogEntry[]): WalItem => ({ kind: 'entries', entries: list });
const vote = (term: number): WalItem => ({
  kind: 'hard-state',
  hardState: { term: asTerm(term), vote: asNodeId('a') },
});

async function diskOf(files: Files): Promise<Disk> {
  const disk = createMemoryDisk();
  for (const [path, bytes] of files) {
    const file = await disk.create(path);
    await file.append(bytes);
  }
  return disk;
}

/** Writes five batches, which fill three segments at the default size. */
async function writeLog(segmentBytes = 150): Promise<Files> {
  const disk = createMemoryDisk();
  const wal = new Wal(disk, 'raft', segmentBytes);
  await wal.load();
  await wal.append([vote(1), entries(entry(1, 1, 'configuration'), entry(2, 1))]);
  await wal.append([entries(entry(3, 1), entry(4, 1)), { kind: 'commit', index: asIndex(3) }]);
  await wal.append([vote(2), entries(entry(4, 2), entry(5, 2))]);
  await wal.append([entries(entry(6, 2))]);
  await wal.append([entries(entry(7, 2)), { kind: 'commit', index: asIndex(6) }]);
  await wal.close();
  const files = new Map<string, Uint8Array>();
  for (const name of await disk.list('raft'))
    files.set(`raft/${name}`, (await disk.read(`raft/${name}`)) ?? new Uint8Array());
  return files;
}

async function inspected(files: Files) {
  const { segments, stored } = await inspectLog(await diskOf(files), 'raft');
  const defects = segments.flatMap((file) => file.defects.map((defect) => ({ path: file.path, ...defect })));
  return { soundness: integrityOf(defects), defects, stored };
}

/** Classifies the files by opening the log, which truncates a torn tail and rejects corruption. */
async function opened(files: Files): Promise<Integrity> {
  const disk = await diskOf(files);
  try {
    await new Wal(disk, 'raft', 150).load();
  } catch {
    return 'damaged';
  }
  for (const [path, bytes] of files)
    if ((await disk.read(path))?.length !== bytes.length) return 'repairable';
  return 'sound';
}

function changed(files: Files, path: string, change: (bytes: Uint8Array) => Uint8Array): Files {
  return new Map(
    [...files].map(([name, bytes]) => [name, name === path ? change(Uint8Array.from(bytes)) : bytes]),
  );
}

const flip = (offset: number, bit: number) => (bytes: Uint8Array) => {
  bytes[offset] = (bytes[offset] ?? 0) ^ (1 << bit);
  return bytes;
};

describe('an undamaged log', () => {
  it('is reported intact, with the same state as on load', async () => {
    const files = await writeLog();
    expect(files.size).toBe(3);
    const { defects, stored } = await inspected(files);
    expect(defects).toEqual([]);
    const loaded = await new Wal(await diskOf(files), 'raft', 150).load();
    const withoutCommands = loaded.entries.map((entry) =>
      entry.kind === 'command' ? { ...entry, data: new Uint8Array(0) } : entry,
    );
    expect(stored).toEqual({ ...loaded, entries: withoutCommands });
    expect(stored.entries.map(({ index, term }) => `${index}/${term}`)).toEqual([
      '1/1',
      '2/1',
      '3/1',
      '4/2',
      '5/2',
      '6/2',
      '7/2',
    ]);
  });

  it('summarizes each segment', async () => {
    const { segments } = await inspectLog(await diskOf(await writeLog()), 'raft');
    expect(segments.map(({ detail }) => detail)).toEqual([
      '1 batches, entries 1 to 2',
      '2 batches, entries 3 to 5',
      '2 batches, entries 6 to 7',
    ]);
  });

  it('may be empty or missing', async () => {
    expect((await inspected(new Map())).soundness).toBe('sound');
  });
});

describe('damage', () => {
  it('is classified as on load, for every bit flip in every segment', async () => {
    const files = await writeLog();
    const seen = new Set<Integrity>();
    for (const [path, bytes] of files) {
      for (let offset = 0; offset < bytes.length; offset++) {
        const damaged = changed(files, path, flip(offset, offset % 8));
        const { soundness, defects } = await inspected(damaged);
        expect(soundness, `${path} at ${offset}`).toBe(await opened(damaged));
        expect(soundness, `${path} at ${offset}`).not.toBe('sound');
        expect(defects[0]?.path).toBe(path);
        expect(defects[0]?.offset).toBeLessThanOrEqual(offset);
        seen.add(soundness);
      }
    }
    // No bytes are missing, so a crash cannot explain the damage.
    expect([...seen]).toEqual(['damaged']);
  });

  it('truncation at any length is a torn write in the last segment and corruption in earlier ones', async () => {
    const files = await writeLog();
    const paths = [...files.keys()];
    for (const [path, bytes] of files) {
      for (let length = 0; length < bytes.length; length++) {
        const cut = changed(files, path, (whole) => whole.subarray(0, length));
        const { soundness } = await inspected(cut);
        expect(soundness, `${path} cut to ${length}`).toBe(await opened(cut));
        if (path !== paths.at(-1) && length < 24) expect(soundness).toBe('damaged');
      }
    }
    const newest = paths[2] ?? '';
    const torn = await inspected(changed(files, newest, (whole) => whole.subarray(0, whole.length - 3)));
    expect(torn.defects).toMatchObject([
      { severity: 'repairable', what: expect.stringMatching(/^torn tail of/) },
    ]);
    expect(torn.stored.entries.at(-1)?.index).toBe(6);
  });

  it('reports a missing middle segment, swapped segments and an unknown version', async () => {
    const files = await writeLog();
    const [first = '', second = '', third = ''] = files.keys();
    const without = new Map([...files].filter(([path]) => path !== second));
    expect((await inspected(without)).defects).toMatchObject([
      { path: third, severity: 'damaged', offset: 0, what: 'segment 2 before it is missing' },
    ]);
    const swapped = new Map(files);
    swapped.set(first, files.get(second) ?? new Uint8Array());
    swapped.set(second, files.get(first) ?? new Uint8Array());
    expect((await inspected(swapped)).defects).toMatchObject([
      { path: first, what: 'is segment 2 by its header' },
      { path: second, what: 'is segment 1 by its header' },
    ]);
    const foreign = changed(files, first, () => new TextEncoder().encode('#!/bin/sh\necho this is no log\n'));
    expect((await inspected(foreign)).defects).toMatchObject([{ path: first, what: 'not a raft log file' }]);
  });

  it('lists every broken batch, not only the first', async () => {
    const files = await writeLog(10_000);
    const [path = ''] = files.keys();
    const length = files.get(path)?.length ?? 0;
    const { defects } = await inspected(
      changed(changed(files, path, flip(60, 0)), path, flip(length - 5, 0)),
    );
    expect(defects).toEqual([
      {
        path,
        severity: 'damaged',
        offset: 24,
        what: expect.stringMatching(/^checksum does not match \(\d+ bytes\)$/),
      },
      { path, severity: 'damaged', offset: expect.any(Number), what: expect.stringMatching(/^checksum/) },
    ]);
    expect(defects[1]?.offset).toBeGreaterThan(60);
  });
});
