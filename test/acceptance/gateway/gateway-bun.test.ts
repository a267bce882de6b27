/** The installed gateway within the connection limit of real Bun. */

import { afterAll, afterEach, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import { eventually } from '../../../shared/testing/eventually.ts';
import { freePorts } from '../../../shared/testing/ports.ts';
import { startAgent, type TestAgent, temporaryFolder, waitForLeader } from '../../e2e/agent-process.ts';
import { installPackage, RUNTIMES } from '../gateway-runtimes.ts';

/** Blocking queries do not end on their own during the test, so a request that queues behind them never completes. */
const settings = { GATEWAY_MAX_BLOCKING_QUERIES: '1000', GATEWAY_MAX_UPSTREAM_WAIT: '0s' };
const bun = RUNTIMES.find(({ name }) => name.startsWith('Bun'));
const project = temporaryFolder();
let agent: TestAgent;

beforeAll(async () => {
  const flags = ['-server', '-bootstrap', '-hcl=limits { http_max_conns_per_client = 2000 }'];
  agent = await startAgent(project.path, 'n1', flags);
  installPackage(project.path);
  await waitForLeader(agent);
});
afterEach(() => vi.unstubAllEnvs());
afterAll(async () => {
  await agent?.process.stop('SIGKILL');
  project.remove();
});

test.each([
  [300, undefined],
  [40, '32'],
])('%i blocking queries starve no short request (BUN_CONFIG_MAX_HTTP_REQUESTS=%s)', async (count, limit) => {
  vi.stubEnv('BUN_CONFIG_MAX_HTTP_REQUESTS', limit);
  const [port = 0] = await freePorts(1);
  const server = await bun?.start({ project: project.path, port, agentUrl: agent.url, settings });
  onTestFinished(async () => void (await server?.stop('SIGKILL')));
  const call = (path: string, init?: RequestInit) =>
    fetch(`http://127.0.0.1:${port}${bun?.prefix}${path}`, init);
  const put = async (key: string, body: string) =>
    (await call(`/v1/kv/${key}`, { method: 'PUT', body })).status;
  await eventually(async () => (await call('/ready')).ok);
  const keys = Array.from({ length: count }, (_, i) => `${count}/${i}`);
  for (const key of keys) await put(key, 'old');
  const index = (await call(`/v1/kv/${keys.at(-1)}`)).headers.get('x-consul-index');

  const waiting = Promise.all(
    keys.map(async (key) => (await call(`/v1/kv/${key}?raw&index=${index}`)).text()),
  );
  await eventually(async () => (await (await call('/metrics')).text()).includes(`in_flight ${count}\n`));
  expect(await put('short', 'v')).toBe(200);
  expect((await call('/ready')).status).toBe(200);
  for (const key of keys) await put(key, 'new');
  expect(new Set(await waiting)).toEqual(new Set(['new']));
});
