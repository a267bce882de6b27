import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { SAVED_FORMS } from '../../../shared/testing/saved-forms.ts';
import { withEnvFile } from './env-file.ts';

const folder = mkdtempSync(join(tmpdir(), 'env-file-'));
const path = join(folder, 'gateway.env');
afterAll(() => rmSync(folder, { recursive: true }));

test.each(SAVED_FORMS)('reads %s, and the environment takes precedence', (_, save) => {
  writeFileSync(path, save(`A=a#b # c\n\n# d\nexport B="é \\"x\\""\nC='{\n}'\nD= # empty\nE=file`));
  expect(withEnvFile({ E: 'own\r' }, ['-config-file', path])).toEqual({
    A: 'a#b',
    B: 'é "x"',
    C: '{\n}',
    D: '',
    E: 'own',
  });
});

test.each(['B: 2', 'B="2', 'B=é'])('refuses %s by file and line', (line) => {
  writeFileSync(path, `A=1\n${line}\n`, 'latin1');
  expect(() => withEnvFile({ GATEWAY_CONFIG_FILE: path }, [])).toThrow(`${path}:2:`);
});
