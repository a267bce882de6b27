/** Registrations through the gateway while the leader is killed. */

import { expect, onTestFinished, test } from 'vitest';
import { startCluster } from '../../../launch/local-cluster.ts';
import { fetchJson } from '../../../launch/programs.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { request } from '../../../shared/testing/request.ts';

// Without client agents, the killed leader also holds a third of the services.
test.each([1, 0])('no registration or deregistration fails with %i client agents', async (clients) => {
  // On a busy machine an election may exceed the default retry deadline.
  const gatewayEnv = { GATEWAY_RETRY_DEADLINE: '2m' };
  const pool = await startCluster({ servers: 3, clients, gatewayEnv });
  onTestFinished(() => pool.stop());
  const api = `${pool.firstGateway.url}/v1`;
  const address = await fetchJson<string>(`${api}/status/leader`);
  const leader = pool.agents.find(({ ports }) => address?.endsWith(`:${ports.server}`));
  if (leader === undefined) throw new Error(`no agent has the address ${address}`);

  const errors: string[] = [];
  const put = async (path: string, body?: object) => {
    const { status, text } = await request(`${api}/agent/service/${path}`, { method: 'PUT', body });
    if (status !== 200) errors.push(`${path}: ${status} ${text}`);
  };
  const kept: string[] = [];
  let started = 0;
  let limit = Number.POSITIVE_INFINITY;
  const writers = Array.from({ length: 32 }, async () => {
    while (started < limit) {
      const n = started++;
      await put('register', { ID: `web${n}`, Name: 'web' });
      if (n % 4 === 0) kept.push(`web${n}`);
      else await put(`deregister/web${n}`);
    }
  });
  await eventually(() => started > 100, 'registrations');
  await leader.process.stop('SIGKILL');
  limit = started + 100;
  await Promise.all(writers);

  expect(errors).toEqual([]);
  const catalog = await fetchJson<{ ServiceID: string }[]>(`${api}/catalog/service/web`);
  expect(catalog?.map(({ ServiceID }) => ServiceID).sort()).toEqual(kept.sort());
});
