/** Every module that a client agent loads costs memory on every host. */

import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { startProcess } from '../../launch/process.ts';
import { AGENT_PROGRAM, freePorts, portFlags } from '../../launch/programs.ts';
import { eventually } from '../../shared/testing/eventually.ts';
import { temporaryFolder } from './agent-process.ts';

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
  const libraries =
    /node_modules\/(undici|jose|js-yaml|fflate|read-excel-file|koffi|aws4fetch|@aws-sdk|@peculiar|@opentelemetry)\//;
  expect.soft([...new Set(urls.flatMap((url) => libraries.exec(url)?.[1] ?? []))]).toEqual([]);
  expect
    .soft(readFileSync(join(folder.path, 'builtins'), 'utf8').match(/deps\/undici|http2\/core/)?.[0])
    .toBeUndefined();
  const chunks = urls.filter((url) => !url.includes('/node_modules/'));
  expect(chunks.length).toBeLessThan(40);
  const sources = chunks
    .flatMap((url) => JSON.parse(readFileSync(new URL(`${url}.map`), 'utf8')).sources)
    .map((path) => path.replaceAll('../', ''));
  expect(sources).toContain('node/agent/agent.ts');
  expect(sources.filter((path) => /^node\/(server\/server|state\/store)\.ts$/.test(path))).toEqual([]);
});
