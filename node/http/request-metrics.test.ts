import { afterEach, expect, test } from 'vitest';
import { badRequest, noClusterLeader } from '../../shared/errors.ts';
import { Metrics } from '../lib/metrics.ts';
import { prometheusText } from '../lib/prometheus-text.ts';
import { send, startTestServer, type TestServer } from './testing/test-server.ts';

let server: TestServer | undefined;
afterEach(() => server?.server.close());

test('counts catalog requests by outcome', async () => {
  const metrics = new Metrics();
  server = await startTestServer({}, { metrics });
  const { backend } = server;
  backend.stub('Catalog.ListNodes', () => []);
  backend.stub('Catalog.ListServices', () => {
    throw noClusterLeader();
  });
  backend.stub('Catalog.Register', () => {
    throw badRequest('no');
  });
  backend.stub('Status.Peers', () => []);
  await send(server, 'GET', '/v1/catalog/nodes');
  await send(server, 'GET', '/v1/catalog/nodes');
  await send(server, 'PUT', '/v1/catalog/nodes');
  await send(server, 'GET', '/v1/catalog/services');
  await send(server, 'PUT', '/v1/catalog/register', { body: '{}' });
  await send(server, 'GET', '/v1/status/peers');
  expect(metrics.report().Counters.map(({ Name, Sum, Labels }) => [Name, Sum, Labels])).toEqual([
    ['consul.client.api.catalog_nodes', 2, { node: 'n1' }],
    ['consul.client.api.catalog_register', 1, { node: 'n1' }],
    ['consul.client.api.catalog_services', 1, { node: 'n1' }],
    ['consul.client.api.success.catalog_nodes', 2, { node: 'n1' }],
    ['consul.client.rpc.error.catalog_services', 1, { node: 'n1' }],
  ]);
  expect(prometheusText(metrics)).toContain(
    'consul_api_http_count{method="GET",path="v1_catalog_nodes"} 2\n',
  );
  expect(prometheusText(metrics)).toContain('consul_api_http_count{method="PUT",path="v1_txn"} 0\n');
});

test('counts ?cached requests by type', async () => {
  const metrics = new Metrics();
  server = await startTestServer({}, { metrics });
  server.backend.stub('Catalog.ListDatacenters', () => ['dc1']);
  for (let i = 0; i < 3; i++) await send(server, 'GET', '/v1/catalog/datacenters?cached');
  expect(
    prometheusText(metrics)
      .match(/^consul_cache_catalog_datacenters.*/gm)
      ?.map((line) => line.split('datacenters_')[1]),
  ).toEqual(['fetch_error 0', 'fetch_success 1', 'hit 2', 'miss_block 0', 'miss_new 1']);
});
