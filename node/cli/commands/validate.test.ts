import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { runCli } from '../testing/run-cli.ts';

const folder = mkdtempSync(join(tmpdir(), 'validate-test-'));
afterAll(() => rmSync(folder, { recursive: true, force: true }));

test("validate prints Consul's exact message, and locations on request", async () => {
  const path = join(folder, 'v.json');
  writeFileSync(path, '{"bind_addr": "127.0.0.1",\n "data_dir": "/x", "no_such_key": 1}');
  const text = `Config validation failed: failed to parse ${path}: 1 error occurred:\n\t* invalid config key no_such_key\n\n\n`;
  expect((await runCli(['validate', path])).err).toBe(text);
  expect((await runCli(['validate', '-locations', path])).err).toBe(
    `${text}    at ${path}:2:20: no_such_key\n`,
  );
});

test.each([
  [{ services: [{ port: 80 }] }, 'Failed to register service "": Service name missing'],
  [{ check: { name: 'x', ttl: '9s', service_id: 'z' } }, 'ServiceID "z" does not exist'],
  [{ check: { name: 'x', args: ['true'] } }, 'Interval must be'],
  [{ watches: [{ type: 'key' }] }, 'Failed to parse watch'],
  [{ tls: { defaults: { ca_file: import.meta.filename } } }, 'it holds no certificate'],
])('validate rejects a configuration that the agent would reject: %j', async (tree, problem) => {
  const path = join(folder, 'bad.json');
  writeFileSync(path, JSON.stringify({ bind_addr: '127.0.0.1', data_dir: join(folder, 'd'), ...tree }));
  const { code, err } = await runCli(['validate', path]);
  expect(err).toContain(problem);
  expect(code).toBe(1);
});

test.each([
  [
    {
      connect: [{ enabled: true, ca_config: [{ leaf_cert_ttl: '72h' }] }],
      auto_config: [{ enabled: false }],
    },
    0,
    /^$/,
  ],
  [{ bind_addr: '[::]', advertise_addr: '[fd00::1]' }, 0, /^$/],
  [{ service: [{ name: 'db', check: [{ ttl: '3s', status: 'failing' }] }] }, 0, /^$/],
  [{ telemetry: { dogstatsd_addr: 'unix:///run/dsd.socket' } }, 0, /^$/],
  [{ tls: { defaults: { ca_file: '/none.pem' } } }, 0, /not checked: .none.pem/],
  [{ connect: { ca_config: { rotation_period: '2160h' } } }, 0, /rotation_period has no effect/],
  [{ performance: { enable_xds_load_balancing: false } }, 0, /balancing has no effect/],
  [{ disable_kv_key_validation: false }, 0, /validation has no effect/],
  [{ http_config: { read_timeout: '15m' } }, 0, /read_timeout has no effect/],
  [
    { server: true, snapshot_agent: { backup_destinations: { google_storage: [{ bucket: '' }] } } },
    0,
    /google_storage has no effect/,
  ],
  [
    { snapshot_agent: { backup_destinations: { google_storage: [{ bucket: 'b' }] } } },
    1,
    /google_storage is not supported/,
  ],
  [{ connect: [{ ca_provider: 'vault' }] }, 1, /unsupported security feature/],
  [{ audit: { rpc_enabled: true } }, 1, /unsupported security feature/],
  [{ auto_config: [{ enabled: true }] }, 1, /unsupported security feature/],
])('validate of %j exits with %i', async (tree, code, err) => {
  const path = join(folder, 'consul.json');
  writeFileSync(path, JSON.stringify({ bind_addr: '127.0.0.1', data_dir: folder, ...tree }));
  expect(await runCli(['validate', path])).toMatchObject({ code, err: expect.stringMatching(err) });
});

const SCRIPT = { name: 'disk', args: ['true'], interval: '30s' };

test.each([
  [{ check: SCRIPT }, /-enable-local-script-checks/, /Scripts are disabled/],
  [{ service: { name: 'db', check: SCRIPT } }, /-enable-local-script-checks/, /Scripts are disabled/],
  [{ tls: { defaults: { ca_file: '/none.pem' } } }, /not checked/, /none.pem/],
])('validate warns about %j, and -strict refuses it', async (tree, warning, refusal) => {
  const path = join(folder, 'partial.json');
  writeFileSync(path, JSON.stringify({ bind_addr: '127.0.0.1', data_dir: folder, ...tree }));
  expect(await runCli(['validate', path])).toMatchObject({ code: 0, err: expect.stringMatching(warning) });
  expect(await runCli(['validate', '-quiet', path])).toEqual({
    code: 0,
    out: '',
    err: 'tls' in tree ? '' : expect.stringMatching(warning),
  });
  expect(await runCli(['validate', '-strict', path])).toMatchObject({
    code: 1,
    err: expect.stringMatching(refusal),
  });
});

test('validate -strict accepts enabled script checks, and other warnings', async () => {
  const path = join(folder, 'whole.json');
  const tree = { check: SCRIPT, enable_local_script_checks: true, enable_syslog: true };
  writeFileSync(path, JSON.stringify({ bind_addr: '127.0.0.1', data_dir: folder, ...tree }));
  expect(await runCli(['validate', '-strict', path])).toMatchObject({
    code: 0,
    err: expect.stringMatching(/^enable_syslog.*\n$/),
  });
});

test('only validate -strict resolves the names of recursors', async () => {
  const path = join(folder, 'recursors.json');
  // The system's resolver refuses so long a label without a query.
  const recursors = [`${'a'.repeat(64)}.invalid`];
  writeFileSync(path, JSON.stringify({ bind_addr: '127.0.0.1', data_dir: folder, recursors }));
  expect(await runCli(['validate', path])).toMatchObject({ code: 0 });
  expect(await runCli(['validate', '-strict', path])).toMatchObject({
    code: 1,
    err: expect.stringContaining('Invalid recursor address'),
  });
});
