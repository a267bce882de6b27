/** Released types are frozen: programs that use or implement them compile against the shipped declarations. */

import { spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { temporaryFolder } from '../e2e/agent-process.ts';
import { RELEASES, releaseBuild } from '../releases.ts';

const ROOT = join(import.meta.dirname, '../..');
const PROGRAMS = join(ROOT, 'test/surface/released-types');

/** @param packages checkouts by the name under which they are imported @returns the compiler's errors */
function compile(packages: Record<string, string>, sources: Record<string, string>): string {
  const { path: cwd, remove } = temporaryFolder();
  onTestFinished(remove);
  for (const [name, root] of Object.entries(packages)) {
    // Packages with the same name and version would be treated as one.
    const manifest = { ...JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')), name };
    const target = join(cwd, 'node_modules', name);
    mkdirSync(target, { recursive: true });
    cpSync(join(root, 'dist/client'), join(target, 'dist/client'), { recursive: true });
    writeFileSync(join(target, 'package.json'), JSON.stringify(manifest));
  }
  for (const [file, source] of Object.entries(sources)) writeFileSync(join(cwd, file), source);
  const options = '--noEmit --strict --exactOptionalPropertyTypes --module nodenext --target esnext';
  const tsc = join(ROOT, 'node_modules/.bin/tsc');
  const result = spawnSync(tsc, [...options.split(' '), ...Object.keys(sources)], { cwd, encoding: 'utf8' });
  return result.status === 0 ? '' : `${result.status}: ${result.stdout}${result.stderr}`;
}

test.each(['uses.mts', 'implements.mts'])('%s compiles against 0.3.0 and this release', (file) => {
  const sources = { [file]: readFileSync(join(PROGRAMS, file), 'utf8') };
  for (const proconsul of [releaseBuild('0.3.0').root, ROOT])
    expect(compile({ proconsul }, sources)).toBe('');
});

test('a double of the 0.2.0 client is a CoreClient', () => {
  const source = `import type { Client } from 'released/client';
    import type { CoreClient } from 'proconsul/client';
    export const double = (client: Client): CoreClient => client;
    export const real = (client: CoreClient): Client => client;`;
  expect(compile({ proconsul: ROOT, released: releaseBuild('0.2.0').root }, { 'a.mts': source })).toBe('');
});

test.each(Object.keys(RELEASES).slice(2))(
  'every type of %s is interchangeable with the current one',
  (version) => {
    const { root } = releaseBuild(version);
    const listing = readFileSync(join(root, 'test/surface/surface.txt'), 'utf8');
    const types = [...listing.matchAll(/^type proconsul\/(client|testing) (\w+)/gm)];
    expect(types.length).toBeGreaterThan(80);
    const lines = types.flatMap(([, module, name]) => {
      const [released, current] = ['released', 'proconsul'].map(
        (each) => `import('${each}/${module}').${name}${name === 'Answer' ? '<string>' : ''}`,
      );
      return [`(value: ${released}): ${current} => value;`, `(value: ${current}): ${released} => value;`];
    });
    expect(compile({ proconsul: ROOT, released: root }, { 'a.mts': lines.join('\n') })).toBe('');
  },
);
