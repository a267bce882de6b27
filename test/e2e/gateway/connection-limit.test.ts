/** Gateways whose address has used up `limits.http_max_conns_per_client` at an agent. */

import { once } from 'node:events';
import { connect } from 'node:net';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { type LocalCluster, startCluster } from '../../../launch/local-cluster.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { LAST_RELEASE, releaseBuild } from '../../releases.ts';
import { useOpenCluster } from '../security.ts';
import { startWorker } from '../workerd.ts';

const LIMIT = 24;
const SETTING = 'limits.http_max_conns_per_client';
const QUICK = { GATEWAY_RETRY_DEADLINE: '300ms' };
let cluster: LocalCluster;

beforeAll(async () => {
  useOpenCluster();
  const settings = { limits: { http_max_conns_per_client: LIMIT } };
  cluster = await startCluster({ servers: 1, clients: 1, hasGateway: false, isSecured: true, settings });
});
afterAll(() => cluster?.stop());

/** Keeps the agent at its limit, also when other connections close. @returns a function that ends that */
async function exhaust({ url }): Promise<() => void> {
  const sockets = [];
  const take = async (): Promise<boolean> => {
    const socket = connect(Number(new URL(url).port), '127.0.0.1').on('error', () => undefined);
    sockets.push(socket);
    socket.write('GET /v1/status/leader HTTP/1.1\r\nHost: x\r\n\r\n');
    return String(await once(socket, 'data')).startsWith('HTTP/1.1 200');
  };
  const release = () => {
    for (const socket of sockets) socket.destroy();
  };
  onTestFinished(release);
  await eventually(async () => {
    while (await take());
    return sockets.filter(({ closed, bytesRead }) => !closed && bytesRead > 0).length >= LIMIT + 1;
  }, 'the test to own every connection');
  return release;
}

async function outcome(gateway, path: string, init = {}): Promise<string> {
  const response = await cluster.fetch(gateway, path, init);
  return `${response.status} ${await response.text()}`;
}

async function startGateway(runtime: string, nodes: string) {
  const env = { ...QUICK, GATEWAY_NODES: nodes, GATEWAY_DISCOVERY: 'false' };
  if (runtime === 'Workers') return startWorker(cluster.folder, { ...env, GATEWAY_TOKEN: cluster.token });
  const gateway = await cluster.gateway(`gateway${cluster.gateways.length}`, {
    ...env,
    GATEWAY_MUX: String(!runtime.includes('without')),
  });
  gateway.start();
  await eventually(() => fetch(`${gateway.url}/ready`));
  return { url: gateway.url, [Symbol.asyncDispose]: () => gateway.process.stop('SIGKILL') };
}

const RUNTIMES = ['Node', 'Node without multiplexing', 'Node over TLS', 'Workers'];
const urlsFor = (runtime: string) =>
  runtime.includes('TLS') ? cluster.gatewayNodes : cluster.agents.map(({ url }) => url);

test.each(RUNTIMES)('%s: names the limit, and recovers', async (runtime) => {
  const [url] = urlsFor(runtime);
  const release = await exhaust(cluster.servers[0]);
  await using gateway = await startGateway(runtime, url);
  const reason = `The agent at ${url} refuses more connections from this gateway's address. Raise ${SETTING} on the agents.`;
  const ready = await fetch(`${gateway.url}/ready`);
  expect([ready.status, await ready.text()]).toEqual([503, `${reason}\n`]);

  const key = `kv/${encodeURIComponent(runtime)}`;
  const put = (body: string) => ({ method: 'PUT', body });
  const requests = [
    [key, put('x')],
    [`${key}?index=1&wait=1s`],
    ['session/create', put('{}')],
    ['snapshot'],
    ['prometheus/sd'],
    ['agent/services'],
    ['agent/service/register', put('{"Name":"web","Address":"10.0.0.1"}')],
    ['agent/service/deregister/web', put('')],
    ['agent/check/pass/web', put('')],
    ['agent/health/service/name/web'],
  ];
  const outcomes = await Promise.all(requests.map(([path, init]) => outcome(gateway, path, init)));
  const withoutClaim = outcomes.map((text) => text.replace(' Nothing was changed.', ''));
  expect(withoutClaim).toEqual(requests.map(() => `503 ${reason}`));
  expect(outcomes[0]).toContain('Nothing was changed.');

  release();
  await eventually(async () => (await fetch(`${gateway.url}/ready`)).ok);
  await eventually(async () => (await outcome(gateway, key)) === '404 ');
});

test.each(RUNTIMES)('%s: uses another agent while the leader is at its limit', async (runtime) => {
  await exhaust(cluster.servers[0]);
  await using gateway = await startGateway(runtime, urlsFor(runtime).join());
  await eventually(async () => (await fetch(`${gateway.url}/ready`)).ok);
  expect(await outcome(gateway, 'kv/moved', { method: 'PUT', body: runtime })).toBe('200 true');
  expect(await outcome(gateway, 'kv/moved?raw')).toBe(`200 ${runtime}`);
});

test("the previous release's gateway uses another agent while the leader is at its limit", async () => {
  const env = { GATEWAY_NODES: urlsFor('Node').join(), GATEWAY_DISCOVERY: 'false', GATEWAY_MUX: 'false' };
  const gateway = await cluster.gateway('previous', env);
  onTestFinished(() => gateway.crash());
  // Selecting a build needs every agent to respond.
  await gateway.run(releaseBuild(LAST_RELEASE));
  await gateway.crash();
  await exhaust(cluster.servers[0]);
  gateway.start();
  await eventually(async () => (await fetch(`${gateway.url}/ready`)).ok);
  expect(await outcome(gateway, 'kv/old', { method: 'PUT', body: 'x' })).toBe('200 true');
  expect(await outcome(gateway, 'kv/old?raw')).toBe('200 x');
});

test('a gateway multiplexes as soon as the agent accepts it', async () => {
  const [server] = cluster.servers;
  const release = await exhaust(server);
  await using gateway = await startGateway('Node', server.url);
  release();
  await eventually(async () => (await fetch(`${gateway.url}/ready`)).ok);
  const keys = Array.from({ length: 2 * LIMIT }, (_, i) => `kv/absent-${i}?index=9999999999&wait=1s`);
  expect(new Set(await Promise.all(keys.map((key) => outcome(gateway, key))))).toEqual(new Set(['404 ']));
});
