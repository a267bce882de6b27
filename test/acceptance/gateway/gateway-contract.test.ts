/** One contract for the installed gateway on every runtime, in front of a default-deny agent in dc2. */

import { execFileSync, spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { createServer, request } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { eventually } from '../../../shared/testing/eventually.ts';
import { startAgent, type TestAgent, temporaryFolder } from '../../e2e/agent-process.ts';
import { startBrowser } from '../../e2e/browser.ts';
import { FOUR_PROCESSES, hostApp, installPackage, RUNTIMES } from '../gateway-runtimes.ts';
import { contractTests, ORIGIN } from './contract.ts';

const TOKEN = '5f0e3a52-7c1d-4b8e-9a36-0d2c4e6f8a1b';
const AUTH = { 'X-Consul-Token': TOKEN };
const settings = { GATEWAY_TOKEN: TOKEN, GATEWAY_POLL_INTERVAL: '50ms' };

const project = temporaryFolder();
let agent: TestAgent;

beforeAll(async () => {
  agent = await startAgent(project.path, 'n1', [
    ...['-server', '-bootstrap', '-datacenter=dc2'],
    `-hcl=acl { enabled = true default_policy = "deny" tokens { initial_management = "${TOKEN}" agent = "${TOKEN}" } }`,
    `-hcl=http_config { response_headers { "Access-Control-Allow-Origin" = "${ORIGIN}" } }`,
  ]);
  installPackage(project.path);
  await eventually(async () => (await fetch(`${agent.url}/v1/acl/token/self`, { headers: AUTH })).ok, 'ACLs');
});

afterAll(async () => {
  await agent?.process.stop('SIGKILL');
  project.remove();
});

describe.each([...RUNTIMES, FOUR_PROCESSES])('$name', (runtime) => {
  const port = contractTests(runtime, 'proconsul', () => ({
    agent,
    datacenter: 'dc2',
    token: TOKEN,
    project: project.path,
    nodes: agent.url,
    settings,
  }));

  if (runtime.name === 'Node, mounted')
    test('runs the UI in a browser, behind a proxy that strips a sub-path', async () => {
      const strays: string[] = [];
      const proxy = createServer((incoming, outgoing) => {
        const { url: path = '', method, headers } = incoming;
        if (!path.startsWith('/tools/registry/')) strays.push(path);
        const options = {
          host: '127.0.0.1',
          port: port(),
          method,
          path: path.slice('/tools'.length),
          headers: { ...headers, ...AUTH },
        };
        const upstream = request(options, (response) =>
          response.pipe(outgoing.writeHead(response.statusCode ?? 502, response.headers)),
        );
        incoming.pipe(upstream.on('error', () => outgoing.destroy()));
      }).listen(0, '127.0.0.1');
      const browser = await startBrowser();
      onTestFinished(() => browser.close().finally(() => proxy.close()));
      const root = `http://127.0.0.1:${(proxy.address() as AddressInfo).port}/tools/registry/`;
      await browser.page.open(`${root}ui/dc2/kv/${port()}/`);
      await browser.page.until('a key', "document.body.innerText.includes('plain')");
      await browser.page.open(root);
      await browser.page.click('a[href="/tools/registry/ui/dc2/nodes"]');
      await browser.page.until('the node', `document.querySelector('a[href$="/nodes/n1"]') !== null`);
      expect(strays).toEqual([]);
    });
});

test('a program exits by itself after close()', () => {
  const file = join(project.path, 'close.js');
  const source =
    "const { status } = await app.request('/registry/v1/status/leader'); await gateway.close(); console.log(status);";
  // On a busy machine, a late response makes the gateway log an outage, and its end on standard output.
  writeFileSync(file, hostApp(agent.url, { settings: { ...settings, GATEWAY_LOG_LEVEL: 'err' } }) + source);
  expect(execFileSync(process.execPath, [file], { encoding: 'utf8', timeout: 120_000 })).toBe('200\n');
});

test.each(['nodenext', 'preserve'])('the types check with module=%s', (module) => {
  const source =
    "await gateway.close();\n// @ts-expect-error\ncreateGateway({ nodes: 1 });\nexport { default } from 'proconsul/worker';";
  writeFileSync(join(project.path, 'typed.ts'), hostApp(agent.url, { settings }) + source);
  const tsc = join(import.meta.dirname, '../../../node_modules/.bin/tsc');
  const args = ['--noEmit', '--strict', '--module', module, 'typed.ts'];
  expect(spawnSync(tsc, args, { cwd: project.path, encoding: 'utf8' })).toMatchObject({
    status: 0,
    stdout: '',
  });
});
