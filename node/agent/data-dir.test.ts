/** Startup error messages for an unusable data directory. */

import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { isPosix } from '../../shared/testing/platform.ts';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { ensureDataDir, startFailure } from './data-dir.ts';
import { resolveNodeId } from './node-id.ts';

let root = '';
beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), 'proconsul-data-dir-'));
});
afterEach(() => rmSync(root, { recursive: true, force: true }));

const systemError = (code: string, syscall: string) =>
  Object.assign(new Error(`${code}: text, ${syscall}`), { code, syscall });

test("creates a missing directory and rejects a file with Consul's message", () => {
  ensureDataDir(join(root, 'a', 'b'));
  expect(readdirSync(root)).toEqual(['a']);
  const file = join(root, 'file');
  writeFileSync(file, '');
  expect(() => ensureDataDir(file)).toThrow(`data_dir ${JSON.stringify(file)} is not a directory`);
  // Windows reports a path below a file as missing.
  if (isPosix)
    expect(() => ensureDataDir(join(file, 'below'))).toThrow(`data_dir "${file}/below" is not a directory`);
});

test.runIf(isPosix)('fails instead of hanging when a directory cannot be created', () => {
  const link = join(root, 'link');
  symlinkSync(join(root, 'unplugged'), link);
  expect(() => ensureDataDir(join(link, 'below'))).toThrow('is not a directory');
  if (process.platform === 'linux') expect(() => ensureDataDir('/proc/nothing/below')).toThrow('ENOENT');
});

test.each([
  ['ENOSPC', 'its disk is full. Nothing was lost: free some space and start again'],
  ['EDQUOT', 'the disk quota is used up'],
  ['EROFS', 'its file system is read-only'],
  ['EACCES', 'the agent may not write there'],
])('explains %s', (code, words) => {
  const { message } = startFailure('/data', systemError(code, 'write'));
  expect(message).toContain(`data_dir "/data" is not usable: ${words}`);
  expect(message).toContain(`(${code}: text, write)`);
});

test('passes through errors unrelated to files', () => {
  const port = systemError('EACCES', 'listen');
  expect(startFailure('/data', port)).toBe(port);
  const gossipPort = Object.assign(new Error('Failed to start TCP listener', { cause: port }), {
    code: 'EACCES',
  });
  expect(startFailure('/data', gossipPort)).toBe(gossipPort);
  const other = new Error('no quorum');
  expect(startFailure('/data', other)).toBe(other);
  const full = systemError('ENOSPC', 'write');
  expect(startFailure(undefined, full)).toBe(full);
  expect(startFailure('/data', 'text').message).toBe('text');
});

test('writes the node ID atomically', () => {
  const { random } = simulatedEnv(1);
  const id = resolveNodeId(root, '', random);
  expect(readdirSync(root)).toEqual(['node-id']);
  expect(readFileSync(join(root, 'node-id'), 'utf8')).toBe(id);
  expect(resolveNodeId(root, '', random)).toBe(id);
  const other = join(root, 'other');
  mkdirSync(join(other, 'node-id.tmp'), { recursive: true });
  expect(() => resolveNodeId(other, '', random)).toThrow('EISDIR');
  expect(readdirSync(other)).not.toContain('node-id');
});

test.skipIf(process.platform === 'win32')('names the user who must own the directory', () => {
  expect(startFailure('/data', systemError('EACCES', 'open')).message).toContain(
    `chown -R ${process.getuid()}:${process.getgid()}`,
  );
});
