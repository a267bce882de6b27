import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { silentLogger } from '../../shared/log.ts';
import { SAVED_FORMS } from '../../shared/testing/saved-forms.ts';
import { findPeersFile, parsePeersFile } from './recovery.ts';
import { createNodeDisk } from './wal/node-disk.ts';

const folder = mkdtempSync(join(tmpdir(), 'peers-file-'));
afterAll(() => rmSync(folder, { recursive: true }));

test.each(SAVED_FORMS)('reads a commented peers.json in %s', async (_, save) => {
  writeFileSync(join(folder, 'peers.info'), '');
  writeFileSync(join(folder, 'peers.json'), save('[ # survivor\n{"id": "a", "address": "h:1"}]\n'));
  const text = await findPeersFile(createNodeDisk(), folder, silentLogger);
  expect(parsePeersFile(text ?? '', [])).toEqual([{ id: 'a', address: 'h:1', isVoter: true }]);
});

test('gives the position of a syntax error', () => {
  expect(() => parsePeersFile('[\n"h:1",]', [])).toThrow('peers.json:2:7');
});
