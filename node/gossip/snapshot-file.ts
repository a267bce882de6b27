/** Maintains the Serf snapshot file by appending events and compacting it periodically. */

import { type FileHandle, mkdir, open, readFile, rename, stat, writeFile } from 'node:fs/promises';
import { dirname } from 'node:path';
import type { Clock, Timer } from '../../shared/env.ts';
import { messageOf } from '../../shared/errors.ts';
import { joinHostPort } from '../../shared/formats/go-errors.ts';
import type { Logger } from '../../shared/log.ts';
import type { GossipSamples } from './gossip-metrics.ts';
import {
  compactSnapshot,
  isRecordable,
  replaySnapshot,
  type SnapshotClocks,
  type SnapshotContent,
  snapshotLine,
} from './serf/snapshot-lines.ts';
import type { GossipEvent, RecordedAddress } from './types.ts';

const FLUSH_INTERVAL_MS = 500;
const MIN_COMPACT_BYTES = 128 * 1024;
const BYTES_PER_NODE = 128;
const COMPACT_FACTOR = 2;
/** Limit on lines buffered for a slow disk. Beyond it, the file is rewritten from memory. */
const MAX_PENDING_BYTES = 1024 * 1024;
const MAX_FILE_BYTES = 64 * 1024 * 1024;

interface SnapshotDependencies {
  readonly clock: Clock;
  readonly log: Logger;
  readonly memberClock: () => bigint;
  readonly samples?: GossipSamples | undefined;
}

/**
 * Invariant: except after a leave, replaying the file and `#pending` yields `#content`. Writes are serialized
 * through `#writing`.
 */
export class SnapshotFile {
  /** The live members and clocks recorded by the previous run. */
  readonly previous: Pick<SnapshotContent, 'alive' | 'clocks'>;
  readonly #path: string;
  readonly #clock: Clock;
  readonly #log: Logger;
  readonly #memberClock: () => bigint;
  readonly #samples: GossipSamples | undefined;
  readonly #content: SnapshotContent;
  #handle: FileHandle | undefined;
  #bytes: number;
  #pending = '';
  #isLeaving = false;
  /** A write has failed, so the file lacks lines and its handle may be closed. */
  #isBroken = false;
  #timer: Timer | undefined;
  #writing: Promise<void> = Promise.resolve();

  private constructor(path: string, content: SnapshotContent, bytes: number, deps: SnapshotDependencies) {
    this.#path = path;
    this.#bytes = bytes;
    this.#clock = deps.clock;
    this.#log = deps.log;
    this.#memberClock = deps.memberClock;
    this.#samples = deps.samples;
    this.#content = content;
    this.previous = { alive: new Map(content.alive), clocks: { ...content.clocks } };
  }

  /** @throws Error when the file cannot be read or opened for writing */
  static async open(
    path: string,
    rejoinAfterLeave: boolean,
    deps: SnapshotDependencies,
  ): Promise<SnapshotFile> {
    await mkdir(dirname(path), { recursive: true });
    const text = await readIfExists(path);
    const content = replaySnapshot(text, rejoinAfterLeave);
    const file = new SnapshotFile(path, content, Buffer.byteLength(text), deps);
    file.#handle = await open(path, 'a', 0o600);
    return file;
  }

  /** @returns undefined if the member is unknown or was seen to fail or leave */
  addressOf(name: string): RecordedAddress | undefined {
    const { alive, beforeLeave } = this.#content;
    const address = alive.get(name) ?? beforeLeave.get(name);
    return address === undefined ? undefined : { address, isBeforeLeave: !alive.has(name) };
  }

  record(event: GossipEvent): void {
    if (event.kind === 'user') {
      this.#recordClock('event', event.lTime);
      return;
    }
    // A leave clears the recorded members, and later events must not add them back.
    if (this.#isLeaving || event.kind === 'member-update' || event.kind === 'member-reap') return;
    for (const { name, address, port } of event.members) {
      if (!isRecordable(name)) continue;
      if (event.kind === 'member-join') {
        const at = joinHostPort(address, port);
        this.#content.alive.set(name, at);
        this.#append(snapshotLine.alive(name, at));
      } else {
        this.#content.alive.delete(name);
        this.#content.beforeLeave.delete(name);
        this.#append(snapshotLine.notAlive(name));
      }
    }
    this.#recordMemberClock();
  }

  recordQuery(lTime: bigint): void {
    this.#recordClock('query', lTime);
  }

  /** Writes the pending lines and the member clock within the flush interval. */
  scheduleFlush(): void {
    if (this.#timer !== undefined) return;
    this.#timer = this.#clock.setTimer(FLUSH_INTERVAL_MS, async () => {
      this.#recordMemberClock();
      await this.#flush(false);
      this.#timer = undefined;
      if (this.#handle === undefined) return;
      this.#recordMemberClock();
      if (this.#pending !== '' || this.#isBroken) this.scheduleFlush();
    });
  }

  /** Durably records a graceful leave, so that the next start does not rejoin automatically. */
  async leave(): Promise<void> {
    this.#isLeaving = true;
    this.#recordMemberClock();
    this.#append(snapshotLine.leave());
    await this.#flush(true);
  }

  async close(): Promise<void> {
    this.#recordMemberClock();
    this.#timer?.cancel();
    await this.#flush(true);
    await this.#handle?.close();
    this.#handle = undefined;
  }

  #recordMemberClock(): void {
    this.#recordClock('member', this.#memberClock() - 1n);
  }

  #recordClock(kind: keyof SnapshotClocks, time: bigint): void {
    if (time <= this.#content.clocks[kind]) return;
    this.#content.clocks[kind] = time;
    this.#append(snapshotLine.clock(kind, time));
  }

  #append(line: string): void {
    if (this.#pending.length + line.length <= MAX_PENDING_BYTES) this.#pending += line;
    else this.#bytes = Number.POSITIVE_INFINITY;
    this.scheduleFlush();
  }

  #flush(durably: boolean): Promise<void> {
    if (this.#pending === '' && !this.#isBroken && !durably) return this.#writing;
    this.#writing = this.#writing
      .then(() => this.#write(durably))
      .catch((thrown: unknown) => {
        const error = messageOf(thrown);
        if (!this.#isBroken) this.#log.error('serf: Failed to update snapshot', { error });
        this.#isBroken = true;
      });
    return this.#writing;
  }

  async #write(durably: boolean): Promise<void> {
    const text = this.#pending;
    this.#pending = '';
    if (this.#handle === undefined) return;
    if (text !== '' && !this.#isBroken) {
      const startMs = this.#clock.monotonicMs();
      await this.#handle.appendFile(text);
      this.#samples?.append.add(this.#clock.monotonicMs() - startMs);
    }
    this.#bytes += Buffer.byteLength(text);
    const limit = Math.max(MIN_COMPACT_BYTES, this.#content.alive.size * BYTES_PER_NODE * COMPACT_FACTOR);
    if (this.#bytes > limit || this.#isBroken) await this.#compact();
    this.#isBroken = false;
    if (durably) await this.#handle.sync();
  }

  async #compact(): Promise<void> {
    const startMs = this.#clock.monotonicMs();
    const text = compactSnapshot(this.#content) + (this.#isLeaving ? snapshotLine.leave() : '');
    const temporaryPath = `${this.#path}.compact`;
    await writeFile(temporaryPath, text, { mode: 0o600, flush: true });
    // Windows cannot replace an open file.
    await this.#handle?.close();
    try {
      await rename(temporaryPath, this.#path);
    } finally {
      this.#handle = await open(this.#path, 'a', 0o600);
    }
    this.#bytes = Buffer.byteLength(text);
    this.#samples?.compact.add(this.#clock.monotonicMs() - startMs);
  }
}

async function readIfExists(path: string): Promise<string> {
  try {
    const { size } = await stat(path);
    if (size > MAX_FILE_BYTES)
      throw new Error(`snapshot file ${path} is larger than ${MAX_FILE_BYTES} bytes`);
    return await readFile(path, 'utf8');
  } catch (thrown) {
    if (thrown instanceof Error && 'code' in thrown && thrown.code === 'ENOENT') return '';
    throw thrown;
  }
}
