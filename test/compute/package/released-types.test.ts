/** Released types are frozen: programs that use or implement them compile against the shipped declarations. */

import { spawnSync } from 'node:child_process';
import { cpSync, existsSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { temporaryFolder } from '../../e2e/agent-process.ts';
import { RELEASES, releaseBuild } from '../../releases.ts';

const ROOT = join(import.meta.dirname, '../../..');
const PROGRAMS = join(ROOT, 'test/surface/released-types');
const GENERIC = ['Answer', 'ConfigOptions', 'ConfigSchema', 'LiveConfig'];

/** @param packages checkouts by the name under which they are imported @returns the compiler's errors */
function compile(packages: Record<string, string>, sources: Record<string, string>): string {
  const { path: cwd, remove } = temporaryFolder();
  onTestFinished(remove);
  for (const [name, root] of Object.entries(packages)) {
    // Packages with the same name and version would be treated as one.
    const manifest = { ...JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')), name };
    const target = join(cwd, 'node_modules', name);
    mkdirSync(target, { recursive: true });
    for (const folder of ['dist/client', 'dist/gateway-library'])
      if (existsSync(join(root, folder)))
        cpSync(join(root, folder), join(target, folder), { recursive: true });
    writeFileSync(join(target, 'package.json'), JSON.stringify(manifest));
  }
  symlinkSync(join(ROOT, 'node_modules/hono'), join(cwd, 'node_modules/hono'));
  for (const [file, source] of Object.entries(sources)) writeFileSync(join(cwd, file), source);
  const options =
    '--noEmit --skipDefaultLibCheck --strict --exactOptionalPropertyTypes --module nodenext --target esnext';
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
        (each) => `import('${each}/${module}').${name}${GENERIC.includes(name) ? '<string>' : ''}`,
      );
      return [`(value: ${released}): ${current} => value;`, `(value: ${current}): ${released} => value;`];
    });
    expect(compile({ proconsul: ROOT, released: root }, { 'a.mts': lines.join('\n') })).toBe('');
  },
);

/** A program that infers types from every exported function of a release, and passes them that release's doubles. */
function inferringProgram(root) {
  const listing = readFileSync(join(root, 'test/surface/surface.txt'), 'utf8');
  const lines = [
    'type Result<F> = F extends (...args: never) => infer R ? Awaited<R> : never;',
    'type Arguments<F> = F extends (...args: infer A) => unknown ? A : never;',
  ];
  for (const [, module, name] of listing.matchAll(
    /^export proconsul\/(client|gateway|testing) ([a-z]\w+)/gm,
  )) {
    const [released, current] = ['released', 'proconsul'].map(
      (each) => `typeof import('${each}/${module}').${name}`,
    );
    lines.push(
      `(double: Result<${released}>): Result<${current}> => double;`,
      `(real: Result<${current}>): Result<${released}> => real;`,
      `(args: Arguments<${released}>): Arguments<${current}> => args;`,
    );
  }
  expect(lines.join()).toContain('.createClient>');
  return { 'a.mts': lines.join('\n') };
}

test.each(Object.keys(RELEASES).slice(3))('types inferred from the functions of %s still fit', (version) => {
  const { root } = releaseBuild(version);
  expect(compile({ proconsul: ROOT, released: root }, inferringProgram(root))).toBe('');
});

test('the inferring program finds the break of 0.4.0 that docs/reference/earlier-releases.md names', () => {
  const [released, proconsul] = ['0.3.0', '0.4.0'].map((version) => releaseBuild(version).root);
  expect(compile({ proconsul: released, released }, inferringProgram(released))).toBe('');
  expect(compile({ proconsul, released }, inferringProgram(released))).toMatch(
    /TS2739: Type 'Client' is missing/,
  );
});

test('a mapped type over agent.services compiles with the edit that docs/reference/earlier-releases.md names', () => {
  const source = `import type { AgentServices } from 'proconsul/client';
    type Services = Required<AgentServices>;
    export type Results = { [K in keyof Services]: ReturnType<Services[K]> };`;
  expect(compile({ proconsul: ROOT }, { 'a.mts': source })).toBe('');
});
