/** The packaged Worker in workerd, with a binding that reaches more than its agents. */

import { once } from 'node:events';
import { createServer } from 'node:http';
import { connect } from 'node:net';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { type LocalCluster, startCluster } from '../../../launch/local-cluster.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { useOpenCluster } from '../security.ts';
import { startTunnel } from '../vpc-binding.ts';
import { startWorker } from '../workerd.ts';

const LIMIT = 16;
let cluster: LocalCluster;

beforeAll(async () => {
  useOpenCluster();
  const settings = { limits: { http_max_conns_per_client: LIMIT } };
  cluster = await startCluster({ servers: 1, clients: 1, hasGateway: false, isSecured: true, settings });
});
afterAll(() => cluster?.stop());

async function started(nodes, variables = {}) {
  const tunnel = await startTunnel();
  const worker = await startWorker(
    cluster.folder,
    {
      GATEWAY_NODES: nodes,
      GATEWAY_TOKEN: cluster.token,
      GATEWAY_VPC_BINDING: 'AGENTS',
      GATEWAY_RETRY_DEADLINE: '300ms',
      ...variables,
    },
    tunnel.module,
  );
  onTestFinished(async () => {
    await worker[Symbol.asyncDispose]();
    tunnel[Symbol.dispose]();
  });
  return { tunnel, worker };
}

async function outcome(pending) {
  const response = await pending;
  return `${response.status} ${await response.text()}`;
}

async function listen(listener) {
  const server = createServer(listener);
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => server.close().closeAllConnections());
  return `127.0.0.1:${server.address().port}`;
}

/** Sends the target as it is, which `fetch` would normalize. */
async function sendRaw({ url }, method, target, headers) {
  const { host, port } = new URL(url);
  const all = { Host: host, Connection: 'close', 'X-Consul-Token': cluster.token, ...headers };
  const lines = Object.entries(all).map(([name, value]) => `${name}: ${value}\r\n`);
  const socket = connect(Number(port), '127.0.0.1');
  socket.write(`${method} ${target} HTTP/1.1\r\n${lines.join('')}Content-Length: 0\r\n\r\n`);
  return text(socket);
}

test.each(['MISSING', 'GATEWAY_NODES'])('naming %s as the binding is a clear error', async (name) => {
  const { worker } = await started(cluster.servers[0].url, { GATEWAY_VPC_BINDING: name });
  expect(await outcome(cluster.fetch(worker, 'status/leader'))).toBe(
    `500 The gateway is not configured. GATEWAY_VPC_BINDING names "${name}", but the Worker has no such network binding. Add it to [[vpc_networks]] in wrangler.toml.`,
  );
});

test("the cluster's private CA is named as the cause, and a write is known not to be applied", async () => {
  const { worker } = await started(cluster.gatewayNodes[0]);
  const cause = 'ProxyError: tls_certificate_error. A binding trusts no private CA';
  expect(await outcome(fetch(`${worker.url}/ready`))).toContain(`503 ${cause}`);
  const failed = await outcome(cluster.fetch(worker, 'kv/a', { method: 'PUT', body: 'x' }));
  expect(failed).toMatch(new RegExp(`^503 .*${cause}.*Nothing was changed`));
});

test('watches beyond the connection limit name the setting', async () => {
  const { tunnel, worker } = await started(cluster.servers[0].url, { GATEWAY_DISCOVERY: 'false' });
  await cluster.call(worker, 'kv/watched', 1);
  const stop = new AbortController();
  onTestFinished(() => stop.abort());
  const init = { signal: stop.signal };
  const watches = Array.from({ length: 2 * LIMIT }, (_, i) =>
    outcome(cluster.fetch(worker, `kv/watched-${i}?index=9999999999&wait=20s`, init)).catch(String),
  );
  expect(await Promise.race(watches)).toMatch(/^503 .*Raise limits\.http_max_conns_per_client/);
  expect(tunnel.open.size).toBeGreaterThan(0);
});

test('no header, path or query sends a request to anything but the discovered agents', async () => {
  const received = [];
  const other = await listen(({ url }, response) => response.end(String(received.push(url))));
  const { tunnel, worker } = await started(cluster.servers[0].url);
  await eventually(() => cluster.call(worker, 'agent/services'));
  const url = `http://${other}`;
  const targets = [
    ...['//', '/\\', '/@', '/.@', '/v1/../..//', '/v1/kv/..//', '/%2F', '/ui/..//', '/v1/agent/service/'].map(
      (start) => `${start}${other}/v1/status/leader`,
    ),
    `${url}/v1/status/leader`,
    `/v1/catalog/nodes?dc=${other}&near=${url}&node=${url}`,
    `/v1/prometheus/sd?service=//${other}&dc=${url}`,
    `/v1/health/state/any?filter=${url}#@${other}`,
    `/resolve?name=${other}`,
  ];
  const names = [
    'Host',
    'X-Forwarded-Host',
    'Forwarded',
    'X-Proconsul-Node',
    'Location',
    'Origin',
    'Referer',
  ];
  for (const method of ['GET', 'PUT']) {
    for (const target of targets) expect(await sendRaw(worker, method, target)).toMatch(/^HTTP\/1.1 \d/);
    for (const headers of names.flatMap((name) => [{ [name]: other }, { [name]: url }]))
      for (const target of ['/v1/agent/self', '/v1/agent/check/pass/a', '/v1/kv/a'])
        await sendRaw(worker, method, target, headers);
  }
  expect(received).toEqual([]);
  expect(tunnel.destinations.size).toBeGreaterThan(0);
  expect(cluster.agents.map((agent) => agent.url)).toEqual(expect.arrayContaining([...tunnel.destinations]));
});

test.each([301, 302, 307, 308])("an agent's redirect with status %i is never followed", async (status) => {
  const received = [];
  const other = await listen(({ url }, response) => response.end(String(received.push(url))));
  const agent = await listen((_, response) =>
    response.writeHead(status, { Location: `http://${other}/` }).end(),
  );
  const { tunnel, worker } = await started(`http://${agent}`);
  for (const path of [
    'v1/kv/a',
    'v1/agent/services',
    'v1/prometheus/sd',
    'resolve?name=a.service.consul',
    'ready',
  ])
    for (const method of ['GET', 'PUT']) await sendRaw(worker, method, `/${path}`);
  expect([received, tunnel.destinations]).toEqual([[], new Set([`http://${agent}`])]);
});
