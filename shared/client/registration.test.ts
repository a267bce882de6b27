import { expect, onTestFinished, test, vi } from 'vitest';
import { simulatedEnv } from '../testing/simulated-env.ts';
import { createClient } from './client.ts';
import { elapse, fakeServer } from './testing/fake-server.ts';

test.each([
  ['http://gateway.example', ['127.0.0.1']],
  ['http://127.0.0.1:8500', ['127.0.0.1', '10.0.0.2']],
  ['http://127.0.0.1:8500', []],
])('the gateway %s with nodes %j requires an address', async (address, nodes) => {
  const { fetch, requests } = fakeServer({ status: 400 }, { body: nodes.map((Address) => ({ Address })) });
  await expect(createClient({ address, fetch }).register({ Name: 'api' })).rejects.toThrow(
    'needs an Address',
  );
  expect(requests.map(({ method }) => method)).not.toContain('PUT');
});

test('several remote addresses require an address', async () => {
  const client = createClient({ address: ['a:8500', 'b:8500'], fetch: fakeServer({ status: 404 }).fetch });
  await expect(client.register({ Name: 'api' })).rejects.toThrow('needs an Address');
});

test('without a handler, failing heartbeats cause one warning a minute', async () => {
  const warn = vi.spyOn(console, 'warn').mockImplementation(() => undefined);
  onTestFinished(() => warn.mockRestore());
  const env = simulatedEnv(1);
  const server = fakeServer({ body: [{ Checks: [{ ServiceID: 'api-1', Status: 'passing' }] }] });
  const client = createClient({ env, fetch: server.fetch });
  const registered = client.register({ Name: 'api', ID: 'api-1', Address: '10.0.0.1' });
  await elapse(env, 100);
  await registered;
  server.continueWith({ status: 403, body: 'ACL not found' });
  await elapse(env, 90_000);
  const warning = expect.stringMatching(/registration of api-1: .* 403 ACL not found/);
  expect(warn.mock.calls).toEqual([[warning], [warning]]);
});

test.each([
  ['own', 'rejected'],
  ['other', 'fulfilled'],
])('with hidden instances and the readable node %s, an unlisted registration is %s', async (Node, status) => {
  const env = simulatedEnv(1);
  const bodies = {
    '/v1/catalog/nodes': [{ Node }],
    '/v1/agent/checks': { a: { Node: 'own', ServiceID: 'api-1', Status: 'passing' } },
  };
  const headers = { 'X-Consul-Results-Filtered-By-ACLs': 'true' };
  const fetch = async (url) => Response.json(bodies[new URL(url).pathname] ?? [], { headers });
  const service = { Name: 'api', ID: 'api-1', Address: '10.0.0.1' };
  const outcome = Promise.allSettled([createClient({ env, fetch }).register(service, { timeoutMs: 1000 })]);
  await elapse(env, 2000);
  expect(await outcome).toMatchObject([{ status }]);
});

test.each([
  ['a gateway lists the check of a hidden instance', 400, { a: { Node: 'other', Status: 'critical' } }],
  ['a load balancer picks another agent', 404, {}],
  ['a proxy refuses the gateway probe', 401, { a: { Node: 'other', Status: 'critical' } }],
])('a registration that passes in the catalog resolves although %s', async (_, probeStatus, checks) => {
  const env = simulatedEnv(1);
  const entry = { Node: { Node: 'own' }, Checks: [{ ServiceID: 'api-1', Status: 'passing' }] };
  const bodies = { '/v1/health/service/api': [entry], '/v1/agent/checks': checks };
  const headers = { 'X-Consul-Results-Filtered-By-ACLs': 'true' };
  const fetch = async (url) => {
    const { pathname } = new URL(url);
    return Response.json(bodies[pathname] ?? [], {
      headers,
      status: pathname === '/v1/watch' ? probeStatus : 200,
    });
  };
  const service = { Name: 'api', ID: 'api-1', Address: '10.0.0.1' };
  const outcome = Promise.allSettled([createClient({ env, fetch }).register(service, { timeoutMs: 1000 })]);
  await elapse(env, 2000);
  expect(await outcome).toMatchObject([{ status: 'fulfilled' }]);
});
