/** Every module that a client agent loads costs memory on every host. */

import { spawnSync } from 'node:child_process';
import { globSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { startProcess } from '../../../launch/process.ts';
import { AGENT_PROGRAM, freePorts, portFlags } from '../../../launch/programs.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { temporaryFolder } from '../agent-process.ts';
import { fillCompileCache } from '../global-setup.ts';

const HOOK = `const { appendFileSync } = require('node:fs');
require('node:module').registerHooks({
  load(url, context, next) {
    if (url.startsWith('file:')) appendFileSync(__dirname + '/loaded', url + '\\n');
    return next(url, context);
  },
});
process.on('exit', () => appendFileSync(__dirname + '/builtins', process.moduleLoadList.join()));`;

it('starts a client agent without the server code and the libraries of optional features', async () => {
  const folder = temporaryFolder();
  const hook = join(folder.path, 'hook.cjs');
  writeFileSync(hook, HOOK);
  const flags = [`-data-dir=${join(folder.path, 'data')}`, ...portFlags((await freePorts(1))(0))];
  const agent = startProcess({ name: 'client', args: ['--require', hook, AGENT_PROGRAM, 'agent', ...flags] });
  onTestFinished(() => agent.stop('SIGKILL').then(folder.remove));
  await eventually(() => agent.output().includes('agent running'));
  await agent.stop('SIGTERM', 60_000);

  const urls = readFileSync(join(folder.path, 'loaded'), 'utf8').trim().split('\n');
  const chunks = urls.filter((url) => !url.includes('/node_modules/'));
  const sources = chunks.flatMap((url) => sourcesOf(new URL(`${url}.map`)));
  const libraries =
    /node_modules\/(undici|jose|js-yaml|fflate|read-excel-file|koffi|aws4fetch|@aws-sdk|@peculiar|@opentelemetry)\//;
  expect
    .soft([...new Set([...urls, ...sources].flatMap((path) => libraries.exec(path)?.[1] ?? []))])
    .toEqual([]);
  expect
    .soft(readFileSync(join(folder.path, 'builtins'), 'utf8').match(/deps\/undici|http2\/core/)?.[0])
    .toBeUndefined();
  expect(chunks.length).toBeLessThan(40);
  expect(sources).toContain('node/agent/agent.ts');
  expect(sources.filter((path) => /^node\/(server\/server|state\/store)\.ts$/.test(path))).toEqual([]);
});

it('ships the license of every bundled library, and the client bundles only two small ones', () => {
  const dist = join(dirname(AGENT_PROGRAM), '..');
  const librariesIn = (folders: string) =>
    globSync(join(dist, folders, '*js.map'))
      .flatMap(sourcesOf)
      .flatMap((path) => /.*node_modules\/((@[^/]+\/)?[^/]+)/.exec(path)?.[1] ?? []);
  const bundled = new Set([...librariesIn('{node,gateway,client}'), 'preact']);
  expect(bundled).toContain('undici');
  const notices = readFileSync(join(dist, 'THIRD-PARTY-NOTICES.txt'), 'utf8');
  expect([...bundled].filter((name) => !notices.includes(`=\n${name} `))).toEqual([]);
  expect(new Set(librariesIn('client'))).toEqual(new Set(['@exodus/bytes', 'eventsource-parser']));
});

it('lists every library that it ships as a production dependency, and installs no FFI library', () => {
  const root = join(dirname(AGENT_PROGRAM), '../..');
  const { packages } = JSON.parse(readFileSync(join(root, 'package-lock.json'), 'utf8'));
  const notices = readFileSync(join(root, 'dist/THIRD-PARTY-NOTICES.txt'), 'utf8');
  const shipped = [...notices.matchAll(/=\n(\S+) \d\S* \(/g)].map(([, name]) => name);
  expect(shipped).toContain('ioredis-mock');
  // The bundler contributes its shims.
  expect(shipped.filter((name) => packages[`node_modules/${name}`].dev)).toEqual(['tsup']);
  expect(packages['node_modules/koffi'].dev).toBe(true);
});

it("Node accepts the bytecode in the tests' compile cache", () => {
  const folder = temporaryFolder();
  onTestFinished(folder.remove);
  fillCompileCache(folder.path);
  const env = { ...process.env, NODE_COMPILE_CACHE: folder.path, NODE_DEBUG_NATIVE: 'COMPILE_CACHE' };
  const { stderr } = spawnSync(process.execPath, [AGENT_PROGRAM, 'version'], { env, encoding: 'utf8' });
  expect(stderr).toMatch(/dist\/node\/main\.js was accepted/);
});

/** The paths in a source map, relative to the checkout. */
function sourcesOf(map: string | URL): string[] {
  return JSON.parse(readFileSync(map, 'utf8')).sources.map((path: string) => path.replaceAll('../', ''));
}
