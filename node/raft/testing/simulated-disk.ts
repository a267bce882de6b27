/**
 * A simulated disk with latency, I/O errors, limited space, and crashes that lose or tear unsynced writes.
 */

import type { Clock, Random } from '../../../shared/env.ts';
import { randomInt, sleep } from '../../../shared/env.ts';
import type { AppendFile, Disk } from '../wal/disk.ts';

interface SimulatedFile {
  /** The contents visible to readers. */
  current: Uint8Array;
  /** The contents guaranteed to survive a crash. */
  durable: Uint8Array;
}

type DirectoryChange = (names: Map<string, SimulatedFile>) => void;

export interface SimulatedDiskOptions {
  readonly clock: Clock;
  readonly random: Random;
  /** Each call takes a random time up to this; 0 does not wait at all. */
  readonly maxDelayMs?: number;
}

/** The contents of every file, by path. */
export type DiskImage = ReadonlyMap<string, Uint8Array>;

const SECTOR_BYTES = 512;

/**
 * Storage that outlives a process. `connect` returns a server's handle. `crash` invalidates all handles:
 * their calls never return, and unsynced data is randomly kept, lost or torn.
 *
 * Invariant: applying `#changes` to `#durableNames` yields `#names`.
 */
export class SimulatedDisk {
  readonly #options: SimulatedDiskOptions;
  #names = new Map<string, SimulatedFile>();
  #durableNames = new Map<string, SimulatedFile>();
  #changes: DirectoryChange[] = [];
  #epoch = 0;
  /** How many syncs succeed before one fails; undefined: all do. */
  #syncsUntilFailure: number | undefined;
  #limitBytes: number | undefined;
  /** How many opens succeed before all fail; undefined: all do. */
  #opensLeft: number | undefined;
  #isStuck = false;
  readonly #stuck: (() => void)[] = [];
  #syncDelayMs: readonly [number, number] | undefined;

  constructor(options: SimulatedDiskOptions) {
    this.#options = options;
  }

  /** The sync after the next `count` fails; a crash ends the fault. */
  failSyncAfter(count: number): void {
    this.#syncsUntilFailure = count;
  }

  /** Limits free space to `bytes` until the next crash. */
  fillUpAfter(bytes: number): void {
    this.#limitBytes = this.#used() + bytes;
  }

  /** Removes the space limit. */
  freeSpace(): void {
    this.#limitBytes = undefined;
  }

  /** After the next `count`, every call that needs a file descriptor fails, until `freeDescriptors` or a crash. */
  runOutOfDescriptorsAfter(count: number): void {
    this.#opensLeft = count;
  }

  freeDescriptors(): void {
    this.#opensLeft = undefined;
  }

  /** Syncs do not return, until `unstick` or a crash. */
  stick(): void {
    this.#isStuck = true;
  }

  unstick(): void {
    this.#isStuck = false;
    for (const resume of this.#stuck.splice(0)) resume();
  }

  /** Each sync takes a random time in this range, also after a crash. Undefined ends the fault. */
  delaySyncs(rangeMs: readonly [min: number, max: number] | undefined): void {
    this.#syncDelayMs = rangeMs;
  }

  /** Contents as readers see them, for assertions and for damaging them. */
  contents(path: string): Uint8Array | undefined {
    return this.#names.get(path)?.current;
  }

  paths(): readonly string[] {
    return [...this.#names.keys()].sort();
  }

  /** Creates a file with durable contents. */
  plant(path: string, bytes: Uint8Array): void {
    const file = { current: bytes, durable: bytes };
    this.#names.set(path, file);
    this.#durableNames.set(path, file);
  }

  /** Copies the files as a snapshot of the volume would. */
  image(): DiskImage {
    return new Map([...this.#names].map(([path, { current }]) => [path, current.slice()]));
  }

  /** Replaces all files, and invalidates all handles. An empty image wipes the disk. */
  revert(image: DiskImage): void {
    this.crash();
    this.#names.clear();
    this.#durableNames.clear();
    for (const [path, bytes] of image) this.plant(path, bytes.slice());
  }

  crash(): void {
    const { random } = this.#options;
    this.#epoch++;
    this.#syncsUntilFailure = undefined;
    this.#limitBytes = undefined;
    this.#opensLeft = undefined;
    this.#isStuck = false;
    this.#stuck.length = 0;
    // Directories are journaled, so a prefix of their changes survives.
    const retained = randomInt(random, this.#changes.length + 1);
    for (const change of this.#changes.slice(0, retained)) change(this.#durableNames);
    this.#changes = [];
    this.#names = new Map(this.#durableNames);
    for (const file of new Set(this.#names.values())) {
      file.current = afterCrash(file, random);
      file.durable = file.current;
    }
  }

  connect(): Disk {
    const epoch = this.#epoch;
    const call = <T>(action: () => T | Promise<T>): Promise<T> => this.#call(epoch, action);
    const opening = <T>(path: string, action: () => T): Promise<T> =>
      call(() => {
        this.#countOpen(path);
        return action();
      });
    return {
      list: (directory) => opening(directory, () => this.#list(directory)),
      makeDirectory: () => call(() => {}),
      read: (path) => opening(path, () => this.#names.get(path)?.current.slice()),
      readAt: (path, offset, length) =>
        opening(path, () => this.#existing(path).current.slice(offset, offset + length)),
      create: (path) => opening(path, () => this.#create(path, epoch)),
      open: (path) => opening(path, () => this.#appendFile(path, this.#existing(path), epoch)),
      truncate: (path, size) =>
        opening(path, () => {
          const file = this.#existing(path);
          file.current = file.current.slice(0, size);
          file.durable = file.current;
        }),
      rename: (from, to) => call(() => this.#change((names) => renameIn(names, from, to))),
      remove: (path) =>
        call(() => {
          if (this.#list(path).length > 0) this.#countOpen(path);
          this.#change((names) => removeIn(names, path));
        }),
      syncDirectory: (directory) => this.#sync(epoch, () => this.#syncDirectory(directory)),
    };
  }

  #sync<T>(epoch: number, action: () => T | Promise<T>): Promise<T> {
    if (this.#syncDelayMs === undefined) return this.#call(epoch, action);
    const [minMs, maxMs] = this.#syncDelayMs;
    const { clock, random } = this.#options;
    return sleep(clock, minMs + random.next() * (maxMs - minMs)).then(() => this.#call(epoch, action));
  }

  #call<T>(epoch: number, action: () => T | Promise<T>): Promise<T> {
    const { clock, random, maxDelayMs = 0 } = this.#options;
    return new Promise((resolve, reject) => {
      const finish = () => {
        if (epoch !== this.#epoch) return;
        try {
          resolve(action());
        } catch (error) {
          reject(error);
        }
      };
      if (maxDelayMs === 0) finish();
      else clock.setTimer(random.next() * maxDelayMs, finish);
    });
  }

  #list(directory: string): readonly string[] {
    const names = new Set<string>();
    for (const path of this.#names.keys())
      if (path.startsWith(`${directory}/`)) names.add(path.slice(directory.length + 1).split('/')[0] ?? '');
    return [...names].sort();
  }

  #existing(path: string): SimulatedFile {
    const file = this.#names.get(path);
    if (file === undefined) throw new Error(`ENOENT: no such file or directory, open '${path}'`);
    return file;
  }

  #create(path: string, epoch: number): AppendFile {
    const file = { current: new Uint8Array(0), durable: new Uint8Array(0) };
    this.#change((names) => names.set(path, file));
    return this.#appendFile(path, file, epoch);
  }

  #appendFile(path: string, file: SimulatedFile, epoch: number): AppendFile {
    const append = (bytes: Uint8Array) => {
      // From here on the bytes may be persisted, even if the call never returns.
      if (epoch === this.#epoch) {
        const room = (this.#limitBytes ?? Number.POSITIVE_INFINITY) - this.#used();
        // As on a real disk, a partial write precedes the failure.
        file.current = joined(file.current, bytes.subarray(0, Math.max(0, Math.min(bytes.length, room))));
        if (bytes.length > room) return this.#call(epoch, () => Promise.reject(diskFull(path)));
      }
      return this.#call(epoch, () => {});
    };
    const sync = () => {
      const synced = file.current;
      return this.#sync(epoch, () => {
        this.#countSync(path);
        const makeDurable = () => {
          if (synced.length > file.durable.length) file.durable = synced;
        };
        if (!this.#isStuck) return makeDurable();
        return new Promise<void>((resolve) => this.#stuck.push(resolve)).then(makeDurable);
      });
    };
    return {
      append,
      sync,
      appendDurably: async (bytes) => {
        await append(bytes);
        await sync();
      },
      close: () => this.#call(epoch, () => {}),
    };
  }

  #countOpen(path: string): void {
    if (this.#opensLeft === undefined) return;
    if (this.#opensLeft === 0) throw tooManyOpenFiles(path);
    this.#opensLeft--;
  }

  #countSync(path: string): void {
    if (this.#syncsUntilFailure === undefined) return;
    if (this.#syncsUntilFailure === 0) throw new Error(`EIO: i/o error, fdatasync '${path}'`);
    this.#syncsUntilFailure--;
  }

  #change(change: DirectoryChange): void {
    change(this.#names);
    this.#changes.push(change);
  }

  /** Journaled: making one directory durable makes all earlier changes durable. */
  #syncDirectory(directory: string): void {
    this.#countOpen(directory);
    for (const change of this.#changes) change(this.#durableNames);
    this.#changes = [];
  }

  #used(): number {
    let bytes = 0;
    for (const file of this.#names.values()) bytes += file.current.length;
    return bytes;
  }
}

function diskFull(path: string): Error {
  return Object.assign(new Error(`ENOSPC: no space left on device, write '${path}'`), { code: 'ENOSPC' });
}

function tooManyOpenFiles(path: string): Error {
  const error = new Error(`EMFILE: too many open files, open '${path}'`);
  return Object.assign(error, { code: 'EMFILE', syscall: 'open' });
}

/** Returns the synced bytes plus a random prefix of the unsynced ones, possibly with one zeroed sector. */
function afterCrash(file: SimulatedFile, random: Random): Uint8Array {
  const extra = file.current.length - file.durable.length;
  if (extra <= 0) return file.durable;
  const choice = random.next();
  const retained = choice < 0.3 ? 0 : choice < 0.5 ? extra : randomInt(random, extra + 1);
  const bytes = file.current.slice(0, file.durable.length + retained);
  if (retained > 0 && random.next() < 0.3) {
    const at = file.durable.length + randomInt(random, retained);
    const sector = Math.floor(at / SECTOR_BYTES) * SECTOR_BYTES;
    bytes.fill(0, Math.max(sector, file.durable.length), Math.min(bytes.length, sector + SECTOR_BYTES));
  }
  return bytes;
}

/** Concatenates into a plain Uint8Array, because a Buffer's `slice` would share memory. */
function joined(before: Uint8Array, bytes: Uint8Array): Uint8Array {
  const whole = new Uint8Array(before.length + bytes.length);
  whole.set(before);
  whole.set(bytes, before.length);
  return whole;
}

function renameIn(names: Map<string, SimulatedFile>, from: string, to: string): void {
  for (const [path, file] of [...names]) {
    if (path !== from && !path.startsWith(`${from}/`)) continue;
    names.delete(path);
    names.set(to + path.slice(from.length), file);
  }
}

function removeIn(names: Map<string, SimulatedFile>, path: string): void {
  for (const known of [...names.keys()])
    if (known === path || known.startsWith(`${path}/`)) names.delete(known);
}
