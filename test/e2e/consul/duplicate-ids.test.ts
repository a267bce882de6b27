/** Through a gateway, `doctor` lists the IDs that several of Consul's agents have, and its commands remove them. */

import { expect, test } from 'vitest';
import { startCluster } from '../../../launch/local-cluster.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { useOpenCluster } from '../security.ts';
import { findConsul } from '../tools.ts';

useOpenCluster();
const consul = findConsul();

test.runIf(consul)("doctor's command lets a host register its ID again", async () => {
  const settings = { performance: { raft_multiplier: 1 } };
  await using cluster = await startCluster({ consul, servers: 2, settings });
  const gateway = cluster.firstGateway;
  const web = (Address) => ({ ID: 'web-1', Name: 'web', Address, Port: 80 });
  const register = async () =>
    (
      await cluster.fetch(gateway, 'agent/service/register', {
        method: 'PUT',
        body: JSON.stringify(web('192.0.2.9')),
      })
    ).status;
  const listed = async () =>
    (await cluster.cli(gateway, ['doctor'])).output.match(/(?<=^Warning: duplicate-id: ).*/gm) ?? [];
  for (const [i, agent] of cluster.servers.entries())
    await cluster.call(agent, 'agent/service/register', web(`192.0.2.${i}`));
  await cluster.call(gateway, 'catalog/register', {
    Node: 'external',
    Address: '192.0.2.7',
    Service: { ID: 'web-1', Service: 'web' },
  });
  expect(await register()).toBe(400);

  const lines = await listed();
  expect(lines).toEqual(
    cluster.servers.map(
      ({ name }, i) =>
        `"web-1" is on 2 agents. To remove 192.0.2.${i}:80 from ${name}: proconsul services deregister -node=${name} -id=web-1`,
    ),
  );
  await cluster.cli(gateway, lines[0].split(': proconsul ')[1].split(' '));
  await eventually(async () => (await listed()).length === 0);
  expect(await register()).toBe(200);
});
