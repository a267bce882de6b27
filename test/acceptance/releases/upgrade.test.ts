/** A rolling restart of three servers under write load, as in an upgrade. */

import { afterAll, beforeAll, expect, test } from 'vitest';
import { LocalCluster } from '../../../launch/local-cluster.ts';
import type { AgentMember } from '../../../launch/member.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { cli } from '../../e2e/agent-process.ts';
import { Ledger, startAll, startThree } from '../../e2e/server-group.ts';

/** Long timeouts prevent spurious elections, which would fail writes on a busy machine. */
const LONG_TIMEOUT_FLAGS = ['-hcl=performance { raft_multiplier = 5, rpc_hold_timeout = "1m" }'];

let cluster: LocalCluster;
let servers: [AgentMember, AgentMember, AgentMember];
beforeAll(async () => {
  cluster = new LocalCluster();
  servers = await startThree(cluster, LONG_TIMEOUT_FLAGS);
});
afterAll(() => cluster?.stop());

test('no write fails when each server is stopped after the safety check passes', async () => {
  const ledger = new Ledger();
  const leader = await cluster.leader();
  const inOrder = [...servers.filter((server) => server !== leader), leader];
  for (const [i, server] of inOrder.entries()) {
    const other = inOrder[(i + 1) % 3] ?? leader;
    const stopWriting = ledger.keepWriting(other);
    await eventually(
      async () => (await cli(other, 'upgrade', 'check', server.name)).code === 0,
      `a time to stop ${server.name}`,
    );
    server.process.kill('SIGTERM');
    await server.process.exited;
    const refused = await cli(other, 'upgrade', 'check', other.name);
    expect([refused.code, refused.stdout]).toEqual([1, expect.stringContaining(`${server.name} is down`)]);
    startAll(servers, LONG_TIMEOUT_FLAGS, [server]);
    const before = ledger.size;
    await eventually(() => ledger.size > before + 10, 'some writes');
    await stopWriting();
  }
  expect(ledger.refused).toBe(0);
  await eventually(async () => (await cli(leader, 'upgrade', 'check')).code === 0, 'all to be back');
  for (const server of servers) expect(await ledger.missing(server)).toEqual([]);
});
