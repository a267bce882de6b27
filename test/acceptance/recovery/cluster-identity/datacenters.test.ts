/** Two clusters with one datacenter name, and the rebuilt datacenter that looks like them. */

import { rmSync } from 'node:fs';
import { expect, test } from 'vitest';
import { LocalCluster, startCluster } from '../../../../launch/local-cluster.ts';
import { eventually } from '../../../../shared/testing/eventually.ts';

const gossip_wan = { probe_interval: '200ms', probe_timeout: '100ms', gossip_interval: '50ms' };
const wanAddress = ({ servers: [{ address, ports }] }) => `${address}:${ports.serfWan}`;

/** One server, whose key `owner` holds its name. */
async function datacenter(name, node_name, settings = {}) {
  const cluster = await startCluster({
    servers: 1,
    hasGateway: false,
    settings: { datacenter: name, gossip_wan, ...settings },
    flagsOf: () => [`-node=${node_name}`],
  });
  await cluster.call(cluster.servers[0], 'kv/owner', node_name);
  return cluster;
}

const join = (from, to) => from.cli(from.servers[0], ['join', '-wan', wanAddress(to)]);
const wanNames = async (cluster) =>
  (await cluster.call(cluster.servers[0], 'agent/members?wan=1')).map(({ Name }) => Name).sort();

async function ownersOfDc2(cluster) {
  const read = async () => (await cluster.fetch(cluster.servers[0], 'kv/owner?raw&dc=dc2')).text();
  const texts = await Promise.all(Array.from({ length: 40 }, read));
  return [...new Set(texts.map((text) => text.replaceAll('"', '')))];
}

test('a second cluster cannot join under the name of a running datacenter, but can replace a failed one', async () => {
  await using primary = await datacenter('dc1', 'main');
  await using staging = await datacenter('dc2', 'staging');
  await using production = await datacenter('dc2', 'production');
  expect((await join(production, primary)).code).toBe(0);

  for (const [from, to] of [
    [staging, primary],
    [primary, staging],
    [staging, production],
  ])
    expect(await join(from, to)).toMatchObject({
      code: 1,
      output: expect.stringContaining("Two clusters have the datacenter name 'dc2'"),
    });
  expect(await wanNames(primary)).toEqual(['main.dc1', 'production.dc2']);
  expect(await wanNames(staging)).toEqual(['staging.dc2']);
  expect(await ownersOfDc2(primary)).toEqual(['production']);

  await production.servers[0].crash();
  await eventually(async () => (await join(staging, primary)).code === 0, 'the failure of the first');
  await expect.poll(() => ownersOfDc2(primary)).toEqual(['staging']);
});

test('a new cluster that is set up with the name of a running datacenter gets none of its requests', async () => {
  await using primary = await datacenter('dc1', 'main');
  const joining = { retry_join_wan: [wanAddress(primary)] };
  await using _production = await datacenter('dc2', 'production', joining);
  await expect.poll(() => ownersOfDc2(primary)).toEqual(['production']);
  await using copy = await datacenter('dc2', 'copy', joining);
  await eventually(() => /\(WAN\) joined|Two clusters/.test(copy.servers[0].process.output()));
  expect(await ownersOfDc2(primary)).toEqual(['production']);
  expect(await wanNames(primary)).toEqual(['main.dc1', 'production.dc2']);
});

test('a rebuilt datacenter that also lists its own servers joins once its predecessor has failed', async () => {
  await using primary = await datacenter('dc1', 'main');
  await using former = await datacenter('dc2', 'former');
  await join(former, primary);
  await using rebuilt = new LocalCluster();
  const settings = { datacenter: 'dc2', gossip_wan, retry_interval_wan: '1s' };
  await rebuilt.add({ servers: 1, hasGateway: false, settings });
  rebuilt.servers[0].settings.retry_join_wan = [primary, rebuilt].map(wanAddress);
  await rebuilt.start();
  await rebuilt.call(rebuilt.servers[0], 'kv/owner', 'rebuilt');
  await eventually(() => primary.servers[0].process.output().includes('Two clusters'));
  await former.servers[0].crash();
  await expect.poll(() => ownersOfDc2(primary)).toEqual(['rebuilt']);
});

test('no request is forwarded to a name that a second cluster took before its first election', async () => {
  await using primary = await datacenter('dc1', 'main');
  await using production = await datacenter('dc2', 'production');
  await join(production, primary);
  await using copy = new LocalCluster();
  await copy.add({ servers: 2, hasGateway: false, settings: { datacenter: 'dc2', gossip_wan } });
  copy.servers[0].start();
  await eventually(async () => (await join(copy, primary)).code === 0, 'the join');
  copy.servers[1].start();
  await expect.poll(() => ownersOfDc2(primary)).toEqual([expect.stringContaining('Two clusters')]);
  await copy.stop();
  await expect.poll(() => ownersOfDc2(primary)).toEqual(['production']);
});

test('a datacenter that is rebuilt in place before its failure is noticed joins again', async () => {
  await using primary = await datacenter('dc1', 'main', { gossip_wan: {} });
  await using secondary = await datacenter('dc2', 'rebuilt', { gossip_wan: {} });
  const [server] = secondary.servers;
  await join(secondary, primary);
  await server.crash();
  rmSync(server.dataDir, { recursive: true });
  server.start();
  await secondary.waitUntilReady();
  await secondary.call(server, 'kv/owner', 'new');
  expect((await join(secondary, primary)).code).toBe(0);
  await expect.poll(() => ownersOfDc2(primary)).toEqual(['new']);
});
