/** Second opinions and draining with real agents: beside the previous release, after a reload and after a restore. */

import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { LocalCluster } from '../../../launch/local-cluster.ts';
import { CURRENT } from '../../../launch/member.ts';
import { eventually, eventuallyHolds } from '../../../shared/testing/eventually.ts';
import { freePorts } from '../../../shared/testing/ports.ts';
import { LAST_RELEASE, releaseBuild } from '../../releases.ts';

const PREVIOUS = releaseBuild(LAST_RELEASE);

async function start(cluster, builds) {
  await cluster.init(PREVIOUS, 1);
  const server = await cluster.agent('server1');
  const clients = [
    await cluster.agent('client1', {}, 'client'),
    await cluster.agent('client2', {}, 'client'),
  ];
  const gateway = await cluster.gateway('gateway');
  for (const [at, machine] of [server, ...clients, gateway].entries()) await machine.run(builds[at]);
  const call = (...args) => cluster.call(gateway, ...args);
  await eventually(async () => (await call('catalog/nodes')).length === 3);
  const [closedPort] = await freePorts(1);
  const register = (ID, Check) =>
    call('agent/service/register', {
      ID,
      Name: 'app',
      Address: '127.0.0.1',
      Check: { Status: 'passing', ...Check },
    });
  const checks = () => call('health/checks/app');
  return {
    server,
    clients,
    call,
    register,
    checks,
    refused: { TCP: `127.0.0.1:${closedPort}`, Interval: '1s' },
  };
}

test.each([
  ['server', [PREVIOUS, CURRENT, CURRENT, PREVIOUS]],
  ['client agents', [CURRENT, PREVIOUS, PREVIOUS, CURRENT]],
  ['gateway', [CURRENT, CURRENT, CURRENT, PREVIOUS]],
])('failures and heartbeats are published beside the previous %s', async (_, builds) => {
  await using cluster = new LocalCluster();
  const { call, checks, refused, register } = await start(cluster, builds);
  await register('a', refused);
  await register('b', { TTL: '1s' });
  await register('c', { TTL: '1h' });
  await call('agent/check/warn/service:c', {});
  await eventuallyHolds(async () =>
    expect((await checks()).toSorted((x, y) => x.CheckID.localeCompare(y.CheckID))).toMatchObject([
      { Status: 'critical', Output: expect.stringMatching(/refused\nObserved by client\d and client\d\.$/) },
      { Status: 'critical', Output: 'TTL expired' },
      { Status: 'warning' },
    ]),
  );
});

test('an agent that opts out is drained, also after a restore, and gets its share back', async () => {
  await using cluster = new LocalCluster();
  const { call, checks, clients, register, server } = await start(cluster, Array(4).fill(CURRENT));
  const optOut = async (isOut) => {
    const file = join(cluster.folder, 'client1.json');
    writeFileSync(
      file,
      JSON.stringify({ ...JSON.parse(readFileSync(file, 'utf8')), host_floating_services: !isOut }),
    );
    await cluster.call(clients[0], 'agent/reload', {});
  };
  const hostedBy = async (node) =>
    (await checks()).filter(({ Node }) => Node === node).map(({ ServiceID }) => ServiceID);
  for (let n = 0; n < 10; n++) await register(`s${n}`, { TTL: '1h' });
  const share = await hostedBy('client1');
  expect(share).not.toEqual([]);
  const body = await (await cluster.fetch(server, 'snapshot')).arrayBuffer();

  await optOut(true);
  await eventually(async () => (await hostedBy('client2')).length === 10);
  await eventually(async () => {
    await call(`agent/service/deregister/${share[0]}`, {});
    await register(share[0], { TTL: '1h' });
    return (await hostedBy('client1')).length === 0;
  });
  expect((await cluster.fetch(server, 'snapshot', { method: 'PUT', body })).status).toBe(200);
  await eventually(async () => (await hostedBy('client2')).length === 10);
  await optOut(false);
  await eventuallyHolds(async () => expect(await hostedBy('client1')).toEqual(share));

  await cluster.call(clients[0], 'agent/maintenance?enable=true', {});
  expect(await call('health/service/app?passing')).toHaveLength(10);
});
