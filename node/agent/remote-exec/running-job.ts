/** A running remote exec command: chunked output, keepalives and the exit code. */

import type { ChildProcess } from 'node:child_process';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Clock } from '../../../shared/env.ts';
import { killGroup, spawnGroup, userShell } from '../process-group.ts';
import type { Job } from './job.ts';

export interface RunningJob {
  /**
   * Returns the next chunk of output: at most 4 KiB, within 500 ms of its first byte. Returns an empty chunk
   * after `silenceMs` without output, and `ended` once the command has exited and all output was read.
   */
  next(clock: Clock, silenceMs: number): Promise<Uint8Array | 'ended'>;
  /** Resolves on exit, with 255 if a signal killed the command. */
  readonly exitCode: Promise<number>;
  /** Kills the command and its descendants. */
  kill(): void;
}

const CHUNK_BYTES = 4096;
const FLUSH_MS = 500;
/** Backpressure threshold for unread output. */
const MAX_UNREAD_BYTES = 16 * CHUNK_BYTES;
const EXIT_BY_SIGNAL = 255;

/** @throws the system's error when the command can't be started */
export async function startJob(job: Job): Promise<RunningJob> {
  if (job.kind === 'direct') return started(spawnGroup(job.args[0], job.args.slice(1)), nothingToRemove);
  const shell = userShell(process.env);
  if (job.kind === 'shell') return started(spawnGroup(job.command, [], { shell }), nothingToRemove);
  const folder = await mkdtemp(join(tmpdir(), 'rexec-'));
  const remove = () => rm(folder, { recursive: true, force: true });
  try {
    const path = join(folder, 'script');
    await writeFile(path, job.script, { mode: 0o750 });
    return await started(spawnGroup(path, [], { shell }), remove);
  } catch (error) {
    await remove();
    throw error;
  }
}

const nothingToRemove = () => Promise.resolve();

async function started(child: ChildProcess, remove: () => Promise<void>): Promise<RunningJob> {
  const output = collectOutput(child);
  const exitCode = new Promise<number>((resolve) => {
    child.once('close', (code) => {
      resolve(code ?? EXIT_BY_SIGNAL);
      // A script file that stays behind does no harm.
      void remove().catch(() => undefined);
    });
  });
  await new Promise((resolve, reject) => {
    child.once('spawn', resolve);
    child.once('error', reject);
  });
  return { next: output.next, exitCode, kill: () => killGroup(child) };
}

/** Invariant: the streams are paused exactly while more than MAX_UNREAD_BYTES are buffered. */
function collectOutput(child: ChildProcess): Pick<RunningJob, 'next'> {
  let unread: Uint8Array = new Uint8Array(0);
  let hasEnded = false;
  let wake = () => {};
  const streams = [child.stdout, child.stderr].filter((stream) => stream != null);
  for (const stream of streams) {
    stream.on('data', (chunk: Uint8Array) => {
      unread = unread.length === 0 ? chunk : Buffer.concat([unread, chunk]);
      if (unread.length > MAX_UNREAD_BYTES) for (const each of streams) each.pause();
      wake();
    });
  }
  child.once('close', () => {
    hasEnded = true;
    wake();
  });

  /** Resolves after `limitMs`, or earlier when the condition holds. */
  function until(clock: Clock, limitMs: number, isReached: () => boolean): Promise<void> {
    return new Promise((resolve) => {
      const done = () => {
        wake = () => {};
        timer.cancel();
        resolve();
      };
      const timer = clock.setTimer(limitMs, done);
      wake = () => {
        if (isReached()) done();
      };
      wake();
    });
  }

  return {
    async next(clock, silenceMs) {
      await until(clock, silenceMs, () => unread.length > 0 || hasEnded);
      if (unread.length > 0) await until(clock, FLUSH_MS, () => unread.length >= CHUNK_BYTES || hasEnded);
      if (unread.length === 0 && hasEnded) return 'ended';
      const chunk = unread.subarray(0, CHUNK_BYTES);
      unread = unread.subarray(chunk.length);
      if (unread.length <= MAX_UNREAD_BYTES) for (const stream of streams) stream.resume();
      return chunk;
    },
  };
}
