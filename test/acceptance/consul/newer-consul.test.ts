/** Operator calls and later Consul behaviour, on a secured server and client agent. */

import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { fetchJson } from '../../../launch/programs.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { request } from '../../../shared/testing/request.ts';
import { cli, startAgent, type TestAgent, temporaryFolder, waitForLeader } from '../../e2e/agent-process.ts';
import { createToken, useSecuredCluster } from '../../e2e/security.ts';

useSecuredCluster();
const folder = temporaryFolder();
let server: TestAgent;
let client: TestAgent;

beforeAll(async () => {
  server = await startAgent(folder.path, 'server', ['-server', '-bootstrap']);
  client = await startAgent(folder.path, 'client', [
    `-retry-join=127.0.0.1:${server.ports.serfLan}`,
    '-retry-interval=1s',
  ]);
  await waitForLeader(server);
  await waitForLeader(client);
});
afterAll(async () => {
  await Promise.all([server, client].map((agent) => agent?.process.stop('SIGKILL')));
  folder.remove();
});

const put = (path: string, body: unknown, token?: string) =>
  request(`${server.url}/v1/${path}`, { body, token });

test('a client agent manages the keys of the WAN and LAN pools', async () => {
  const key = Buffer.alloc(32, 7).toString('base64');
  await eventually(
    async () => (await cli(client, 'keyring', `-install=${key}`)).code === 0,
    'the installation',
  );
  expect(await fetchJson(`${client.url}/v1/operator/keyring`)).toMatchObject([
    { WAN: true, Keys: { [key]: 1 } },
    { WAN: false, Keys: { [key]: 2 } },
  ]);
  expect(
    (await fetch(`${client.url}/v1/operator/keyring`, { headers: { 'X-Consul-Token': '' } })).status,
  ).toBe(403);
});

test('updating a check through the catalog needs write access to its existing node or service', async () => {
  const base = { Node: 'n', Address: '127.0.0.9' };
  await put('catalog/register', { ...base, Service: { Service: 'web' } });
  await put('catalog/register', {
    ...base,
    Service: { Service: 'db' },
    Checks: [{ CheckID: 'node' }, { CheckID: 'db', ServiceID: 'db' }],
  });
  for (const [rules, CheckID, ServiceID, isAllowed] of [
    ['service "web" { policy = "write" }', 'node', 'web', false],
    ['service "web" { policy = "write" }', 'db', 'web', false],
    ['node "n" { policy = "write" }', 'db', '', false],
    ['node "n" { policy = "write" }', 'node', '', true],
    ['service "db" { policy = "write" }', 'db', 'db', true],
  ] as const) {
    const { secret: token } = await createToken(server.url, rules);
    const Check = { Node: 'n', CheckID, ServiceID, Status: 'passing' };
    expect((await put('catalog/register', { ...base, SkipNodeUpdate: true, Check }, token)).status).toBe(
      isAllowed ? 200 : 403,
    );
    expect((await put('txn', [{ Check: { Verb: 'set', Check } }], token)).status).toBe(isAllowed ? 200 : 409);
  }
});

test('kv import puts keys below the prefix, and snapshot inspect reports their total size', async () => {
  const { stdout } = await cli(
    server,
    'kv',
    'import',
    '-prefix=stage',
    '[{"key":"app/a","value":"YQ=="},{"key":"dir/"}]',
  );
  expect(stdout).toBe('Imported: stage/app/a\nImported: stage/dir/\n');
  const file = join(folder.path, 'backup.snap');
  await cli(server, 'snapshot', 'save', file);
  const report = JSON.parse(
    (await cli(server, 'snapshot', 'inspect', '-format=json', '-kvdetails', file)).stdout,
  );
  expect(report.TotalSizeKV).toBe(report.StatsKV[0].Sum + report.StatsKV[1].Sum);
  expect(report.TotalSize).toBeGreaterThan(report.TotalSizeKV);
});

test('the keys of later releases are accepted with a warning, except for TLS curves', async () => {
  const validate = async (config: object) => {
    const file = join(folder.path, 'later.json');
    await writeFile(file, JSON.stringify({ data_dir: folder.path, bind_addr: '127.0.0.1', ...config }));
    const { code, stdout, stderr } = await cli(server, 'validate', file);
    return [code, stdout + stderr];
  };
  for (const [key, config] of Object.entries({
    default_deregister: { connect: { default_deregister_critical_service_after: '1m' } },
    'telemetry.certificate': { telemetry: { certificate: { enabled: true } } },
    feature_gates: { feature_gates: { a: true } },
    http_max_request_body_size: { limits: { http_max_request_body_size: 1024 } },
  }))
    expect(await validate(config)).toEqual([0, expect.stringContaining(key)]);
  expect(await validate({ tls: { defaults: { tls_ecdh_curves: 'X25519' } } })).toEqual([
    1,
    expect.stringContaining('tls_ecdh_curves is not supported'),
  ]);
});
