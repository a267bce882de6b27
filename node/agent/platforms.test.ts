/** The macOS and Windows branches, run with `process.platform` replaced. */

import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { realEnv } from '../../shared/env.ts';
import { isPosix } from '../../shared/testing/platform.ts';
import { createNodeDisk } from '../raft/wal/node-disk.ts';
import { DataDirInUseError, isInUse, lockDataDir } from './data-dir-lock.ts';
import { killGroup, spawnGroup } from './process-group.ts';

const originalDirectory = process.cwd();
let directory = '';
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'proconsul-platform-'));
});
afterEach(() => {
  vi.restoreAllMocks();
  vi.unstubAllEnvs();
  process.chdir(originalDirectory);
  rmSync(directory, { recursive: true });
});

const usePlatform = (name: NodeJS.Platform) => vi.spyOn(process, 'platform', 'get').mockReturnValue(name);

test.runIf(isPosix).each(['darwin', 'win32'] as const)(
  '%s: locks a data directory with a long path',
  async (platform) => {
    const dataDir = join(directory, 'd'.repeat(120));
    mkdirSync(dataDir);
    // Outside Windows, a pipe name is a relative socket path.
    process.chdir(directory);
    usePlatform(platform);
    const lock = await lockDataDir(dataDir, realEnv);
    expect(await isInUse(dataDir)).toBe(true);
    await expect(lockDataDir(`${dataDir}/.`, realEnv)).rejects.toThrow(DataDirInUseError);
    await lock.release();
    expect(await isInUse(dataDir)).toBe(false);
  },
);

test.runIf(isPosix)('only Windows skips the fsync of a directory', async () => {
  await using handle = await open(directory);
  vi.spyOn(Object.getPrototypeOf(handle), 'sync').mockRejectedValue(new Error('EPERM'));
  await expect(createNodeDisk().syncDirectory(directory)).rejects.toThrow('EPERM');
  usePlatform('win32');
  await expect(createNodeDisk().syncDirectory(directory)).resolves.toBeUndefined();
});

test.runIf(isPosix)('win32: kills a process tree with taskkill', async () => {
  writeFileSync(join(directory, 'taskkill'), '#!/bin/sh\necho "$@" >"$0.args"\n', { mode: 0o755 });
  vi.stubEnv('PATH', `${directory}:${process.env.PATH}`);
  usePlatform('win32');
  const child = spawnGroup('sleep', ['600']);
  killGroup(child);
  await once(child, 'exit');
  expect(readFileSync(join(directory, 'taskkill.args'), 'utf8')).toBe(`/pid ${child.pid} /t /f\n`);
});
