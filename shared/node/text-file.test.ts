import { mkdtempDisposableSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { readPemFile } from './text-file.ts';

test('a PEM file in UTF-16 without a byte order mark gets a message with its name and the remedy', () => {
  using folder = mkdtempDisposableSync(join(tmpdir(), 'proconsul-'));
  const path = join(folder.path, 'ca.pem');
  writeFileSync(path, '-----BEGIN CERTIFICATE-----\n', 'utf16le');
  expect(() => readPemFile(path)).toThrow(
    /ca\.pem:1: .*UTF-16 without a byte order mark.*save the file as UTF-8/,
  );
});
