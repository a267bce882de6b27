/**
 * Locks a data directory to one agent, which listens on a Unix socket `agent.lock.<token>` inside it.
 *
 * The kernel closes the listener when the process dies, even by SIGKILL, so a socket that refuses connections
 * is stale. Unlike a PID file, this works between containers that share a volume but not a PID namespace. It
 * does not protect a network file system shared by several machines.
 *
 * On a file system without sockets, the lock is a regular file of that name, which its owner rewrites every half second.
 * The socket is then in `/tmp`, where it answers for a frozen owner. Another container sees only the file change.
 */

import { createHash } from 'node:crypto';
import { once } from 'node:events';
import {
  closeSync,
  lstatSync,
  mkdtempSync,
  openSync,
  readdirSync,
  realpathSync,
  renameSync,
  rmdirSync,
  rmSync,
  symlinkSync,
  unlinkSync,
  writeFileSync,
} from 'node:fs';
import { readFile, unlink } from 'node:fs/promises';
import { connect, createServer } from 'node:net';
import { join } from 'node:path';
import { type Env, pause, randomUuid, realEnv, repeat, type Timer } from '../../shared/env.ts';
import { ignoreAcceptErrors } from '../../shared/node/bind-tcp.ts';

const PREFIX = 'agent.lock.';
/** The portable limit on a socket path, including the NUL terminator. */
const MAX_SOCKET_PATH = 104;
const MAX_NAME = PREFIX.length + 36 + '.new'.length;
/** How long a contender has to respond or to yield. */
const CONTENTION_TIMEOUT_MS = 2000;
const POLL_MS = 10;
const SPARE_DIR = '/tmp';
const BEAT_MS = 500;
/** A lock file that has not changed for this long, and has no socket, is stale. */
const SILENCE_MS = 3000;

export interface DataDirLock {
  release(): Promise<void>;
}

/** Another agent holds the data directory lock. */
export class DataDirInUseError extends Error {
  override readonly name = 'DataDirInUseError';

  constructor(dataDir: string) {
    super(`data_dir ${JSON.stringify(dataDir)} is in use by another agent`);
  }
}

/**
 * The state of a lock socket. Its owner reports `held` or `wanted`. An owner that does not respond in time is
 * assumed to hold the lock. One that disconnects without responding is `unclear` and is probed again.
 */
type LockState = 'held' | 'wanted' | 'gone' | 'unclear';

/**
 * Locks the directory for this process.
 *
 * Each contender creates its own socket before it looks for others, so of any two at least one sees the
 * other. Among simultaneous contenders the lowest token wins. It waits until the higher ones yield, or until
 * one that checked earlier turns out to hold the lock.
 *
 * @throws DataDirInUseError, or the system error if the directory is not writable
 */
export async function lockDataDir(dataDir: string, env: Env): Promise<DataDirLock> {
  if (process.platform === 'win32') return lockWithPipe(dataDir);
  const name = PREFIX + randomUuid(env.random);
  let state: 'held' | 'wanted' = 'wanted';
  const release = await publishSocket(dataDir, name, () => state).catch(() =>
    // If the cause is not the lack of sockets, the file fails too.
    publishFile(dataDir, name, () => state, env),
  );
  try {
    await awaitContenders(dataDir, name, env);
  } catch (error) {
    await release();
    throw error;
  }
  state = 'held';
  return { release };
}

/** Whether a running agent holds the lock. */
export async function isInUse(dataDir: string): Promise<boolean> {
  if (process.platform === 'win32') return (await probeLock(pipeName(dataDir), undefined)) !== 'gone';
  for (const name of locksIn(dataDir)) if ((await stateOf(dataDir, name, undefined)) !== 'gone') return true;
  return false;
}

/** Resolves when no other process holds or contends for the lock. */
async function awaitContenders(dataDir: string, own: string, env: Env): Promise<void> {
  const endMs = env.clock.monotonicMs() + CONTENTION_TIMEOUT_MS;
  for (;;) {
    let isWaiting = false;
    for (const other of locksIn(dataDir)) {
      if (other === own) continue;
      const state = await stateOf(dataDir, other, env);
      // Names are never reused, so this cannot remove another process's live socket.
      if (state === 'gone') rmSync(join(dataDir, other), { force: true });
      else if (state === 'held' || (state === 'wanted' && other < own)) throw new DataDirInUseError(dataDir);
      else isWaiting = true;
    }
    if (!isWaiting) return;
    if (env.clock.monotonicMs() >= endMs) throw new DataDirInUseError(dataDir);
    await pause(env.clock, POLL_MS);
  }
}

function locksIn(dataDir: string): string[] {
  return readdirSync(dataDir).filter((name) => name.startsWith(PREFIX) && !name.endsWith('.new'));
}

/**
 * The socket gets its final name only once it is listening, so a refused connection always means a stale
 * lock.
 */
async function publishSocket(
  dataDir: string,
  name: string,
  state: () => string,
): Promise<DataDirLock['release']> {
  const server = createServer((socket) => {
    socket.on('error', () => {});
    // Close the connection, so that a peer cannot keep the server open.
    socket.end(state(), () => socket.destroy());
  });
  server.unref();
  ignoreAcceptErrors(server);
  await withSocketPath(
    dataDir,
    `${name}.new`,
    (path) =>
      new Promise<void>((resolve, reject) => {
        server.once('error', reject);
        server.listen(path, resolve);
      }),
  );
  renameSync(join(dataDir, `${name}.new`), join(dataDir, name));
  return async () => {
    rmSync(join(dataDir, name), { force: true });
    await new Promise<void>((resolve) => server.close(() => resolve()));
  };
}

async function publishFile(
  dataDir: string,
  name: string,
  state: () => string,
  env: Env,
): Promise<DataDirLock['release']> {
  const path = join(dataDir, name);
  // Without a writable `/tmp`, the file alone is the lock.
  const closeSocket = await publishSocket(SPARE_DIR, name, state).catch(() => undefined);
  let beats = 0;
  const beat = () => writeFileSync(path, `${state()} ${beats++}`);
  let timer: Timer | undefined;
  const release = async () => {
    timer?.cancel();
    rmSync(path, { force: true });
    await closeSocket?.();
  };
  try {
    beat();
  } catch (error) {
    await closeSocket?.();
    throw error;
  }
  timer = repeat(env.clock, BEAT_MS, () => {
    try {
      beat();
    } catch {
      // A full disk must not end the agent. The socket still answers, and the next beat tries again.
    }
  });
  return release;
}

/** @param env see `probeLock` */
async function stateOf(dataDir: string, name: string, env: Env | undefined): Promise<LockState> {
  const path = join(dataDir, name);
  const isFile = lstatSync(path, { throwIfNoEntry: false })?.isFile() === true;
  const state = await withSocketPath(isFile ? SPARE_DIR : dataDir, name, (socket) => probeLock(socket, env));
  if (!isFile || state !== 'gone') return state;
  // There is no socket in another container's `/tmp`.
  await unlink(join(SPARE_DIR, name)).catch(() => {});
  return watchFile(path, env ?? realEnv);
}

async function watchFile(path: string, { clock }: Env): Promise<LockState> {
  const read = () =>
    readFile(path, 'latin1').catch((error: Error) => (isDead(error) ? undefined : Promise.reject(error)));
  const first = await read();
  for (let waitedMs = 0; first !== undefined && waitedMs < SILENCE_MS; waitedMs += BEAT_MS) {
    await pause(clock, BEAT_MS);
    const now = await read();
    if (now === undefined) break;
    // The file is empty for an instant while it is rewritten.
    if (now !== first && now !== '') return now.startsWith('wanted') ? 'wanted' : 'held';
  }
  return 'gone';
}

/** @param env provides the response timeout. If undefined, any successful connection counts as `held`. */
function probeLock(path: string, env: Env | undefined): Promise<LockState> {
  return new Promise((resolve) => {
    const socket = connect(path);
    let received = '';
    const timer = env?.clock.setTimer(CONTENTION_TIMEOUT_MS, () => settle('held'));
    const settle = (state: LockState) => {
      timer?.cancel();
      socket.destroy();
      resolve(state);
    };
    socket.once('connect', () => {
      if (env === undefined) settle('held');
    });
    socket.on('data', (bytes) => {
      received += bytes.toString('latin1');
    });
    socket.once('end', () => settle(received === 'wanted' || received === 'held' ? received : 'unclear'));
    socket.once('error', (error) => settle(isDead(error) ? 'gone' : 'unclear'));
  });
}

/** The socket has no listener or no longer exists. */
function isDead(error: Error): boolean {
  return 'code' in error && (error.code === 'ECONNREFUSED' || error.code === 'ENOENT');
}

/** Calls `act` with a path to the socket that fits in a socket address. */
async function withSocketPath<T>(
  dataDir: string,
  name: string,
  act: (path: string) => Promise<T>,
): Promise<T> {
  const isShort = Buffer.byteLength(dataDir) + 1 + MAX_NAME < MAX_SOCKET_PATH;
  if (isShort) return act(join(dataDir, name));
  if (process.platform !== 'linux') return viaSymlink(dataDir, name, act);
  const handle = openSync(dataDir, 'r');
  try {
    return await act(`/proc/self/fd/${handle}/${name}`);
  } finally {
    closeSync(handle);
  }
}

async function viaSymlink<T>(dataDir: string, name: string, act: (path: string) => Promise<T>): Promise<T> {
  const target = realpathSync(dataDir);
  // Not `tmpdir()`: on macOS that path is itself too long.
  const parent = mkdtempSync('/tmp/proconsul-');
  const link = join(parent, 'data');
  try {
    symlinkSync(target, link);
    return await act(join(link, name)).finally(() => unlinkSync(link));
  } finally {
    rmdirSync(parent);
  }
}

/** Node has no socket files on Windows. A named pipe is created exclusively and disappears with its process. */
async function lockWithPipe(dataDir: string): Promise<DataDirLock> {
  const server = createServer((socket) => socket.destroy()).unref();
  ignoreAcceptErrors(server);
  await once(server.listen(pipeName(dataDir)), 'listening').catch((error: NodeJS.ErrnoException) => {
    throw error.code === 'EADDRINUSE' ? new DataDirInUseError(dataDir) : error;
  });
  return { release: () => new Promise((resolve) => server.close(() => resolve())) };
}

function pipeName(dataDir: string): string {
  const digest = createHash('sha256').update(realpathSync.native(dataDir)).digest('hex');
  return `\\\\.\\pipe\\proconsul-${digest}`;
}
