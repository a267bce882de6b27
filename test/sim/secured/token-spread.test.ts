import { expect, test, vi } from 'vitest';
import { LocalState } from '../../../node/agent/local/local-state.ts';
import { HTTP_PORT, HttpNetwork } from '../world/http.ts';
import { CLIENTS, MANAGEMENT, NODES, SERVERS, SecuredCluster } from './cluster.ts';
import { createTeams } from './teams.ts';

const ANONYMOUS_ACCESSOR = '00000000-0000-0000-0000-000000000002';
const TTL = { TTL: '1h', Status: 'passing' };
const times = (count, send) => Promise.all(Array.from({ length: count }, (_, i) => send(i)));

test("a caller without a token does not get an agent's default token", () =>
  SecuredCluster.run(async (cluster) => {
    await cluster.ok('PUT', 'kv/secret', { body: 1 });
    for (const via of NODES)
      await cluster.ok('PUT', 'agent/token/default', { via, body: { Token: MANAGEMENT } });
    expect((await cluster.call('GET', 'kv/secret', { via: 'client1', token: '' })).status).toBe(200);

    const status = async (method, path, body?) =>
      (await cluster.call(method, path, { token: '', body })).status;
    expect(new Set(await times(20, (i) => status('GET', `kv/secret?stale&${i}`)))).toEqual(new Set([403]));
    expect(await status('GET', 'acl/token/self')).toBe(403);
    expect(await status('PUT', 'agent/service/register', { Name: 'web' })).toBe(403);
    const node = { Node: 'external', Address: '192.0.2.1' };
    expect(await status('PUT', 'catalog/register', node)).toBe(403);
    expect(await status('PUT', 'catalog/register', { ...node, Token: MANAGEMENT })).toBe(200);
    const headers = ['Authorization', `Bearer ${MANAGEMENT}`];
    expect((await cluster.call('GET', 'kv/secret', { token: '', headers })).status).toBe(200);
  }));

test("an alias check of a caller without a token does not read with an agent's default token", () =>
  SecuredCluster.run(async (cluster) => {
    const Rules = 'service "web" { policy = "write" } node_prefix "" { policy = "read" }';
    await cluster.ok('PUT', 'acl/policy', { body: { Name: 'web', Rules } });
    await cluster.ok('PUT', `acl/token/${ANONYMOUS_ACCESSOR}`, { body: { Policies: [{ Name: 'web' }] } });
    for (const via of NODES)
      await cluster.ok('PUT', 'agent/token/default', { via, body: { Token: MANAGEMENT } });
    const Check = { CheckID: 'db', Name: 'db', ServiceID: 'db', Status: 'critical', Output: 'secret' };
    const body = { Node: 'db-host', Address: '192.0.2.2', Service: { Service: 'db' }, Check };
    await cluster.ok('PUT', 'catalog/register', { body });

    const alias = { AliasNode: 'db-host', AliasService: 'db' };
    const put = (path, body) => cluster.ok('PUT', path, { token: '', body });
    await put('agent/service/register', { Name: 'web', Address: '192.0.2.1', Check: alias });
    await put('agent/check/register', { Name: 'added', ServiceID: 'web', ...alias });
    await cluster.sleep(30_000);
    const output = { Output: expect.not.stringContaining('secret') };
    expect(await cluster.ok('GET', 'health/checks/web')).toMatchObject([output, output]);
  }));

test("a caller's token reaches no client agent that is not configured, even while all servers are down", () => {
  const gatewaySettings = {};
  return SecuredCluster.run(
    async (cluster) => {
      const urlOf = (node) => `http://${cluster.ipOf(node)}:${HTTP_PORT}`;
      Object.assign(gatewaySettings, { GATEWAY_NODES: urlOf('client1') });
      cluster.gateway('gateway').end();
      using transports = vi.spyOn(HttpNetwork.prototype, 'transportOf');
      cluster.restartGateway('gateway');
      using send = vi.spyOn(transports.mock.results[0].value, 'send');
      await cluster.sleep(5000);
      const reads = () => times(40, (i) => cluster.call('GET', `kv/${i}?stale`));
      await reads();
      const sessions = await times(10, () => cluster.ok('PUT', 'session/create', { body: { TTL: '1h' } }));
      expect(sessions).toHaveLength(10);
      for (const server of SERVERS) cluster.kill(server);
      await reads();
      const withToken = send.mock.calls.filter(([, { headers }]) => headers.includes(MANAGEMENT));
      expect(new Set(withToken.map(([url]) => url))).toEqual(new Set([...SERVERS, 'client1'].map(urlOf)));
    },
    undefined,
    { gatewaySettings },
  );
});

test('a floating service moves without its token, and keeps its health', () =>
  SecuredCluster.run(async (cluster) => {
    const token = (await createTeams(cluster)).a.SecretID;
    const body = { Name: 'a-web', Address: '192.0.2.1', Check: TTL };
    await cluster.ok('PUT', 'agent/service/register', { token, body });
    const [{ Node: first }] = await cluster.ok('GET', 'catalog/service/a-web');
    const second = CLIENTS.find((node) => node !== first);
    using applied = vi.spyOn(LocalState.prototype, 'setService');
    cluster.kill(first);
    const local = cluster.agent(second).local;
    await cluster.eventually(async () => expect(local.services().size).toBe(1));
    // Another caller's write gets the placement in its response.
    await cluster.ok('PUT', 'agent/check/register', {
      via: second,
      body: { Name: 'more', ServiceID: 'a-web', ...TTL },
    });
    expect(applied.mock.calls.map(([record]) => record.token)).toEqual(['', '']);
    await cluster.ok('PUT', 'agent/check/fail/service:a-web', { token });
    await cluster.eventually(async () => expect(await cluster.resolve('a-web')).toEqual([]));
  }));

test('a page of another origin needs a valid token', () =>
  SecuredCluster.run(async (cluster) => {
    const headers = ['Origin', 'https://app.example', 'Sec-Fetch-Site', 'cross-site'];
    for (const via of ['gateway', 'client1']) {
      const outcome = async (token) =>
        (await cluster.call('GET', 'catalog/nodes', { via, token, headers })).text;
      expect(await outcome(MANAGEMENT)).toContain('server1');
      expect(await outcome('')).toContain(via === 'gateway' ? 'GATEWAY_CORS_ORIGINS' : 'response_headers');
      expect(await outcome('anonymous')).toContain('another origin');
      expect(await outcome('invented')).toContain('ACL not found');
    }
  }));
