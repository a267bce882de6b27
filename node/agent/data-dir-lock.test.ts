/** The data directory lock is exclusive and lasts exactly as long as its holder. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, onTestFinished, test } from 'vitest';
import { realEnv } from '../../shared/env.ts';
import { isPosix } from '../../shared/testing/platform.ts';
import { DataDirInUseError, isInUse, lockDataDir } from './data-dir-lock.ts';

let dataDir = '';
beforeEach(() => {
  dataDir = mkdtempSync(join(tmpdir(), 'proconsul-lock-'));
});
afterEach(() => rmSync(dataDir, { recursive: true, force: true }));

/** Another process that holds the directory until it is killed. */
async function holder(directory: string, prelude = '') {
  const module = new URL('./data-dir-lock.ts', import.meta.url).href;
  const environment = new URL('../../shared/env.ts', import.meta.url).href;
  const program = `${prelude}
    const { lockDataDir } = await import(${JSON.stringify(module)});
    const { realEnv } = await import(${JSON.stringify(environment)});
    console.log(await lockDataDir(${JSON.stringify(directory)}, realEnv).then(() => 'held', (error) => error.name));
    process.stdin.resume();`;
  const child = spawn(process.execPath, ['--input-type=module', '-e', program], {
    stdio: ['pipe', 'pipe', 'inherit'],
  });
  onTestFinished(() => void child.kill('SIGKILL'));
  const [outcome] = await once(child.stdout, 'data');
  return Object.assign(child, { outcome: String(outcome).trim() });
}

/** Makes a process fail to create sockets under a path, as on FAT or a virtual machine's shared folder. */
const withoutSockets = (under: string) => `
  const { Server } = await import('node:net');
  const { listen } = Server.prototype;
  Server.prototype.listen = function (path, ...rest) {
    if (!path.startsWith(${JSON.stringify(under)})) return listen.call(this, path, ...rest);
    process.nextTick(() => this.emit('error', Object.assign(new Error('listen ENOTSUP'), { code: 'ENOTSUP' })));
    return this;
  };`;

test('rejects a second holder until the first releases', async () => {
  const first = await lockDataDir(dataDir, realEnv);
  expect(await isInUse(dataDir)).toBe(true);
  await expect(lockDataDir(dataDir, realEnv)).rejects.toThrow(DataDirInUseError);
  await expect(lockDataDir(dataDir, realEnv)).rejects.toThrow(
    `data_dir ${JSON.stringify(dataDir)} is in use by another agent`,
  );
  await first.release();
  expect(await isInUse(dataDir)).toBe(false);
  expect(readdirSync(dataDir)).toEqual([]);
  await (await lockDataDir(dataDir, realEnv)).release();
});

test('is free at once when its holder was killed', async () => {
  const child = await holder(dataDir);
  expect(await isInUse(dataDir)).toBe(true);
  await expect(lockDataDir(dataDir, realEnv)).rejects.toThrow(DataDirInUseError);
  child.kill('SIGKILL');
  await once(child, 'exit');
  expect(await isInUse(dataDir)).toBe(false);
  expect(readdirSync(dataDir)).toHaveLength(isPosix ? 1 : 0);
  const next = await lockDataDir(dataDir, realEnv);
  expect(await isInUse(dataDir)).toBe(true);
  await next.release();
});

test('exactly one of many contenders takes over a stale lock', async () => {
  const child = await holder(dataDir);
  child.kill('SIGKILL');
  await once(child, 'exit');
  const results = await Promise.allSettled(Array.from({ length: 8 }, () => lockDataDir(dataDir, realEnv)));
  const winners = results.filter((result) => result.status === 'fulfilled');
  expect(winners).toHaveLength(1);
  for (const result of results)
    if (result.status === 'rejected') expect(result.reason).toBeInstanceOf(DataDirInUseError);
  await winners[0]?.value.release();
});

test.runIf(process.platform === 'linux')(
  'works in a directory whose path exceeds the socket address limit',
  async () => {
    const deep = join(dataDir, 'd'.repeat(100), 'e'.repeat(100));
    mkdirSync(deep, { recursive: true });
    const first = await lockDataDir(deep, realEnv);
    expect(await isInUse(deep)).toBe(true);
    await expect(lockDataDir(deep, realEnv)).rejects.toThrow(DataDirInUseError);
    await first.release();
    expect(await isInUse(deep)).toBe(false);
  },
);

test.runIf(isPosix).each([
  ['a frozen holder', () => dataDir, 'SIGSTOP'],
  ['a holder that has no other place for a socket', () => '/', 'SIGCONT'],
])('a file system without sockets admits one agent, beside %s', async (_, under, signal) => {
  const start = () => holder(dataDir, withoutSockets(under()));
  const first = await start();
  expect(first.outcome).toBe('held');
  first.kill(signal);
  expect((await start()).outcome).toBe('DataDirInUseError');
  expect(await isInUse(dataDir)).toBe(true);
  first.kill('SIGKILL');
  await once(first, 'exit');
  expect((await start()).outcome).toBe('held');
  expect(readdirSync(dataDir)).toHaveLength(1);
});
