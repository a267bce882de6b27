import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, onTestFinished, test } from 'vitest';
import { startFakeAgent } from '../../testing/fake-agent.ts';
import { runCli } from '../../testing/run-cli.ts';

const CATALOG = 'GET /v1/internal/proconsul/definitions';
const KEYS = 'GET /v1/kv/*';
const ROUTES = {
  [CATALOG]: { body: [{ Source: 'floating', Node: 'a', Version: 1, Definition: { Name: 'web' } }] },
  'GET /v1/agent/definitions': { body: {} },
  [KEYS]: { status: 404, body: '' },
};

const folder = mkdtempSync(join(tmpdir(), 'proconsul-apply-'));
afterAll(() => rmSync(folder, { recursive: true }));

async function run(args: string[], routes = {}) {
  const agent = await startFakeAgent({ ...ROUTES, ...routes });
  onTestFinished(() => agent.close());
  return runCli(args, agent);
}

test.each([
  ['{name: consul}', 1],
  ['{name: exporter, id: Consul}', 1],
  ['{name: consul, id: consul-metrics}', 2],
])("apply reserves the servers' service ID: %s exits with %i", async (service, code) => {
  const path = join(folder, 'services.yaml');
  writeFileSync(path, `services: [${service}]`);
  const result = await run(['apply', '-f', path, '-owner=a', '-check']);
  expect([result.code, result.err.includes('reserved')]).toEqual([code, code === 1]);
});

test.each([CATALOG, KEYS] as const)('export warns if ACLs filter %s', async (route) => {
  const headers = { 'X-Consul-Results-Filtered-By-Acls': 'true' };
  const { code, err } = await run(['export'], { [route]: { ...ROUTES[route], headers } });
  expect([code, err]).toEqual([0, expect.stringContaining('token cannot read')]);
});

test('export warns about an empty result, but not about a complete one', async () => {
  expect(await run(['export'])).toMatchObject({ code: 0, err: '' });
  expect((await run(['export'], { [CATALOG]: { body: [] } })).err).toContain('export is empty');
  expect((await run(['export', '-service=wbe'])).err).toContain('export is empty');
});
