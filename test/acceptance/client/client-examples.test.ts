/** The programs of docs/examples, run from the packed package against a secured gateway and a real Consul. */

import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, globSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { createServer as createTlsServer } from 'node:https';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { promisify } from 'node:util';
import { createClient, type ProconsulClient } from 'proconsul/client';
import { startServer } from 'proconsul/testing';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { consulFlags } from '../../../launch/consul.ts';
import { startDevAgent } from '../../../launch/dev-agent.ts';
import { startProcess } from '../../../launch/process.ts';
import { freePorts } from '../../../launch/programs.ts';
import { eventually, eventuallyHolds } from '../../../shared/testing/eventually.ts';
import { temporaryFolder } from '../../e2e/agent-process.ts';
import { findConsul } from '../../e2e/tools.ts';
import { LAST_RELEASE, releaseBuild } from '../../releases.ts';
import { bundleWorker, installPackage, WORKERD } from '../gateway-runtimes.ts';
import { createPki } from '../private-pki.ts';

const ROOT = join(import.meta.dirname, '../../..');
const { path: project, remove } = temporaryFolder();
const consul = findConsul();
const REGISTRIES = {
  'a secured gateway': () => startServer({ gateway: true, acl: true }),
  ...(consul && {
    async Consul() {
      const { url, process } = await startDevAgent({}, consulFlags(consul), consul);
      return { address: url, token: '', close: () => process.stop('SIGKILL') };
    },
  }),
};

beforeAll(() => {
  installPackage(project);
  for (const name of ['axios', 'ky', 'valibot', 'zod'])
    symlinkSync(join(ROOT, 'node_modules', name), join(project, 'node_modules', name));
  cpSync(join(ROOT, 'docs/examples'), project, { recursive: true });
});
afterAll(remove);

async function run(env: object, ...args: string[]): Promise<string[]> {
  const { stdout, stderr } = await promisify(execFile)(process.execPath, args, { cwd: project, env });
  expect(stderr).toBe('');
  return stdout.trim().split('\n');
}

async function listen(server): Promise<number> {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => server.close().closeAllConnections());
  return server.address().port;
}

const echo = (name: string) =>
  createServer(async (request, response) =>
    response.end(`${name} ${request.method} ${request.url} ${await text(request)}`.trim()),
  );

/** Runs a module in workerd, which may connect only to loopback addresses. @returns its URL */
async function startWorker(source: string, env: object): Promise<string> {
  const { http: port } = (await freePorts(1))(0);
  const folder = join(project, `worker-${port}`);
  await bundleWorker(folder, source);
  const bindings = Object.entries(env).map(([name, value]) => `(name = "${name}", text = "${value}")`);
  writeFileSync(
    join(folder, 'config.capnp'),
    `using Workerd = import "/workerd/workerd.capnp";
const config :Workerd.Config = (
  services = [
    (name = "app", worker = (compatibilityDate = "2026-06-01", bindings = [${bindings}],
      modules = [(name = "main", esModule = embed "main.js")])),
    (name = "internet", network = (allow = ["127.0.0.0/8"])),
  ],
  sockets = [(name = "http", address = "127.0.0.1:${port}", http = (), service = "app")],
);`,
  );
  const child = startProcess({
    name: 'workerd',
    program: WORKERD,
    args: ['serve', join(folder, 'config.capnp')],
  });
  onTestFinished(() => child.stop('SIGKILL'));
  const url = `http://127.0.0.1:${port}`;
  await eventually(() => !child.isRunning() || fetch(url));
  expect(child.isRunning(), child.output()).toBe(true);
  return url;
}

describe.each(Object.keys(REGISTRIES))('against %s', (name) => {
  let env: object;
  let client: ProconsulClient;
  beforeAll(async () => {
    const { address, token, close } = await REGISTRIES[name]();
    env = { CONSUL_HTTP_ADDR: new URL(address).host, CONSUL_HTTP_TOKEN: token };
    client = createClient({ address, token });
    return close;
  });

  async function register(Name: string, Port: number): Promise<void> {
    await client.agent.services.register({ Name, Address: '127.0.0.1', Port });
    await eventually(async () => (await client.health.service(Name))[0].Service.Port === Port);
  }

  test('ky, axios and hc', async () => {
    expect(await run(env, 'http-clients.mts')).toEqual(
      ['ky', 'axios', 'hc'].map((by) => `{ created: { by: '${by}' } }`),
    );
  });

  test('live configuration with zod and valibot', async () => {
    expect(await run(env, 'live-config.mts')).toEqual([
      "loaded { host: 'db1', port: 5432 }",
      expect.stringMatching(/^InvalidConfigError: .*example\/app\/: db\/port: /),
      "kept { host: 'db1', port: 5432 }",
      "changed { host: 'db2', port: 6432 }",
      'valibot 6433',
    ]);
  });

  test('the examples of the last release are unchanged, or print the same', async () => {
    const cwd = join(releaseBuild(LAST_RELEASE).root, 'docs/examples');
    const files = globSync('*.mts', { cwd });
    expect(files).toContain('live-config.mts');
    for (const file of files) {
      const source = readFileSync(join(cwd, file));
      if (source.equals(readFileSync(join(project, file)))) continue;
      writeFileSync(join(project, 'released.mts'), source);
      // In its own checkout, the example imports that release.
      const released = await promisify(execFile)(process.execPath, [file], { cwd, env });
      const current = await promisify(execFile)(process.execPath, ['released.mts'], { cwd: project, env });
      expect(current.stdout, file).toBe(released.stdout);
    }
  });

  test("HTTPS with a certificate for the service's name, and no other", async () => {
    const issue = createPki(project);
    const call = async (host: string) => {
      const { ca_file, cert_file, key_file } = issue(host, `DNS:${host}`);
      const tls = { cert: `${readFileSync(cert_file)}${readFileSync(ca_file)}`, key: readFileSync(key_file) };
      const server = createTlsServer(tls, ({ socket }, response) => response.end(socket.servername));
      await register('payments', await listen(server));
      return run(env, 'https.mts', 'root.pem');
    };
    expect(await call('payments.service.consul')).toEqual(['payments.service.consul']);
    await expect(call('other.service.consul')).rejects.toThrow('ERR_TLS_CERT_ALTNAME_INVALID');
  });

  test('the Worker forwards requests, follows a moved instance and reads configuration', async () => {
    const url = await startWorker("export { default } from '../worker.mts';", env);
    const call = async (path: string, init?: RequestInit) => (await fetch(url + path, init)).text();
    expect((await fetch(url)).status).toBe(503);
    await register('backend', await listen(echo('first')));
    expect(await call('/a?b', { method: 'POST', body: 'c' })).toBe('first POST /a?b c');
    await register('backend', await listen(echo('second')));
    await eventuallyHolds(async () => expect(await call('/')).toBe('second GET /'));
    await client.kv.put('edge/limit', '7');
    expect(await call('/limit')).toBe('{"limit":7}');
  });

  test('in workerd, ky, axios, hc and service() share a client at module scope', async () => {
    const url = await startWorker(
      `import { env } from 'cloudflare:workers';
      import axios from 'axios';
      import { hc } from 'hono/client';
      import ky from 'ky';
      import { createClient, optionsFromEnv } from 'proconsul/client';
      const client = createClient(optionsFromEnv(env));
      const service = client.service('shared');
      const { fetch } = client;
      const url = 'http://shared.service.consul';
      export default { fetch: async () => Response.json(await Promise.all([
        ky.post(url, { fetch, body: 'ky' }).text(),
        axios.post(url, 'axios', { adapter: 'fetch', env: { fetch } }).then(({ data }) => data),
        hc(url, { fetch }).index.$post({ json: 1 }).then((response) => response.text()),
        service.fetch('/').then((response) => response.text()),
      ])) };`,
      env,
    );
    for (const each of ['first', 'second']) {
      await register('shared', await listen(echo(each)));
      const expected = ['POST / ky', 'POST / axios', 'POST / 1', 'GET /'].map((line) => `${each} ${line}`);
      await eventuallyHolds(async () => expect(await (await fetch(url)).json()).toEqual(expected));
    }
  });
});

test('an outage', async () => {
  expect(await run({}, 'outage.mts')).toEqual([
    'unavailable: true',
    'no longer the leader; the limit is still 100',
    'the leader again',
  ]);
});
