/** A configuration change turns a voter into a read replica and back. */

import { afterAll, expect, test } from 'vitest';
import { eventually } from '../../shared/testing/eventually.ts';
import {
  createServerGroup,
  type GroupServer,
  Ledger,
  leaderOf,
  startAll,
  startThree,
} from './server-group.ts';

const group = createServerGroup();
afterAll(() => group.close());

test('the leader restarts as a read replica, serves reads and becomes a voter again', async () => {
  const servers = await startThree(group);
  const ledger = new Ledger();
  const server = await leaderOf(servers);
  const [other = server] = servers.filter((each) => each !== server);

  async function restart(...flags: string[]): Promise<void> {
    server.process.kill('SIGTERM');
    await server.process.exited;
    startAll(servers, flags, [server]);
  }
  const untilVotes = (votes: boolean, at: GroupServer) =>
    eventually(
      async () => (await at.peers())?.some(({ Node, Voter }) => Node === server.name && Voter === votes),
      `${server.name} ${votes ? 'to vote' : 'not to vote'}`,
    );

  await restart('-read-replica');
  await untilVotes(false, other);
  await ledger.write(other, 20);
  expect(await ledger.missing(server)).toEqual([]);
  const { stdout } = await server.cli('operator', 'raft', 'list-peers');
  expect(stdout).toMatch(new RegExp(`^${server.name} .* follower +false `, 'm'));

  await restart();
  await untilVotes(true, other);
  expect(await ledger.missing(server)).toEqual([]);
});
