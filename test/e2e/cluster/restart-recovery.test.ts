/** Full-cluster restarts: after a crash, at new addresses and after a graceful leave. */

import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { LocalCluster } from '../../../launch/local-cluster.ts';
import type { AgentMember } from '../../../launch/member.ts';
import { freePorts } from '../../../launch/programs.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { cli } from '../agent-process.ts';
import { Ledger, startAll, startThree, untilVoters } from '../server-group.ts';

describe('restarting all three servers', () => {
  const ledger = new Ledger();
  let cluster: LocalCluster;
  let servers: [AgentMember, AgentMember, AgentMember];

  beforeAll(async () => {
    cluster = new LocalCluster();
    servers = await startThree(cluster);
    await ledger.write(servers[0], 20);
  });
  afterAll(() => cluster?.stop());

  test('list-peers shows replication progress', async () => {
    const row = (name: string, more: string) =>
      new RegExp(`^${name} +[0-9a-f-]{36} .* true +3 +\\d+ +${more}$`, 'm');
    await eventually(async () => {
      const leader = await cluster.leader();
      const { stdout } = await cli(servers[0], 'operator', 'raft', 'list-peers');
      const isEven = servers.every(({ name }) =>
        row(name, name === leader.name ? '-' : '0 commits').test(stdout),
      );
      return isEven || undefined;
    }, 'the followers to have everything');
  });

  test('no acknowledged write is lost when all servers crash during writes', async () => {
    const stop = ledger.keepWriting(await cluster.leader());
    const before = ledger.size;
    await eventually(async () => ledger.size > before + 20, 'some writes');
    await Promise.all(servers.map((server) => server.crash()));
    await stop();

    startAll(servers);
    await untilVoters(servers, servers);
    for (const server of servers) expect(await ledger.missing(server)).toEqual([]);
    await ledger.write(servers[1], 5);
  });

  test('servers keep their identity and data at new addresses', async () => {
    await Promise.all(servers.map((server) => server.crash()));
    for (const [i, server] of servers.entries())
      Object.assign(server, { address: `127.0.0.${11 + i}`, ports: (await freePorts(1))(0) });

    startAll(servers);
    await untilVoters(servers, servers);
    for (const server of servers) expect(await ledger.missing(server)).toEqual([]);
    await ledger.write(servers[2], 5);
  });

  test('servers keep their identity and data after swapping addresses', async () => {
    await Promise.all(servers.map((server) => server.crash()));
    const places = servers.map(({ address, ports }) => ({ address, ports }));
    for (const [i, server] of servers.entries()) Object.assign(server, places[(i + 1) % 3]);

    startAll(servers);
    await untilVoters(servers, servers);
    for (const server of servers) expect(await ledger.missing(server)).toEqual([]);
    await ledger.write(servers[0], 5);
  });

  test('a server reports the location of log corruption, and rejoins empty under its old name and address', async () => {
    const victim = servers[2];
    await victim.crash();
    const log = join(victim.dataDir, 'raft', 'log-0000000000000001.wal');
    const bytes = readFileSync(log);
    bytes[200] = (bytes[200] ?? 0) ^ 1;
    writeFileSync(log, bytes);
    startAll(servers, [], [victim]);
    expect(await victim.process.exited).toMatchObject({ code: 1 });
    expect(victim.process.output()).toContain(`raft log ${log} is damaged at offset `);
    const check = await cli(victim, 'operator', 'storage', 'check', `-data-dir=${victim.dataDir}`);
    expect(check.code).toBe(2);
    expect(check.stdout).toMatch(/^raft\/log-0+1\.wal: damaged at offset \d+: checksum does not match/m);

    for (const name of ['raft', 'node-id']) rmSync(join(victim.dataDir, name), { recursive: true });
    startAll(servers, [], [victim]);
    await untilVoters(servers, servers);
    expect(await ledger.missing(victim)).toEqual([]);
    await ledger.write(victim, 5);
  });

  test('the cluster re-forms after all servers leave gracefully', async () => {
    const left = await Promise.all(servers.map((server) => cli(server, 'leave')));
    expect(left).toMatchObject(servers.map(() => ({ code: 0, stderr: '' })));
    await Promise.all(servers.map((server) => server.process.exited));

    startAll(servers);
    await untilVoters(servers, servers);
    for (const server of servers) expect(await ledger.missing(server)).toEqual([]);
    await ledger.write(servers[0], 5);
  });
});
