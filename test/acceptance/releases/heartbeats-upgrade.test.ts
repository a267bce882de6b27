/**
 * Applications keep registering and sending heartbeats through two gateways while the cluster is upgraded by the guide.
 *
 * @module-tag faults
 * @module-tag nightly
 */

import { expect, test } from 'vitest';
import { LocalCluster } from '../../../launch/local-cluster.ts';
import { CURRENT } from '../../../launch/member.ts';
import { inParallel } from '../../../shared/async/in-parallel.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { LAST_RELEASE, releaseBuild } from '../../releases.ts';
import { pace } from '../../timing.ts';

const PREVIOUS = releaseBuild(LAST_RELEASE);
const IDS = Array.from({ length: 2000 }, (_, i) => `web-${i}`);
const PERIOD_MS = 10_000;
const SLICES = 100;
const definitionOf = (ID) => ({
  ID,
  Name: 'web',
  Address: '192.0.2.1',
  Check: { TTL: '30s', Status: 'passing' },
});

test('no check of 2,000 expires, and no request fails', async () => {
  await using cluster = new LocalCluster();
  await cluster.init(PREVIOUS, 3);
  const servers = [];
  // A busy machine must not cause elections.
  for (const n of [1, 2, 3])
    servers.push(await cluster.agent(`server${n}`, { performance: { raft_multiplier: 3 } }));
  const clients = [await cluster.agent('client'), await cluster.agent('client2', {}, 'client')];
  const gateways = [];
  for (const name of ['gateway', 'gateway2'])
    gateways.push(await cluster.gateway(name, { GATEWAY_PROCESSES: '1' }));
  for (const machine of [...servers, ...clients, ...gateways]) await machine.run(PREVIOUS);
  await cluster.waitUntilReady();

  const failures = [];
  let turn = 0;
  /** Like a load balancer, which takes a gateway out before it stops. */
  let inService = gateways;
  const put = async (path, body = undefined) => {
    const init = { method: 'PUT', headers: { 'X-Consul-Token': cluster.token }, body: JSON.stringify(body) };
    const response = await cluster
      .fetch(inService[turn++ % inService.length], `agent/${path}`, init)
      .catch((error) => error);
    const text = response instanceof Error ? response.message : await response.text();
    if (response.status !== 200) failures.push(`${path}: ${response.status} ${text}`);
  };
  const registered = new Set();
  let isRunning = true;
  const repeating = async (pauseMs, work) => {
    const pending = [];
    for (let n = 0; isRunning; n++) {
      pending.push(work(n));
      await pace(pauseMs);
    }
    await Promise.all(pending);
  };
  const applications = [
    repeating(PERIOD_MS / SLICES, (n) =>
      Promise.all(
        IDS.filter((id, i) => i % SLICES === n % SLICES && registered.has(id)).map((id) =>
          put(`check/pass/service:${id}`),
        ),
      ),
    ),
    repeating(500, async (n) => {
      await put('service/register', definitionOf(`brief-${n}`));
      await put(`check/pass/service:brief-${n}`);
      await put(`service/deregister/brief-${n}`);
    }),
    repeating(1000, async () => {
      for (const { CheckID, ServiceID } of await cluster.call(inService[0], 'health/state/critical'))
        if (ServiceID.startsWith('web-')) failures.push(`${CheckID} is critical`);
    }),
  ];
  try {
    await inParallel(IDS, 32, (id) =>
      put('service/register', definitionOf(id)).then(() => registered.add(id)),
    );
    for (const server of servers) {
      await eventually(async () =>
        (await cluster.cli(clients[0], ['upgrade', 'check', server.name])).output.includes(
          'may be stopped now',
        ),
      );
      await server.run(CURRENT);
    }
    await eventually(async () =>
      (await cluster.cli(clients[0], ['upgrade', 'check'])).output.includes('All servers run'),
    );
    for (const client of clients) {
      await client.run(CURRENT);
      await cluster.waitForAgents();
    }
    for (const gateway of gateways) {
      inService = gateways.filter((other) => other !== gateway);
      await gateway.run(CURRENT);
      await eventually(async () => (await fetch(`${gateway.url}/ready`)).ok);
      inService = gateways;
    }
    await pace(35_000);
  } finally {
    isRunning = false;
    await Promise.all(applications);
  }
  expect(failures.slice(0, 20)).toEqual([]);
  expect(await cluster.call(gateways[0], 'health/service/web?passing')).toHaveLength(IDS.length);
});
