/** Which cluster a gateway uses while its own is silent, and after it is back. */

import { expect, test } from 'vitest';
import type { Gateway } from '../world/gateways.ts';
import { type Deployment, type Machine, Site } from './site.ts';
import { restore, save } from './steps.ts';

const ownerAt = async (site: Site, gateway: Gateway) => {
  const { status, text } = await site.call(gateway, 'kv/owner?raw');
  return status === 200 ? JSON.parse(text) : status === 404 ? 'nobody' : 'unavailable';
};
const untilOwner = (site: Site, gateway: Gateway, owner: string) =>
  site.until(`the gateway reads ${owner}`, async () => (await ownerAt(site, gateway)) === owner);

async function expectStays(site: Site, gateway: Gateway, owner: string) {
  for (let i = 0; i < 8; i++) {
    expect(await ownerAt(site, gateway)).toBe(owner);
    await site.sleep(5000);
  }
}

async function deploy(site: Site, owner: string, prefix = '', size = 3, isSecured = false) {
  const deployment = await site.deploy(prefix, isSecured, size);
  await site.json(deployment.servers[0], 'kv/owner', owner);
  return deployment;
}

async function reinstall(site: Site, machines: readonly Machine[], seeds: readonly Machine[]) {
  site.kill(...machines);
  for (const machine of machines) Object.assign(machine, { data: site.emptyDisk(), seeds });
  await site.start(...machines);
}

/** @returns a function that heals the links */
function cutOff(site: Site, { host }: Gateway, machines: readonly Machine[]) {
  const pairs = machines.flatMap(({ host: { ip } }) => [
    [host.ip, ip],
    [ip, host.ip],
  ]);
  for (const [from, to] of pairs) site.links.cut(from, to);
  return () => {
    for (const [from, to] of pairs) site.links.heal(from, to);
  };
}

test.each(['client', 'server'])('one %s that is reinstalled for staging takes no gateway there', (role) =>
  new Site(1).run(async (site) => {
    const { servers, clients } = await deploy(site, 'production');
    const staging = await deploy(site, 'staging', 'staging-', 1);
    const machine = role === 'client' ? clients[0] : servers[2];
    const gateway = await site.gateway([machine]);
    const heal = cutOff(
      site,
      gateway,
      [...servers, ...clients].filter((each) => each !== machine),
    );
    await reinstall(site, [machine], staging.servers);
    await site.sleep(5000);
    await expectStays(site, gateway, 'unavailable');
    heal();
    await untilOwner(site, gateway, 'production');
  }),
);

test('a gateway that has followed most client agents returns to servers that are not configured, and stays', () =>
  new Site(2).run(async (site) => {
    const { servers, clients } = await deploy(site, 'production');
    const staging = await deploy(site, 'staging', 'staging-', 1);
    const gateway = await site.gateway(clients);
    const heal = cutOff(site, gateway, servers);
    await reinstall(site, clients, staging.servers);
    await untilOwner(site, gateway, 'staging');
    await site.sleep(60_000);
    heal();
    await untilOwner(site, gateway, 'production');
    await expectStays(site, gateway, 'production');
  }));

test.each([false, true])(
  'an empty -bootstrap server that starts first after a power failure keeps no gateway (which restarts: %s)',
  (restarts) =>
    new Site(3).run(async (site) => {
      const { servers, clients } = await deploy(site, 'production');
      const gateway = await site.gateway(servers);
      const [first, ...others] = servers;
      site.kill(...servers, ...clients);
      first.hasBootstrapFlag = true;
      await reinstall(site, [first], []);
      await site.start(...clients);
      await site.sleep(5000);
      if (restarts) {
        gateway.end();
        gateway.boot({});
        await untilOwner(site, gateway, 'nobody');
      }
      await site.sleep(20_000);
      await site.start(...others);
      await untilOwner(site, gateway, 'production');
      await expectStays(site, gateway, 'production');
    }),
);

test.each([
  ['nothing', 'lost'],
  ["another cluster's backup", 'lost'],
  ['its backup', 'successor'],
  ['reclaimed services', 'successor'],
])('the lost disks boot beside a successor that has %s', (source, owner) =>
  new Site(4).run(async (site) => {
    const lost = await deploy(site, 'lost', '', 1, true);
    const [server] = lost.servers;
    const spare = {
      ...server,
      host: site.newHost('spare'),
      data: site.emptyDisk(),
      hasBootstrapFlag: true,
      seeds: [],
    };
    const gateway = await site.gateway([server, ...lost.clients]);
    const { SecretID } = await site.json(gateway, 'acl/token', {
      ServiceIdentities: [{ ServiceName: 'web' }],
    });
    for (const ID of 'abcdef')
      await site.json(gateway, 'agent/service/register', { ID, Name: 'web' }, SecretID);
    const archive = await save(
      source.startsWith('another') ? await deploy(site, 'other', 'other-', 1, true) : lost,
    );
    site.kill(server);
    await site.start(spare);
    await site.sleep(20_000);
    for (const client of lost.clients) await site.json(client, `agent/join/${spare.host.ip}`, '');
    await untilOwner(site, gateway, 'nobody');
    const successor: Deployment = { servers: [spare], clients: lost.clients };
    if (source.endsWith('backup')) await restore(successor, archive);
    if (source.startsWith('reclaimed'))
      for (const client of lost.clients) await site.json(client, 'agent/reclaim', '');
    await site.json(spare, 'kv/owner', 'successor');
    await site.start(server);
    await site.sleep(40_000);
    await expectStays(site, gateway, owner);
  }),
);
