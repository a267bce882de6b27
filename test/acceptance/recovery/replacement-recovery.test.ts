/** Autopilot removes permanently lost servers, and replacements join under the old name or a new one. */

import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { LocalCluster } from '../../../launch/local-cluster.ts';
import type { AgentMember } from '../../../launch/member.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { cli } from '../../e2e/agent-process.ts';
import { addServer, joinFlags, Ledger, peersOf, startThree, untilVoters } from '../../e2e/server-group.ts';

describe('one of three servers is permanently lost', () => {
  const ledger = new Ledger();
  let cluster: LocalCluster;
  let one: AgentMember;
  let two: AgentMember;
  let lost: AgentMember;
  let successor: AgentMember;

  beforeAll(async () => {
    cluster = new LocalCluster();
    [one, two, lost] = await startThree(cluster, ['-log-level=DEBUG']);
    await ledger.write(one, 20);
    await lost.crash();
    // A replacement with the same name starts immediately and must wait for the name to be released.
    successor = await addServer(cluster, lost.name, '127.0.0.21', 'disk3-new');
    successor.start(joinFlags([one, two], successor));
  });
  afterAll(() => cluster?.stop());

  test('autopilot keeps the dead server while removal would leave two voters', async () => {
    const refusal = 'removing 1/3 servers would leave less then minimal allowed quorum of 3 servers';
    // Either server may be the leader.
    const isRefused = () => [one, two].some(({ process }) => process.output().includes(refusal));
    await eventually(isRefused, 'the refusal');
    expect((await peersOf(one))?.map((peer) => peer.Voter)).toEqual([true, true, true]);
  });

  test('force-leave removes it', async () => {
    await cli(one, 'force-leave', lost.name);
    await eventually(async () => {
      const addresses = (await peersOf(one))?.map((peer) => peer.Address);
      return addresses !== undefined && !addresses.includes(lost.rpcAddress);
    }, 'the dead server to be gone');
    await ledger.write(two, 5);
  });

  test('a new machine takes over its name', async () => {
    await untilVoters([one, two, successor], [one, two, successor]);
    expect(await ledger.missing(successor)).toEqual([]);
    await ledger.write(successor, 5);
  });

  test('a server with a new name and address replaces a second lost server', async () => {
    await two.crash();
    const other = await addServer(cluster, 's4', '127.0.0.22');
    other.start(joinFlags([one, successor], other));

    await untilVoters([one, successor, other], [one, successor, other]);
    expect(await ledger.missing(other)).toEqual([]);
    await ledger.write(other, 5);
  });
});
