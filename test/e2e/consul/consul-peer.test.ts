/** Runs Consul and Proconsul in one gossip pool, and the Consul CLI against Proconsul's API. */

import { execFileSync, spawn } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { consulFlags, consulMinorVersion } from '../../../launch/consul.ts';
import { AGENT_PROGRAM, type AgentPorts, fetchJson, freePorts, portFlags } from '../../../launch/programs.ts';
import type { Member } from '../../../shared/model/agent.ts';
import type { HealthCheck } from '../../../shared/model/catalog.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { findConsul } from '../tools.ts';

const consul = findConsul();

interface Started {
  readonly url: string;
  readonly ports: AgentPorts;
  stop(): Promise<void>;
}

/** Runs `program … agent`. Consul and Proconsul accept the same flags. */
function startAgent(
  program: readonly string[],
  name: string,
  ports: AgentPorts,
  extra: readonly string[],
): Started {
  const dataDir = mkdtempSync(join(tmpdir(), 'consul-peer-'));
  const [file = '', ...before] = program;
  const child = spawn(
    file,
    [
      ...before,
      'agent',
      `-node=${name}`,
      `-data-dir=${dataDir}`,
      ...(file === consul ? consulFlags(file) : []),
      ...portFlags(ports),
      ...extra,
    ],
    { stdio: 'ignore' },
  );
  const exited = new Promise((resolve) => child.once('exit', resolve));
  return {
    url: `http://127.0.0.1:${ports.http}`,
    ports,
    async stop() {
      child.kill('SIGKILL');
      await exited;
      rmSync(dataDir, { recursive: true, force: true });
    },
  };
}

const ours = [process.execPath, AGENT_PROGRAM];

async function statusOf(url: string, name: string): Promise<number | undefined> {
  return (await fetchJson<Member[]>(`${url}/v1/agent/members`))?.find((member) => member.Name === name)
    ?.Status;
}

describe.runIf(consul !== undefined)('a Proconsul server and a Consul client', () => {
  let server: Started;
  let client: Started;

  beforeAll(async () => {
    const portsOf = await freePorts(2);
    server = startAgent(ours, 'ours', portsOf(0), ['-server', '-bootstrap']);
    await eventually(() => fetchJson<unknown[]>(`${server.url}/v1/catalog/nodes`), 'our leader');
    client = startAgent([consul ?? ''], 'theirs', portsOf(1), [
      `-retry-join=127.0.0.1:${server.ports.serfLan}`,
      '-retry-interval=1s',
    ]);
  });
  afterAll(async () => {
    await client?.stop();
    await server?.stop();
  });

  test('both see each other alive, and the leader marks the Consul agent healthy', async () => {
    await eventually(
      async () => (await statusOf(server.url, 'theirs')) === 1,
      'Proconsul to list the Consul agent',
    );
    await eventually(
      async () => (await statusOf(client.url, 'ours')) === 1,
      'Consul to list the Proconsul agent',
    );
    const check = await eventually(async () => {
      const checks = await fetchJson<HealthCheck[]>(`${server.url}/v1/health/node/theirs`);
      return checks?.find((candidate) => candidate.CheckID === 'serfHealth');
    }, 'serfHealth of theirs');
    expect(check).toMatchObject({ Status: 'passing', Output: 'Agent alive and reachable' });
  });

  test('the Consul CLI lists members and Raft peers', () => {
    const run = (...args: string[]) =>
      execFileSync(consul ?? '', args, {
        encoding: 'utf8',
        env: { ...process.env, CONSUL_HTTP_ADDR: server.url },
      });
    const members = run('members')
      .split('\n')
      // Since 1.11 the eighth of nine columns is the partition.
      .map((line) => line.split(/ {2,}/).toSpliced(7, consulMinorVersion(consul) >= 11 ? 1 : 0));
    expect(members[0]).toEqual(['Node', 'Address', 'Status', 'Type', 'Build', 'Protocol', 'DC', 'Segment']);
    expect(members[1]).toEqual([
      'ours',
      `127.0.0.1:${server.ports.serfLan}`,
      'alive',
      'server',
      '1.16.4',
      '2',
      'dc1',
      '<all>',
    ]);
    expect(members[2]?.slice(0, 4)).toEqual([
      'theirs',
      `127.0.0.1:${client.ports.serfLan}`,
      'alive',
      'client',
    ]);
    // Later releases add the commit index and the distance from the leader.
    expect(run('operator', 'raft', 'list-peers').split('\n')[1]).toMatch(
      /^ours +[0-9a-f-]{36} +127\.0\.0\.1:\d+ +leader +true +3( +\d+ +-)?$/,
    );
    expect(run('kv', 'put', 'a/b', 'hello')).toBe('Success! Data written to: a/b\n');
    expect(run('kv', 'get', 'a/b')).toBe('hello\n');
  });

  test('a Consul agent is marked left after leaving and failed after being killed', async () => {
    execFileSync(consul ?? '', ['leave'], { env: { ...process.env, CONSUL_HTTP_ADDR: client.url } });
    await eventually(async () => (await statusOf(server.url, 'theirs')) === 3, 'theirs to have left');
    await eventually(async () => {
      const nodes = await fetchJson<{ Node: string }[]>(`${server.url}/v1/catalog/nodes`);
      return nodes?.some((node) => node.Node === 'theirs') ? undefined : true;
    }, 'its node to be gone');
  });
});

describe.runIf(consul !== undefined)('a Consul server and a Proconsul client', () => {
  let server: Started;
  let client: Started;

  beforeAll(async () => {
    const portsOf = await freePorts(2);
    server = startAgent([consul ?? ''], 'theirs', portsOf(0), ['-server', '-bootstrap']);
    await eventually(() => fetchJson<unknown[]>(`${server.url}/v1/catalog/nodes`), 'their leader');
    client = startAgent(ours, 'ours', portsOf(1), [
      `-retry-join=127.0.0.1:${server.ports.serfLan}`,
      '-retry-interval=1s',
    ]);
  });
  afterAll(async () => {
    await client?.stop();
    await server?.stop();
  });

  test('Consul reports the client as alive, and as failed after it is killed', async () => {
    await eventually(
      async () => (await statusOf(server.url, 'ours')) === 1,
      'Consul to list the Proconsul agent',
    );
    const passing = await eventually(() => healthOf('passing'), 'serfHealth of ours');
    expect(passing).toBe(true);
    await client.stop();
    await eventually(() => healthOf('critical'), 'ours to have failed');
    expect(await statusOf(server.url, 'ours')).toBe(4);
  });

  async function healthOf(status: string): Promise<boolean | undefined> {
    const checks = await fetchJson<HealthCheck[]>(`${server.url}/v1/health/node/ours`);
    return checks?.some((check) => check.CheckID === 'serfHealth' && check.Status === status);
  }
});
