/** The packed package beside the Hono that `npm install` gives an application today, rather than our lock file's. */

import { execFile } from 'node:child_process';
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { eventually } from '../../../shared/testing/eventually.ts';
import { npmTool } from '../../cache.ts';
import { startAgent, type TestAgent, temporaryFolder } from '../../e2e/agent-process.ts';
import { compileWithTypeScript5 } from '../typescript-5.ts';

const ROOT = join(import.meta.dirname, '../../..');
const TOKEN = '0b6f3c1e-52d4-4a7b-8e19-7c3a5d9f2e40';
const [, EXAMPLE = ''] =
  /```ts\n(.*?)```/s.exec(readFileSync(join(ROOT, 'docs/gateway/library.md'), 'utf8')) ?? [];

const folder = temporaryFolder();
let agent: TestAgent;
/** Shared by the cases, because installing the package's other dependencies takes most of the time. */
const project = join(folder.path, 'project');
const write = (name: string, source: string) => writeFileSync(join(project, name), source);
let tarball = '';

async function run(cwd: string, program: string, ...args: string[]): Promise<string> {
  const { stdout } = await promisify(execFile)(program, args, { cwd, timeout: 600_000 }).catch((error) => {
    throw new Error(error.message + error.stdout);
  });
  return stdout.trim();
}

beforeAll(async () => {
  agent = await startAgent(folder.path, 'n1', [
    ...['-server', '-bootstrap'],
    `-hcl=acl { enabled = true default_policy = "deny" tokens { initial_management = "${TOKEN}" agent = "${TOKEN}" } }`,
  ]);
  const name = await run(
    ROOT,
    'npm',
    'pack',
    '--ignore-scripts',
    '--silent',
    `--pack-destination=${folder.path}`,
  );
  tarball = join(folder.path, name);
  mkdirSync(project);
  await eventually(
    async () =>
      (await fetch(`${agent.url}/v1/catalog/nodes?token=${TOKEN}`))
        .text()
        .then((text) => text.includes('n1')),
    'the node',
  );
});
afterAll(async () => {
  await agent?.process.stop('SIGKILL');
  folder.remove();
});

/** The start of a program that mounts the gateway behind Hono's own middleware. */
const hostApp = (hono = 'hono') => `import { Hono } from '${hono}';
import { compress } from 'hono/compress';
import { etag } from 'hono/etag';
import { createClient } from 'proconsul/client';
import { createGateway } from 'proconsul/gateway';
const token = '${TOKEN}';
const gateway = createGateway({ nodes: ['${agent.url}'], token, logLevel: 'err' });
const app = new Hono().use(etag(), compress());
`;
const MOUNT = "app.route('/registry', gateway.app);\n";

// The first case deliberately installs the newest release. Every other peer of the tests is pinned.
describe.each([
  { hono: 'hono@latest', others: ['other-hono@npm:hono@4.13.28'] },
  { hono: 'hono@4.13.28', others: [] },
])('beside $hono', ({ hono, others }) => {
  const compile = async (module: string, file: string) =>
    expect(await compileWithTypeScript5(project, `--strict --target es2022 --module ${module} ${file}`)).toBe(
      '',
    );

  beforeAll(async () => {
    write('package.json', '{}');
    // npm must choose a Hono for the package anew, as in a first installation.
    for (const path of ['package-lock.json', 'node_modules/hono', 'node_modules/proconsul'])
      rmSync(join(project, path), { recursive: true, force: true });
    const flags = ['--no-audit', `--prefer-offline=${hono !== 'hono@latest'}`];
    await run(project, 'npm', 'install', ...flags, tarball, hono, ...others);
  });

  test("the manual's example type-checks and runs", async () => {
    write('example.mts', EXAMPLE.replace('http://127.0.0.1:8500', agent.url));
    await compile('nodenext', 'example.mts');
    const lines = (await run(project, 'node', 'example.mjs')).split('\n');
    // The gateway's background polling may log at any point.
    const output = lines.filter((line) => !/^\S+Z \[(INFO|WARN)\] +gateway\.pool: /.test(line)).join('\n');
    expect(output).toMatch(/ \S*200\S* .*\n127\.0\.0\.1:\d+$/);
  });

  test("an in-process client keeps a session's TTL and receives changes", async () => {
    write(
      'client.mjs',
      `${hostApp()}
      let seen = 0;
      gateway.app.use('/v1/session/*', (_, next) => (seen++, next()));
      ${MOUNT}
      const fetch = async (url, init) => app.request(url, init);
      const headers = { 'X-Consul-Token': token };
      const call = async (path, init) => (await fetch('/registry/v1' + path, { headers, ...init })).json();
      const { ID } = await call('/session/create', { method: 'PUT', body: '{"TTL":"10s"}' });
      const [{ TTL }] = await call('/session/info/' + ID);
      const client = createClient({ address: 'http://localhost/registry', token, fetch });
      for await (const change of client.changes({ keys: ['a/'] })) {
        console.log(TTL, seen, change.kind);
        break;
      }
      await gateway.close();`,
    );
    expect(await run(project, 'node', 'client.mjs')).toBe('10s 2 snapshot');
  });

  test('a CommonJS program type-checks and runs', async () => {
    write(
      'common.cts',
      `${hostApp()}${MOUNT}
      Promise.resolve(app.request('/registry/v1/status/leader')).then(({ status }) => console.log(status)).then(gateway.close);`,
    );
    // Hono 5 has only ES modules, which node16 does not let CommonJS import.
    await compile(hono === 'hono@latest' ? 'nodenext' : 'node16', 'common.cts');
    expect(await run(project, 'node', 'common.cjs')).toBe('200');
  });

  if (others.length === 0)
    test('Jest can require the gateway', async () => {
      write(
        'gateway.test.js',
        `test('mounts', async () => {
          const { app, close } = require('proconsul/gateway').createGateway({ nodes: ['${agent.url}'], token: '${TOKEN}' });
          const response = await new (require('hono').Hono)().route('/r', app).request('/r/v1/status/leader');
          await close();
          expect(response.status).toBe(200);
        });`,
      );
      // Loading the gateway takes longer than Jest's default limit of 5 s on a busy machine.
      const flags = ['--json', '--silent', '--no-cache', '--testTimeout=300000'];
      const report = JSON.parse(await run(project, join(await npmTool('jest@30.5.2'), 'jest'), ...flags));
      expect(report).toMatchObject({ success: true, numPassedTests: 1 });
    });
  else
    test('a second copy of Hono gets an error that names the remedy', async () => {
      write(
        'copies.mjs',
        `${hostApp('other-hono')}${MOUNT}
        app.onError((error, c) => c.text(error.message, 500));
        console.log(await (await app.request('/registry/health')).text());
        await gateway.close();`,
      );
      expect(await run(project, 'node', 'copies.mjs')).toMatch(/different copies of Hono.*npm dedupe/);
    });
});
