import { spawnSync } from 'node:child_process';
import { mkdtempSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';

const MODULES = {
  'package.json': '{ "type": "module" }',
  'a.ts': "export const a: string = 'a';",
  'b.ts': "export const b: string = 'b';",
  'both.ts': "import { a } from './a.ts'; import { b } from './b.ts'; export const both = a + b;",
  'top.ts': "export { both } from './both.ts';",
  'run.ts': `import { searchBugs } from '${new URL('bug-search.ts', import.meta.url)}';
    const bug = (name, caughtBy, letter, replace) =>
      ({ name, caughtBy, edits: [{ file: import.meta.resolve('./' + letter + '.ts'), find: "'" + letter + "'", replace }] });
    await searchBugs(
      [bug('first', /X/, 'a', "'X'"), bug('second', /Y/, 'b', "'Y'"), bug('harmless', /./, 'b', "'b'"), bug('other', /X/, 'a', "'Z'")],
      () => import('./top.ts'),
      async ({ both }) => (both === 'ab' ? undefined : { where: 'seed 1', violation: both }),
    );`,
};

test('each search has only its own bug, and a missing or unexpected violation fails the run', () => {
  const folder = realpathSync(mkdtempSync(join(tmpdir(), 'proconsul-bugs-')));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  for (const [name, source] of Object.entries(MODULES)) writeFileSync(join(folder, name), source);
  const { status, stdout } = spawnSync(process.execPath, [join(folder, 'run.ts')], { encoding: 'utf8' });
  expect(stdout.replaceAll(/ in \S+ s/g, '').split('\n')).toEqual([
    'caught first, seed 1: Xb',
    'caught second, seed 1: aY',
    'MISSED harmless, no violation',
    'MISSED other, seed 1: Zb',
    '',
  ]);
  expect(status).toBe(1);
});
