/** Default reads that the leader confirms instead of resending equal the agent's own responses. */

import { startServer, type TestServer } from 'proconsul/testing';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { requestText } from '../../../shared/testing/request.ts';
import { startTestGateway, type TestGateway } from '../gateway-process.ts';

const ROOT = '10000000-0000-4000-8000-000000000001';
const READER = '10000000-0000-4000-8000-000000000002';
const PATH = '/v1/health/service/web';
const RULES = 'service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }';

let agent: TestServer;
let gateway: TestGateway;

beforeAll(async () => {
  agent = await startServer({ acl: { token: ROOT } });
  gateway = await startTestGateway(agent.address, { GATEWAY_TOKEN: ROOT });
});

afterAll(async () => {
  await gateway?.process.stop();
  await agent?.close();
});

const call = (method: string, path: string, body?: object) =>
  requestText(agent.address + path, { method, token: ROOT, body });

async function read(url: string, token: string) {
  const response = await fetch(url + PATH, {
    headers: { 'X-Consul-Token': token, 'Accept-Encoding': 'identity' },
  });
  const headers = [...response.headers].filter(([name]) => /^(x-|content-)/.test(name));
  return { status: response.status, headers, body: await response.text() };
}

/** The reader's responses are compared first, while the gateway still holds the one from before the change. */
async function compare(): Promise<void> {
  for (const token of [READER, ROOT, READER, READER, READER])
    expect(await read(gateway.url, token)).toEqual(await read(agent.address, token));
}

test('responses follow changes to the data, the index, the permissions and the whole state', async () => {
  const register = (Node: string, Port: number) =>
    call('PUT', '/v1/catalog/register', { Node, Address: '192.0.2.1', Service: { Service: 'web', Port } });
  for (let i = 0; i < 10; i++) await register(`n${i}`, 1);
  const { ID } = JSON.parse(await call('PUT', '/v1/acl/policy', { Name: 'reader', Rules: RULES }));
  await call('PUT', '/v1/acl/token', { AccessorID: ID, SecretID: READER, Policies: [{ ID }] });
  const saved = await fetch(`${agent.address}/v1/snapshot`, { headers: { 'X-Consul-Token': ROOT } });
  const archive = await saved.bytes();
  await compare();
  const metrics = await fetch(`${gateway.url}/metrics`, { headers: { 'X-Consul-Token': ROOT } });
  const retainedBytes = /^proconsul_gateway_view_bytes\{.*"views"\} (\d+)/m.exec(await metrics.text())?.[1];
  expect(Number(retainedBytes)).toBeGreaterThan((await read(agent.address, ROOT)).body.length);
  for (const change of [
    () => register('n0', 2),
    () =>
      call('PUT', `/v1/acl/policy/${ID}`, {
        Name: 'reader',
        Rules: `${RULES} node "n1" { policy = "deny" }`,
      }),
    // Changes only the reader's index.
    () => register('n1', 2),
    () => call('PUT', '/v1/snapshot', archive),
    () => call('DELETE', `/v1/acl/token/${ID}`),
  ]) {
    await change();
    await compare();
  }
});
