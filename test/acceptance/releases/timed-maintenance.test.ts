/**
 * Earlier agents would ignore `for`, so the gateway, the CLI and the client library refuse it for them.
 *
 * @module-tag default-tier
 */

import { expect, test } from 'vitest';
import { LocalCluster } from '../../../launch/local-cluster.ts';
import { CURRENT } from '../../../launch/member.ts';
import { runCli } from '../../../node/cli/testing/run-cli.ts';
import { createClient } from '../../../shared/client/client.ts';
import { eventuallyHolds } from '../../../shared/testing/eventually.ts';
import { request } from '../../../shared/testing/request.ts';
import { releaseBuild } from '../../releases.ts';

const REFUSAL = expect.stringContaining('needs Proconsul 0.10.0');

const inMaintenance = async (cluster, agent) =>
  Object.values(await cluster.call(agent, 'agent/checks')).filter(({ CheckID }) =>
    CheckID.includes('_maintenance'),
  );
const cli = ({ token }, { url }, ...args) =>
  runCli(['maint', ...args], { address: url, env: { CONSUL_HTTP_TOKEN: token } });

async function expectRefusals(cluster, target) {
  const { agent } = createClient({ address: target.url, token: cluster.token });
  const refused = { name: 'RequestError', status: 400, message: REFUSAL };
  await expect(agent.services.setMaintenance('web', true, '', { forMs: 1000 })).rejects.toMatchObject(
    refused,
  );
  await expect(agent.setMaintenance(true, '', { forMs: 1000 })).rejects.toMatchObject({ status: 400 });
  expect(await cli(cluster, target, '-enable', '-for=1h', '-service=web')).toMatchObject({
    code: 1,
    err: REFUSAL,
  });
}

test('beside the previous release, and after going back to it', async () => {
  await using cluster = new LocalCluster();
  await cluster.add({ servers: 1, clients: 2, isSecured: true });
  await cluster.start();
  await cluster.waitUntilReady();
  const [old, current] = cluster.clients;
  const gateway = cluster.firstGateway;
  await old.run(releaseBuild('0.9.0'));
  await cluster.waitUntilReady();
  await cluster.call(old, 'agent/service/register', { Name: 'web' });
  await cluster.call(current, 'agent/service/register', { Name: 'db' });
  const put = (path, headers = {}) =>
    request(`${gateway.url}/v1/agent/${path}?enable=true&for=1h`, {
      method: 'PUT',
      token: cluster.token,
      headers,
    });

  await expectRefusals(cluster, old);
  await expectRefusals(cluster, gateway);
  for (const reply of [
    await put('service/maintenance/web'),
    await put('maintenance'),
    await put('maintenance', { 'X-Proconsul-Node': old.name }),
  ])
    expect(reply).toMatchObject({ status: 400, text: REFUSAL });
  for (const agent of [old, current, ...cluster.servers])
    expect(await inMaintenance(cluster, agent)).toEqual([]);

  // The previous gateway passes the request on unchanged.
  await gateway.run(releaseBuild('0.9.0'));
  await cluster.waitUntilReady();
  expect(await cli(cluster, gateway, '-enable', '-for=1h', '-service=web')).toMatchObject({
    code: 1,
    err: REFUSAL,
  });
  expect(await cli(cluster, gateway, '-enable', '-for=1h', '-service=db')).toMatchObject({ code: 0 });
  const { out } = await cli(cluster, current);
  expect(out).toMatch(/ID: +db\n +Reason: .*\n +Ends: +\d{4}-.*Z\n\n$/);
  await current.run(CURRENT, 'SIGKILL');
  await eventuallyHolds(async () => expect((await cli(cluster, current)).out).toBe(out));

  await current.run(releaseBuild('0.9.0'));
  await eventuallyHolds(async () =>
    expect(await inMaintenance(cluster, current)).toMatchObject([
      { ServiceID: 'db', Status: 'critical', Output: '' },
    ]),
  );
  await current.run(CURRENT);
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
