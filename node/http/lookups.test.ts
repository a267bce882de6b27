import { expect, onTestFinished, test } from 'vitest';
import { LookupCounter } from '../../shared/consumers/lookup-counter.ts';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { memberReport } from '../rpc/endpoints.ts';
import { send, startTestServer } from './testing/test-server.ts';

async function start() {
  const lookups = new LookupCounter(simulatedEnv(1).clock);
  const server = await startTestServer({}, { lookups });
  onTestFinished(() => server.server.close());
  server.backend.stub('Health.ServiceNodes', (_, { minIndex, signal }) =>
    minIndex > 0
      ? new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason)))
      : [],
  );
  const counted = () =>
    lookups
      .due()
      .map(({ kind, name, datacenter, address, token, count, watchers }) =>
        [kind, name, datacenter, address, token, count, watchers].filter((each) => each !== '').join(' '),
      )
      .sort();
  const get = (path: string, headers = {}) => send(server, 'GET', `/v1/${path}`, { headers });
  return { server, lookups, counted, get };
}

test('the declared lookups are counted, before the agent cache', async () => {
  const { counted, get } = await start();
  for (let i = 0; i < 3; i++) await get('health/service/web?cached', { 'X-Consul-Token': 't' });
  for (const path of [
    'catalog/service/a%2Fb?dc=dc2',
    'query/near/execute',
    'query/near/explain',
    'health/node/web',
    'agent/health/service/name/local',
  ])
    await get(path);
  await get('health/service/web', { 'X-Proconsul-Lookup': 'ignored' });
  await get('health/service/web', { 'X-Proconsul-Lookup': 'relayed', Authorization: 'Bearer u' });
  expect(counted()).toEqual([
    'query near 127.0.0.1 1 0',
    'service a/b dc2 127.0.0.1 1 0',
    'service local 127.0.0.1 1 0',
    'service web 127.0.0.1 t 3 0',
    'service web u 1 0',
  ]);
});

test('a blocking query is a watcher until its client leaves', async () => {
  const { counted, server } = await start();
  const client = new AbortController();
  const blocked = send(server, 'GET', '/v1/health/service/web?index=7', { signal: client.signal });
  await expect.poll(counted).toEqual(['service web 127.0.0.1 1 1']);
  client.abort();
  await expect(blocked).rejects.toThrow();
  await expect.poll(counted).toEqual(['service web 127.0.0.1 1 0']);
});

test('gateways are noted when they list the pool, and other clients are not', async () => {
  const { get, lookups } = await start();
  for (const headers of [{}, { 'X-Proconsul-Gateway': 'g1 0 0' }, { 'X-Proconsul-Lookup': 'relayed' }])
    await get('internal/proconsul/pool', headers);
  expect([...lookups.gateways.values()]).toEqual(['g1', '127.0.0.1']);
});

test("a gateway's long name is cut as in its own reports, so that the agent's report stays valid", async () => {
  const { get, lookups } = await start();
  await get('internal/proconsul/pool', { 'X-Proconsul-Gateway': `${'g'.repeat(300)} 0 0` });
  expect([...lookups.gateways]).toEqual(['g'.repeat(256)]);
});

test('a malformed report is refused before it reaches a server', async () => {
  const { server } = await start();
  const report = { intervalMs: 1000, gateways: [], lookups: [] };
  const lookup = { kind: 'service', name: 'web', protocol: 'http' };
  const statusOf = async (changes: object) => {
    const body = JSON.stringify({ name: 'g1', counts: { ...report, ...changes } });
    return (await send(server, 'PUT', '/v1/internal/proconsul/member-report', { body })).status;
  };
  server.backend.stub(memberReport.name, () => true);
  expect(await statusOf({ lookups: [lookup] })).toBe(200);
  expect(server.backend.lastCall().args).toMatchObject({ source: 'gateway' });
  for (const changes of [{ count: -1 }, { protocol: 'ftp' }, { name: 'x'.repeat(257) }])
    expect(await statusOf({ lookups: [{ ...lookup, ...changes }] })).toBe(400);
  expect(await statusOf({ intervalMs: 1e9 })).toBe(400);
});
