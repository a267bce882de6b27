/**
 * External services: a monitor such as consul-esm writes check results to the catalog, and Prometheus selects
 * services with `filter`.
 */

import http from 'node:http';
import type { AddressInfo } from 'node:net';
import { startServer, type TestServer } from 'proconsul/testing';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { fetchJson } from '../../../launch/programs.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { requestJson } from '../../../shared/testing/request.ts';
import { TOKENS } from '../../secured-config.ts';

const EXTERNAL = 'node-meta=external-node:true&node-meta=external-probe:true';

let server: TestServer;
let isUp = true;
const service = http.createServer((_request, response) => {
  response.writeHead(isUp ? 200 : 503).end(isUp ? 'fine' : 'overloaded');
});

beforeAll(async () => {
  server = await startServer({ gateway: true, acl: { token: TOKENS.management } });
  await new Promise<void>((resolve) => service.listen(0, '127.0.0.1', resolve));
});
afterAll(async () => {
  service.close();
  await server?.close();
});

const put = <T>(path: string, body: unknown) => requestJson<T>(`${server.address}/v1/${path}`, { body });

interface Check {
  readonly Node: string;
  readonly CheckID: string;
  readonly Status: string;
  readonly Definition: { readonly HTTP: string; readonly IntervalDuration: string };
}

test('a monitor discovers its checks, runs them and writes status changes', async () => {
  const { port } = service.address() as AddressInfo;
  // All fields that the Go client sends, including zero values.
  const check = {
    Node: 'legacy',
    CheckID: 'api-http',
    Name: 'http',
    Status: 'passing',
    Notes: '',
    Output: '',
    ServiceID: 'api',
    ServiceName: 'api',
    ServiceTags: null,
    Type: '',
    ExposedPort: 0,
    Definition: { HTTP: `http://127.0.0.1:${port}/`, Interval: '1s', Timeout: '1s', TLSSkipVerify: false },
  };
  await put('catalog/register', {
    Node: 'legacy',
    Address: '127.0.0.1',
    NodeMeta: { 'external-node': 'true', 'external-probe': 'true' },
    Service: { ID: 'api', Service: 'api', Port: port },
    Checks: [check],
  });
  const session = await put<{ ID: string }>('session/create', { Name: 'monitor', TTL: '60s', LockDelay: 0 });
  expect(await put(`kv/monitor/lock?acquire=${session.ID}`, 'me')).toBe(true);

  const nodes = await fetchJson<{ Node: string }[]>(`${server.address}/v1/catalog/nodes?${EXTERNAL}`);
  expect(nodes?.map(({ Node }) => Node)).toEqual(['legacy']);
  const find = () => fetchJson<Check[]>(`${server.address}/v1/health/state/any?${EXTERNAL}`);
  const [own] = (await find()) ?? [];
  expect(own).toMatchObject({
    CheckID: 'api-http',
    Definition: { HTTP: check.Definition.HTTP, Interval: '1s' },
  });

  isUp = false;
  const { status } = await fetch(own?.Definition.HTTP ?? '');
  const changed = { ...own, Status: 'critical', Output: `HTTP GET: ${status}` };
  const written = await put<{ Errors: unknown }>('txn', [{ Check: { Verb: 'cas', Check: changed } }]);
  expect(written.Errors).toBeNull();
  await eventually(
    async () =>
      ((await fetchJson<unknown[]>(`${server.agentAddress}/v1/health/service/api?passing`)) ?? [0]).length ===
      0,
    'the service to be left out',
  );
});

test('Prometheus discovers only the services that match its filter', async () => {
  for (let i = 0; i < 12; i++) {
    const Tags = i % 4 === 0 ? ['metrics'] : ['other'];
    await put('catalog/register', {
      Node: `n${i}`,
      Address: '10.0.0.1',
      Service: { Service: `s${i}`, Tags },
    });
  }
  const filter = encodeURIComponent('"metrics" in ServiceTags');
  const names = await fetchJson<object>(`${server.address}/v1/catalog/services?stale&filter=${filter}`);
  expect(Object.keys(names ?? {}).sort()).toEqual(['s0', 's4', 's8']);
});
