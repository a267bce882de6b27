/** Gateways, agents and `doctor` of this release and of the last one understand each other's reports. */

import { expect, test } from 'vitest';
import { LocalCluster } from '../../../launch/local-cluster.ts';
import { CURRENT } from '../../../launch/member.ts';
import { freePorts } from '../../../launch/programs.ts';
import { CONDITIONS_PATH } from '../../../shared/model/member-report.ts';
import { eventuallyHolds } from '../../../shared/testing/eventually.ts';
import { LAST_RELEASE, releaseBuild } from '../../releases.ts';

const PREVIOUS = releaseBuild(LAST_RELEASE);

test.each([
  ['server', PREVIOUS, CURRENT, CURRENT],
  ['client agent', CURRENT, PREVIOUS, CURRENT],
  ['gateway', CURRENT, CURRENT, PREVIOUS],
])(
  "a gateway's clock, conditions and counts reach the leader with the last release's %s",
  async (_, ...builds) => {
    await using cluster = new LocalCluster();
    await cluster.init(PREVIOUS, 1);
    const [server, client] = [await cluster.agent('server1'), await cluster.agent('client')];
    await server.run(builds[0]);
    await client.run(builds[1]);
    await cluster.waitForAgents();
    const pool = await cluster.call(client, 'internal/proconsul/pool');
    const gateway = await cluster.gateway('gateway', {
      GATEWAY_NODES: pool.find(({ role }) => role === 'client').httpsAddress,
      GATEWAY_DISCOVERY: 'false',
      GATEWAY_PROCESSES: '1',
      GATEWAY_DNS_LISTEN: `127.0.0.1:${(await freePorts(1))(0).dns}`,
      GATEWAY_DNS_TOKEN: crypto.randomUUID(),
      GATEWAY_CONSUMER_REPORT_INTERVAL: '1s',
    });
    await gateway.run(builds[2]);
    const poll = (path) => expect.poll(() => cluster.call(server, path), { interval: 500 });

    await eventuallyHolds(() => cluster.call(gateway, 'catalog/nodes'));
    await cluster.call(gateway, 'health/service/web');
    await poll('consumers/web').toMatchObject({ Consumers: [{ Lookups: 1 }] });
    await poll('internal/proconsul/clocks').toContainEqual(expect.objectContaining({ Kind: 'gateway' }));

    const warnings = CONDITIONS_PATH.slice('/v1/'.length);
    await poll(warnings).toContainEqual(expect.objectContaining({ Kind: 'dns-token-rejected' }));
    for (const build of [PREVIOUS, CURRENT])
      expect((await cluster.cli(client, ['doctor'], build)).output).toContain('token-rejected');

    // The leader refuses to remove a gateway that has never reported its presence.
    const [{ Gateway: Name }] = await cluster.call(server, warnings);
    const remove = () => cluster.cli(server, ['force-leave', '-gateway', Name]);
    await expect.poll(remove, { interval: 1000 }).toMatchObject({ code: 0 });
  },
);
