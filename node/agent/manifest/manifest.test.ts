import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { open } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { createLogger, formatLogLine } from '../../../shared/log.ts';
import { DefinitionFiles } from '../local/definition-files.ts';
import { missingFiles, readManifest } from './format.ts';
import { Manifest } from './manifest.ts';

let dataDir: string;
let lines: string[];
let manifest: Manifest;
let files: DefinitionFiles;

const pathOf = (id) => join(dataDir, 'services', id);
const save = (id) => files.writeListed(pathOf(id), '{}', [id]);
const missing = async () => missingFiles(dataDir, await readManifest(dataDir)).map(({ path }) => path);

async function restart() {
  await manifest?.close();
  const sink = { wants: () => true, write: (record) => lines.push(formatLogLine(record)) };
  manifest = new Manifest(
    dataDir,
    createLogger('agent', [sink], () => 0),
  );
  files = new DefinitionFiles(manifest);
  await manifest.open();
}

beforeEach(() => {
  dataDir = mkdtempSync(join(tmpdir(), 'manifest-'));
  lines = [];
  return restart();
});
afterEach(async () => {
  await manifest.close();
  rmSync(dataDir, { recursive: true });
});

test('a deleted file is reported at one start', async () => {
  await Promise.all(['web', 'db'].map(save));
  rmSync(pathOf('web'));
  await restart();
  await restart();
  expect(lines).toEqual([expect.stringMatching(/is missing: file=.*web.*register the service again/)]);
});

test('the journal follows overlapping writes and removals', async () => {
  const listed = () => /"\+".*\n$/.test(readFileSync(join(dataDir, 'manifest'), 'utf8'));
  for (let round = 0; round < 5; round++) {
    await Promise.all([files.remove(pathOf('web')), save('web')]);
    await Promise.all([save('web'), save('web'), files.remove(pathOf('web'))]);
    expect(listed()).toBe(false);
  }
  await save('web');
  await manifest.close();
  expect(listed()).toBe(true);
});

test('a manifest that is truncated inside a removal reports no loss', async () => {
  await save('web');
  await restart();
  await files.remove(pathOf('web'));
  truncateSync(join(dataDir, 'manifest'), readFileSync(join(dataDir, 'manifest')).length - 3);
  expect((await readManifest(dataDir)).labels.size).toBe(1);
  expect(await missing()).toEqual([]);
});

test.each(['', '\r\n', '\n \n\n'])('a manifest may end with %j', async (end) => {
  writeFileSync(join(dataDir, 'manifest'), `["+","services/web","web"]${end}`);
  expect(await missing()).toEqual(['services/web']);
});

test('the journal is compacted', async () => {
  await save('web');
  const paths = Array.from({ length: 1100 }, (_, at) => pathOf(`${at}`));
  for (const path of paths) manifest.add(path, []);
  await Promise.all(paths.map((path) => manifest.remove(path)));
  expect(readFileSync(join(dataDir, 'manifest'), 'utf8')).toBe('["+","services/web","web"]\n');
});

test('a manifest that cannot be written prevents no removal, and returns later', async () => {
  await Promise.all(['web', 'db'].map(save));
  mkdirSync(join(dataDir, 'manifest.tmp'));
  await restart();
  await files.remove(pathOf('web'));
  expect([existsSync(pathOf('web')), await missing(), lines.length]).toEqual([false, [], 1]);
  rmSync(join(dataDir, 'manifest.tmp'), { recursive: true });
  await save('api');
  await manifest.close();
  rmSync(pathOf('db'));
  expect(await missing()).toEqual(['services/db']);
});

test('a new file costs one appended line and no sync, and a rewritten file nothing', async () => {
  for (let at = 0; at < 2000; at++) manifest.add(pathOf(`${at}`), []);
  await manifest.remove(pathOf('0'));
  await using handle = await open(join(dataDir, 'manifest'));
  using appends = vi.spyOn(Object.getPrototypeOf(handle), 'appendFile');
  using syncs = vi.spyOn(Object.getPrototypeOf(handle), 'datasync');
  await save('web');
  await save('web');
  await manifest.close();
  expect(appends.mock.calls).toEqual([['["+","services/web","web"]\n']]);
  // Those of the service's own file.
  expect(syncs).toHaveBeenCalledTimes(2);
});
