/** A configuration change turns a voter into a read replica and back. */

import { afterAll, expect, test } from 'vitest';
import { LocalCluster } from '../../../launch/local-cluster.ts';
import type { AgentMember } from '../../../launch/member.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { cli } from '../agent-process.ts';
import { Ledger, peersOf, startAll, startThree } from '../server-group.ts';

const cluster = new LocalCluster();
afterAll(() => cluster.stop());

test('the leader restarts as a read replica, serves reads and becomes a voter again', async () => {
  const servers = await startThree(cluster);
  const ledger = new Ledger();
  const server = await cluster.leader();
  const [other = server] = servers.filter((each) => each !== server);

  async function restart(...flags: string[]): Promise<void> {
    server.process.kill('SIGTERM');
    await server.process.exited;
    startAll(servers, flags, [server]);
  }
  const untilVotes = (votes: boolean, at: AgentMember) =>
    eventually(
      async () => (await peersOf(at))?.some(({ Node, Voter }) => Node === server.name && Voter === votes),
      `${server.name} ${votes ? 'to vote' : 'not to vote'}`,
    );

  await restart('-read-replica');
  await untilVotes(false, other);
  await ledger.write(other, 20);
  expect(await ledger.missing(server)).toEqual([]);
  const { stdout } = await cli(server, 'operator', 'raft', 'list-peers');
  expect(stdout).toMatch(new RegExp(`^${server.name} .* follower +false `, 'm'));

  await restart();
  await untilVotes(true, other);
  expect(await ledger.missing(server)).toEqual([]);
});
