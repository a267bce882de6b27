import { execFileSync } from 'node:child_process';
import { globSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { temporaryFolder } from '../agent-process.ts';

const RUNNER = `
  const { runWithCodeCache } = await import(${JSON.stringify(new URL('../../../launch/code-cache.ts', import.meta.url))});
  const save = runWithCodeCache(...process.argv.slice(1));
  save?.();
  process.stdout.write(save ? ' miss' : ' hit');`;

it('reuses bytecode only while both the bundle and the cache file are intact', () => {
  const folder = temporaryFolder();
  onTestFinished(folder.remove);
  const [bundle, cache] = ['bundle.cjs', 'cache'].map((name) => join(folder.path, name));
  const run = () =>
    String(execFileSync(process.execPath, ['--input-type=module', '-e', RUNNER, bundle, cache]));
  writeFileSync(bundle, 'process.stdout.write("one")');
  expect(run(), 'without a writable directory').toBe('one miss');
  mkdirSync(cache);
  expect([run(), run()]).toEqual(['one miss', 'one hit']);

  // V8 would accept the old bytecode for a source of the same length.
  writeFileSync(bundle, 'process.stdout.write("two")');
  expect([run(), run()]).toEqual(['two miss', 'two hit']);

  const [file, ...others] = readdirSync(cache).map((name) => join(cache, name));
  expect(others).toEqual([]);
  for (const damaged of [readFileSync(file).fill(0, 100), '']) {
    writeFileSync(file, damaged);
    expect(run()).toBe('two miss');
  }
});

it("a test server's second start accepts the bytecode of the first", () => {
  const folder = temporaryFolder();
  onTestFinished(folder.remove);
  const script = "await (await (await import('proconsul/testing')).startServer()).close()";
  const env = { ...process.env, NODE_COMPILE_CACHE: folder.path };
  const savedAtMs = () => {
    execFileSync(process.execPath, ['--input-type=module', '-e', script], { env });
    return globSync(`${folder.path}/*/proconsul-*`).map((path) => statSync(path).mtimeMs);
  };
  const first = savedAtMs();
  expect(first).toHaveLength(1);
  expect(savedAtMs()).toEqual(first);
});
