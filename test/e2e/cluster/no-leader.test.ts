/** Error messages and the endpoints that remain available after quorum loss. */

import { afterAll, beforeAll, expect, test } from 'vitest';
import type { LocalCluster } from '../../../launch/local-cluster.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { request } from '../../../shared/testing/request.ts';
import { startSecuredCluster, useSecuredCluster } from '../security.ts';

useSecuredCluster();

let pool: LocalCluster;

beforeAll(async () => {
  pool = await startSecuredCluster({
    servers: 3,
    clients: 1,
    hasGateway: false,
    settings: { performance: { rpc_hold_timeout: '1s' } },
  });
});
afterAll(() => pool?.stop());

test.each(['server1', 'client1'])('at %s', async (name) => {
  const url = pool.agents.find((agent) => agent.name === name)?.url ?? '';
  const running = pool.agents.filter((agent) => agent.process.isRunning()).length;
  if (running === 4) {
    for (const agent of pool.agents) {
      for (const mode of ['', '&stale', '&consistent']) {
        await request(`${url}/v1/kv/kept`, { body: 'value' });
        const read = eventually(async () => {
          const { text } = await request(`${agent.url}/v1/kv/kept?raw${mode}`);
          return text === 'value';
        }, `${agent.name}${mode}`);
        expect(await read).toBe(true);
      }
    }
    await Promise.all([pool.agents[1]?.process.stop('SIGKILL'), pool.agents[2]?.process.stop('SIGKILL')]);
    await eventually(async () => (await request(`${url}/v1/status/leader`)).text === '""', 'no leader');
  }
  const refusal = { status: 500, text: 'No cluster leader' };
  expect(await request(`${url}/v1/kv/kept`)).toMatchObject(refusal);
  expect(await request(`${url}/v1/kv/kept?consistent`)).toMatchObject(refusal);
  expect(await request(`${url}/v1/kv/kept`, { body: 'other' })).toMatchObject(refusal);
  const stale = await request(`${url}/v1/kv/kept?raw&stale`);
  expect(stale).toMatchObject({ status: 200, text: 'value' });
  expect(stale.headers.get('x-consul-knownleader')).toBe('false');
  // Agent-local endpoints keep working.
  expect(await request(`${url}/v1/agent/service/register`, { body: '{"Name": "local"}' })).toMatchObject({
    status: 200,
  });
  expect((await request(`${url}/v1/agent/services`)).text).toContain('"local"');
});
