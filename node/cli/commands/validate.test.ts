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
  [{ check: { name: 'x', args: ['true'], interval: '9s' } }, 'Scripts are disabled on this agent'],
  [{ watches: [{ type: 'key' }] }, 'Failed to parse watch'],
  [{ tls: { defaults: { ca_file: '/none.pem' } } }, '/none.pem'],
])('validate rejects a configuration that the agent would reject: %j', async (tree, problem) => {
  const path = join(folder, 'bad.json');
  writeFileSync(path, JSON.stringify({ bind_addr: '127.0.0.1', data_dir: join(folder, 'd'), ...tree }));
  const { code, err } = await runCli(['validate', path]);
  expect(err).toContain(problem);
  expect(code).toBe(1);
});
