/** `npm run bench`: its help, and a run against a user's own gateway with default-deny ACLs. */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { BENCHMARKS } from '../../../bench/benchmarks.ts';
import { startDevAgent } from '../../../launch/dev-agent.ts';
import { startProcess } from '../../../launch/process.ts';
import manifest from '../../../package.json' with { type: 'json' };
import { eventually } from '../../../shared/testing/eventually.ts';
import { TOKENS } from '../../secured-config.ts';
import { startTestGateway } from '../gateway-process.ts';
import { useSecuredCluster } from '../security.ts';

const BENCH = join(import.meta.dirname, '../../../bench');

useSecuredCluster();
const site = {};

beforeAll(async () => {
  site.agent = await startDevAgent({}, []);
  site.gateway = await startTestGateway(site.agent.url);
  await fetch(`${site.gateway.url}/v1/kv/bench/1`, { method: 'PUT', body: 'mine' });
  await fetch(`${site.gateway.url}/v1/agent/service/register`, { method: 'PUT', body: '{"Name":"bench"}' });
  await eventually(async () => 'consul' in (await read('catalog/services')));
});

afterAll(() => Promise.all(Object.values(site).map(({ process }) => process.stop('SIGKILL'))));

const read = async (path) => (await fetch(`${site.gateway.url}/v1/${path}`)).json();
const start = (file, args, CONSUL_HTTP_TOKEN = TOKENS.management) =>
  startProcess({ name: 'bench', args: [join(BENCH, file), ...args], env: { CONSUL_HTTP_TOKEN } });
const load = (args, token) =>
  start('load.ts', ['--url', site.gateway.url, '--connections=4', ...args], token);

async function expectOnlyOwnData() {
  expect(Object.keys(await read('catalog/services')).sort()).toEqual(['bench', 'consul']);
  expect(await read('catalog/nodes')).toHaveLength(1);
  expect(await read('kv/?recurse')).toMatchObject([{ Key: 'bench/1', Value: btoa('mine') }]);
}

test('the help lists the benchmark of every npm script', async () => {
  const help = start('main.ts', ['--help']);
  expect(await help.exited).toMatchObject({ code: 0 });
  for (const script of Object.keys(manifest.scripts).filter((name) => name.startsWith('bench:')))
    expect(help.output()).toMatch(new RegExp(`^  ${script.slice('bench:'.length)} +\\d+ min`, 'm'));
  expect(BENCHMARKS.filter(({ file }) => !existsSync(join(BENCH, file)))).toEqual([]);
});

test('a run removes its data, and nothing else', async () => {
  const run = load(['--seconds=0.1']);
  expect(await run.exited, run.output()).toMatchObject({ code: 0 });
  expect(run.output()).toMatch(/^register +gateway +\d+/m);
  await expectOnlyOwnData();
});

test('so does an interrupted run', async () => {
  const run = load(['--only=register', '--seconds=120']);
  await eventually(async () =>
    Object.keys(await read('catalog/services')).some((name) => name.endsWith('-registered')),
  );
  run.kill('SIGINT');
  expect(await run.exited).toMatchObject({ code: 1 });
  await expectOnlyOwnData();
});

test('a denied request ends the run without figures', async () => {
  const run = load([], 'unknown');
  expect(await run.exited).toMatchObject({ code: 1 });
  expect(run.output()).toContain('403');
  expect(run.output()).not.toContain('req/s');
});
