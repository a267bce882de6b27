/** Recovery from permanent quorum loss: the survivors form a new cluster, which new servers join. */

import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { LocalCluster } from '../../../launch/local-cluster.ts';
import type { AgentMember } from '../../../launch/member.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { cli } from '../../e2e/agent-process.ts';
import { addServer, joinFlags, Ledger, startAll, startThree, untilVoters } from '../../e2e/server-group.ts';

const peersFile = (server: AgentMember) => join(server.dataDir, 'raft', 'peers.json');

describe('two of three servers are permanently lost', () => {
  const ledger = new Ledger();
  let cluster: LocalCluster;
  let survivor: AgentMember;
  let others: AgentMember[];

  beforeAll(async () => {
    cluster = new LocalCluster();
    [survivor, ...others] = await startThree(cluster);
    await ledger.write(survivor, 20);
    await waitForReplication(ledger, survivor);
    await Promise.all(others.map((server) => server.crash()));
  });
  afterAll(() => cluster?.stop());

  test('the survivor has no leader and rejects writes, but serves stale reads', async () => {
    await eventually(async () => {
      const response = await fetch(`${survivor.url}/v1/kv/x`, { method: 'PUT', body: 'x' });
      return response.status === 500;
    }, 'the leader to be gone');
    const listed = await cli(survivor, 'operator', 'raft', 'list-peers', '-stale');
    expect(listed.code).toBe(0);
    for (const server of [survivor, ...others]) expect(listed.stdout).toContain(server.rpcAddress);
    expect(await ledger.missing(survivor, 'stale')).toEqual([]);
  });

  test('recovery is refused while the survivor runs', async () => {
    const refused = await cli(survivor, 'operator', 'raft', 'recover', `-data-dir=${survivor.dataDir}`);
    expect(refused).toMatchObject({
      code: 1,
      stderr: `Error recovering: data_dir "${survivor.dataDir}" is in use by another agent\n`,
    });
    expect(existsSync(peersFile(survivor))).toBe(false);
  });

  test('a dry run prints the plan and changes nothing', async () => {
    await survivor.crash();
    const check = await cli(survivor, 'operator', 'storage', 'check', `-data-dir=${survivor.dataDir}`);
    expect(check.code).toBeLessThanOrEqual(1);
    const dry = await cli(
      survivor,
      'operator',
      'raft',
      'recover',
      `-data-dir=${survivor.dataDir}`,
      '--dry-run',
    );
    expect(dry).toMatchObject({ code: 0, stderr: '' });
    for (const server of others) expect(dry.stdout).toMatch(`at ${server.rpcAddress}. Before it comes back`);
    expect(dry.stdout).toContain('Dry run: nothing was changed.');
    expect(existsSync(peersFile(survivor))).toBe(false);
  });

  test('after recovery the survivor leads and has every acknowledged write', async () => {
    const done = await cli(survivor, 'operator', 'raft', 'recover', `-data-dir=${survivor.dataDir}`);
    expect(done).toMatchObject({ code: 0, stderr: '' });
    const id = readFileSync(join(survivor.dataDir, 'node-id'), 'utf8');
    expect(JSON.parse(readFileSync(peersFile(survivor), 'utf8'))).toEqual([
      { id, address: survivor.rpcAddress, non_voter: false },
    ]);

    survivor.start([]);
    await untilVoters([survivor], [survivor]);
    expect(existsSync(peersFile(survivor))).toBe(false);
    expect(await ledger.missing(survivor)).toEqual([]);
    await ledger.write(survivor, 5);
  });

  test('new servers join and replicate all data', async () => {
    const four = await addServer(cluster, 's4', '127.0.0.31');
    const five = await addServer(cluster, 's5', '127.0.0.32');
    for (const server of [four, five]) server.start(joinFlags([survivor], server));
    const all = [survivor, four, five];

    await untilVoters(all, all);
    for (const server of all) expect(await ledger.missing(server)).toEqual([]);
    await ledger.write(five, 5);
    others = [four, five];
  });

  test('two of three servers recover with the same peers.json', async () => {
    const [four, lost] = others as [AgentMember, AgentMember];
    await Promise.all([survivor, four, lost].map((server) => server.crash()));
    const rows = [survivor, four].map((server) => ({
      id: readFileSync(join(server.dataDir, 'node-id'), 'utf8'),
      address: server.rpcAddress,
    }));
    for (const server of [survivor, four]) writeFileSync(peersFile(server), JSON.stringify(rows));

    startAll([survivor, four]);
    await untilVoters([survivor, four], [survivor, four]);
    for (const server of [survivor, four]) expect(await ledger.missing(server)).toEqual([]);
    await ledger.write(four, 5);
  });
});

/** Waits for replication to `server`, because an acknowledged write may be on only two of three servers. */
async function waitForReplication(ledger: Ledger, server: AgentMember): Promise<void> {
  await eventually(
    async () => (await ledger.missing(server, 'stale')).length === 0,
    'replication to the survivor',
  );
}
