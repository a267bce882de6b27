import { mkdtempSync, readdirSync, rmSync, statSync, truncateSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { createLogger, type LogRecord } from '../../../shared/log.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { simulatedEnv } from '../../../shared/testing/simulated-env.ts';
import { openFileState } from './file-state.ts';

const VALUE = Buffer.from('value');

function setUp(maxBytes = 1e6) {
  const root = mkdtempSync(join(tmpdir(), 'file-state-'));
  onTestFinished(() => rmSync(root, { recursive: true }));
  const folder = join(root, 'state');
  const { clock } = simulatedEnv(1);
  const records: LogRecord[] = [];
  const logger = createLogger('t', [{ wants: () => true, write: (record) => records.push(record) }], () => 0);
  const open = () => openFileState({ folder, clock, logger, maxBytes });
  const save = async (...keys: string[]) => {
    const state = open();
    for (const key of keys) await state.set(key, VALUE, 5000);
    await state.close();
  };
  return { clock, folder, open, records, save };
}

test('a value reaches other processes within a second, privately, and expires', async () => {
  const { clock, folder, open } = setUp();
  await open().set('key', VALUE, 5000);
  clock.advance(1000);
  const other = open();
  expect(await eventually(() => other.get('key'))).toEqual(VALUE);
  const paths = [folder, ...readdirSync(folder).map((name) => join(folder, name))];
  if (process.platform !== 'win32')
    expect(paths.map((path) => statSync(path).mode & 0o777)).toEqual([0o700, 0o600]);
  clock.advance(4000);
  expect(await other.get('key')).toBeUndefined();
});

test('a deletion removes both the file and a pending write', async () => {
  const { open, save } = setUp();
  await save('key');
  const state = open();
  await state.set('key', VALUE, 5000);
  await state.delete('key');
  await state.close();
  expect(await open().get('key')).toBeUndefined();
});

test.each([0, 20, 43])('a file that was cut to %i bytes is a miss', async (length) => {
  const { folder, open, save } = setUp();
  await save('key');
  for (const name of readdirSync(folder)) truncateSync(join(folder, name), length);
  expect(await open().get('key')).toBeUndefined();
});

test('stays within its limit, and removes no foreign file', async () => {
  const { folder, save } = setUp(3 * 4096);
  await save('a', 'b', 'c', 'd');
  writeFileSync(join(folder, 'notes'), '');
  await save('e', 'f');
  expect(readdirSync(folder)).toHaveLength(4);
  expect(readdirSync(folder)).toContain('notes');
});

test('an unusable directory is logged once and fails nothing', async () => {
  const { folder, open, records, save } = setUp();
  writeFileSync(folder, '');
  await save('a', 'b');
  expect(records.map(({ level }) => level)).toEqual(['ERROR']);
  expect(await open().get('a')).toBeUndefined();
});

test('a short-lived value reaches other processes without waiting for a flush', async () => {
  const { open } = setUp();
  await open().set('key', VALUE, 2000);
  expect(await open().get('key')).toEqual(VALUE);
});
