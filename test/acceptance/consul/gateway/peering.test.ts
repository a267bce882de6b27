/**
 * The gateway's DNS and Prometheus routes in front of a Consul that imports services from a peer. A Consul without
 * peering must not have its local instances taken for a peer's.
 *
 * @module-tag default-tier
 */

import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { consulMinorVersion } from '../../../../launch/consul.ts';
import { type LocalCluster, startCluster } from '../../../../launch/local-cluster.ts';
import type { GatewayMember } from '../../../../launch/member.ts';
import { eventually } from '../../../../shared/testing/eventually.ts';
import { freePorts } from '../../../../shared/testing/ports.ts';
import { dig, hasTool } from '../../../e2e/tools.ts';
import { addDnsGateway, consul, startConsulCluster } from './installation.ts';

const hasPeering = consul !== undefined && consulMinorVersion(consul) >= 14;

/** The status and the sorted records, without the SOA's serial. */
function ask(port: number, ...question: string[]): string[] {
  const text = dig(
    '+noall',
    '+comments',
    '+answer',
    '+additional',
    '@127.0.0.1',
    '-p',
    `${port}`,
    ...question,
  );
  const records = text.split('\n').filter((line) => /^[^;\s]/.test(line));
  return [
    /status: (\w+)/.exec(text)?.[1] ?? text,
    ...records.map((line) => line.replace(/\s+/g, ' ')).sort(),
  ];
}

/** Starts the peer `west`, which exports `db` and `queue`, and whose node has the name of a local one. */
async function startPeer(local: LocalCluster): Promise<LocalCluster> {
  const [port] = await freePorts(1);
  const settings = {
    datacenter: 'dc2',
    ports: { grpc_tls: port },
    performance: { raft_multiplier: 1 },
    node_meta: { side: 'west' },
  };
  const west = await startCluster({ consul, servers: 1, hasGateway: false, settings });
  const [own, peer] = [local.servers[0], west.servers[0]];
  await west.call(peer, 'agent/service/register', {
    Name: 'db',
    Address: '10.2.0.1',
    Port: 2,
    Tags: ['main'],
  });
  await west.call(peer, 'agent/service/register', { Name: 'queue', Port: 3 });
  const { PeeringToken } = await eventually(() =>
    west.call(peer, 'peering/token', { PeerName: 'east' }, 'POST'),
  );
  await eventually(() => local.call(own, 'peering/establish', { PeerName: 'west', PeeringToken }, 'POST'));
  const Services = ['db', 'queue'].map((Name) => ({ Name, Consumers: [{ Peer: 'east' }] }));
  await west.call(peer, 'config', { Kind: 'exported-services', Name: 'default', Services });
  for (const { Name } of Services)
    await eventually(async () => (await local.call(own, `health/service/${Name}?peer=west`)).length > 0);
  await local.call(
    own,
    'query',
    { Name: 'any-queue', Service: { Service: 'queue', Failover: { Targets: [{ Peer: 'west' }] } } },
    'POST',
  );
  return west;
}

describe.runIf(consul !== undefined && hasTool('dig'))('in front of Consul', () => {
  let local: LocalCluster;
  let west: LocalCluster | undefined;
  let gateway: GatewayMember;
  let dnsPort: number;

  beforeAll(async () => {
    local = await startConsulCluster({ servers: 1, hasGateway: false });
    const [server] = local.servers;
    await local.call(server, 'agent/token/default', { Token: local.readInitFile('discovery.token').trim() });
    await local.call(server, 'agent/service/register', { Name: 'db', Address: '10.1.0.1', Port: 1 });
    if (hasPeering) west = await startPeer(local);
    ({ gateway, dnsPort } = await addDnsGateway(local));
    await eventually(() => ask(dnsPort, 'db.service.consul').length > 1);
  });

  afterAll(() => Promise.all([local?.stop(), west?.stop()]));

  test.each([
    ['db.service.consul', 'SRV'],
    ['db.service.west.peer.consul', 'A'],
    ['db.service.west.peer.consul', 'SRV'],
    ['main.db.service.west.peer.consul', 'A'],
    ['other.db.service.west.peer.consul', 'A'],
    ['_queue._tcp.west.peer.consul', 'SRV'],
    ['db.service.north.peer.consul', 'A'],
    ['db.service.west.consul', 'A'],
    ['queue.service.consul', 'A'],
    ['server1.node.consul', 'TXT'],
    ['Server1.node.west.peer.consul', 'TXT'],
    ['server1.node.north.peer.consul', 'A'],
    ['server.node.west.peer.consul', 'A'],
    ['any-queue.query.consul', 'A'],
    ['any-queue.query.west.peer.consul', 'A'],
  ])("%s %s gets Consul's answer", (name, type) => {
    const expected = ask(local.servers[0].ports.dns, name, type);
    if (name === 'db.service.west.peer.consul') expect(expected[0]).toBe(hasPeering ? 'NOERROR' : 'NXDOMAIN');
    expect(ask(dnsPort, name, type)).toEqual(expected);
  });

  test('no imported node or service is presented as a local one', () => {
    expect(ask(dnsPort, '-x', '10.1.0.1')).toEqual([
      'NOERROR',
      expect.stringContaining('PTR db.service.dc1.consul.'),
    ]);
    expect(ask(dnsPort, '-x', '10.2.0.1')).toEqual(['SERVFAIL']);
    // Consul 1.16.4 does not answer this question.
    expect(
      ask(dnsPort, 'any-queue.query.consul', 'SRV').filter((record) => record.includes(' SRV ')),
    ).toEqual(hasPeering ? [expect.stringContaining('3 server1.node.west.peer.consul.')] : []);
  });

  test.each([
    'web.virtual.consul',
    'db.virtual.west.peer.consul',
    'db.service.team.ns.consul',
    'db.service.team.ns.red.ap.dc1.dc.consul',
    'db.service.team.ns.west.peer.consul',
    'db.service.team.dc1.consul',
    'db.service.group.sg.consul',
    'server1.node.red.ap.consul',
  ])('%s is not denied', (name) => {
    expect(ask(dnsPort, name)).toEqual(['SERVFAIL']);
  });

  test.each([
    'virtual.consul',
    'db.service.example.com.consul',
    'team.ns.service.consul',
    'db.service.ap.consul',
  ])('%s, which a search list may produce, does not exist', (name) => {
    expect(ask(dnsPort, name)).toEqual(['NXDOMAIN']);
  });

  test('Prometheus discovers the instances that Consul lists for a peer', async () => {
    const listed = await local.call(local.servers[0], 'health/service/db?peer=west');
    const groups = await local.call(gateway, 'prometheus/sd?service=db&peer=west');
    expect(groups.flatMap(({ targets }) => targets)).toEqual(
      listed.map(({ Service }) => `${Service.Address}:${Service.Port}`),
    );
    expect(listed).toHaveLength(1);
  });

  test('a warm view does not serve a partition that Consul refuses', async () => {
    const read = (member, headers) =>
      local.fetch(member, 'health/service/db?stale', {
        headers: { 'X-Consul-Token': local.token, ...headers },
      });
    for (let i = 0; i < 6; i++) await (await read(gateway)).text();
    const red = { 'X-Consul-Partition': 'red' };
    expect((await read(gateway, red)).status).toBe((await read(local.servers[0], red)).status);
  });
});
