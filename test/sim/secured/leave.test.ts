/** The quorum check before a server leaves, when links or machines fail silently. */

import { expect, test } from 'vitest';
import { SERVERS, SecuredCluster } from './cluster.ts';

/** The leader comes first. */
const serversOf = (cluster) =>
  SERVERS.map((node) => cluster.agent(node)).sort((a, b) => b.server.isLeader() - a.server.isLeader());

function cut({ links }, { host: a }, { host: b }) {
  links.cut(a.ip, b.ip);
  links.cut(b.ip, a.ip);
}

test.each([
  ['the leader', 0],
  ['the other follower', 2],
])('a follower that is cut from %s leaves, and learns of its removal', (_, other) =>
  SecuredCluster.run(async (cluster) => {
    const servers = serversOf(cluster);
    const [leader, { nodeId, server }] = servers;
    cut(cluster, servers[1], servers[other]);
    await server.checkLeave();
    // Simulated gossip does not spread a leave.
    const left = server.leave();
    await cluster.sleep(3000);
    expect(server.hasLeft()).toBe(false);
    await leader.server.raft.changeMembership({ kind: 'remove', id: nodeId });
    await left;
    expect(server.hasLeft()).toBe(true);
  }),
);

test.each([0, 1])('server %i refuses when another has just gone silent', (at) =>
  SecuredCluster.run(async (cluster) => {
    const servers = serversOf(cluster);
    servers[2].host.pause(60_000);
    await expect(servers[at].server.checkLeave()).rejects.toThrow(`leader: ${servers[2].host.name}.`);
  }),
);

test('a leader that has removed itself forwards writes while it drains', () =>
  SecuredCluster.run(async (cluster) => {
    const [{ host, server }] = serversOf(cluster);
    const startMs = cluster.nowMs;
    const left = server.leave();
    await cluster.eventually(() => expect(server.hasLeft()).toBe(true));
    await cluster.ok('PUT', 'kv/key', { via: host.name, body: 1 });
    expect(cluster.nowMs - startMs).toBeLessThan(1000);
    await left;
  }));

test('servers that leave together are removed before slow gossip has spread a leave', () =>
  SecuredCluster.run(async (cluster) => {
    const servers = serversOf(cluster);
    for (const { lan } of servers) lan.leave = () => cluster.sleep(20_000);
    const left = Promise.all(servers.map(({ server }) => server.leave()));
    // The agent's own time limit.
    await cluster.sleep(15_000);
    expect(servers.map(({ server }) => server.hasLeft())).toEqual([true, true, true]);
    await left;
  }));
