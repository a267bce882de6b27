/**
 * Timed maintenance keeps its end through restarts of the agent.
 *
 * @module-tag default-tier
 */

import { expect, test } from 'vitest';
import { startCluster } from '../../../launch/local-cluster.ts';
import { CURRENT } from '../../../launch/member.ts';
import { runCli } from '../../../node/cli/testing/run-cli.ts';
import { createClient } from '../../../shared/client/client.ts';
import { eventuallyHolds } from '../../../shared/testing/eventually.ts';

const inMaintenance = async (cluster, agent) =>
  Object.values(await cluster.call(agent, 'agent/checks')).filter(({ CheckID }) =>
    CheckID.includes('_maintenance'),
  );
const cli = ({ token }, { url }, ...args) =>
  runCli(['maint', ...args], { address: url, env: { CONSUL_HTTP_TOKEN: token } });

test('maintenance ends on time, although its agent restarts', async () => {
  await using cluster = await startCluster({ servers: 1, clients: 1, isSecured: true });
  const [current] = cluster.clients;
  const gateway = cluster.firstGateway;
  await cluster.call(current, 'agent/service/register', { Name: 'db' });
  expect(await cli(cluster, gateway, '-enable', '-for=1h', '-service=db')).toMatchObject({ code: 0 });
  const { out } = await cli(cluster, current);
  expect(out).toMatch(/ID: +db\n +Reason: .*\n +Ends: +\d{4}-.*Z\n\n$/);
  await current.run(CURRENT, 'SIGKILL');
  await eventuallyHolds(async () => expect((await cli(cluster, current)).out).toBe(out));

  await cluster.waitUntilReady();
  await createClient({ address: current.url, token: cluster.token }).agent.services.setMaintenance(
    'db',
    true,
    '',
    {
      forMs: 1000,
    },
  );
  // It is due during or after this restart.
  await current.run(CURRENT, 'SIGKILL');
  await eventuallyHolds(async () => expect(await inMaintenance(cluster, current)).toEqual([]));
});
