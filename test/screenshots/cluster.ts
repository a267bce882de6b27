/** Three servers, three client agents and a gateway with realistic addresses and ports, and a clock that stands still. */

import { execFileSync } from 'node:child_process';
import { renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { LocalCluster } from '../../launch/local-cluster.ts';
import type { AgentMember } from '../../launch/member.ts';
import { eventually } from '../../shared/testing/eventually.ts';
import { requestJson } from '../../shared/testing/request.ts';

/** The management token's secret. */
export const SECRET = '5d1f3a60-7c1e-4b52-9d0c-2f7a4e8b1c11';

const AGENT_SECRET = '7cdfc08f-8bc9-4a7f-90dc-cedfeff00118';
const SERVERS = 3;
const CLIENTS = 3;
/** The leader moves services once per second. */
const MOVES_OVER_MS = 3000;

export interface Cluster {
  /** The first server's. */
  readonly url: string;
  readonly gatewayUrl: string;
  /** Sets the frozen wall clock, for example to `2026-03-12T02:47:00Z`. */
  setTime(time: string): void;
  /** @throws Error with the response body if the request fails */
  put(path: string, body: unknown, token?: string): Promise<unknown>;
  get<T>(path: string): Promise<T>;
  /** Starts another client agent, and resolves when it has received its share of the floating services. */
  joinAgent(): Promise<void>;
  stop(): Promise<void>;
}

/** Starts the cluster and resolves when it is ready. Must run in a private network namespace. */
export async function startCluster(time: string): Promise<Cluster> {
  execFileSync('ip', ['link', 'set', 'lo', 'up']);
  execFileSync('ip', ['route', 'add', 'local', '10.20.0.0/16', 'dev', 'lo']);
  const clockFile = join(tmpdir(), `proconsul-screenshots-${process.pid}.time`);
  const setTime = (to: string) => {
    // A server that read the file while it is being written would see the year 1970.
    writeFileSync(`${clockFile}.new`, String(Date.parse(to)));
    renameSync(`${clockFile}.new`, clockFile);
  };
  setTime(time);
  const fixture = new LocalCluster({
    network: (index) => ({ address: `10.20.0.${index < SERVERS ? 11 + index : 21 + index - SERVERS}` }),
    env: { NODE_OPTIONS: `--import=${import.meta.resolve('./clock.ts')}`, CLOCK_FILE: clockFile },
    token: SECRET,
  });
  const addAgent = (name: string, server: boolean, token = SECRET) =>
    fixture.agent(name, {
      ...(server && { server, bootstrap_expect: SERVERS, ui_config: { enabled: true }, undo_window: '24h' }),
      node_id: `${String(fixture.agents.length + 1).repeat(8)}-20aa-4c1d-8e2f-0123456789ab`,
      encrypt: Buffer.alloc(32, 'screenshots').toString('base64'),
      acl: {
        enabled: true,
        default_policy: 'deny',
        tokens: { agent: token, ...(server && { initial_management: SECRET }) },
      },
      consumer_report_interval: '1s',
      // Prevent leader changes on a busy machine.
      performance: { raft_multiplier: 10 },
    });
  for (let n = 1; n <= SERVERS; n++) await addAgent(`server-${n}`, true);
  for (let n = 1; n <= CLIENTS; n++) await addAgent(`agent-${n}`, false);
  const gateway = await fixture.gateway('gateway', { GATEWAY_TOKEN: SECRET });
  const first = fixture.servers[0] as AgentMember;
  const { url } = first;
  const cluster: Cluster = {
    url,
    gatewayUrl: gateway.url,
    setTime,
    put: (path, body, token = SECRET) => requestJson(`${url}/v1/${path}`, { method: 'PUT', token, body }),
    get: (path) => requestJson(`${url}/v1/${path}`, { token: SECRET }),
    async joinAgent() {
      const agent = await addAgent(`agent-${fixture.clients.length + 1}`, false, AGENT_SECRET);
      agent.start();
      let last = { count: 0, atMs: 0 };
      await eventually(async () => {
        const count = (await cluster.get<unknown[]>(`health/node/${agent.name}`)).length;
        if (count !== last.count) last = { count, atMs: performance.now() };
        return count > 1 && performance.now() - last.atMs > MOVES_OVER_MS;
      }, 'the moves to end');
    },
    async stop() {
      await fixture.stop();
      rmSync(clockFile);
    },
  };
  try {
    await fixture.start();
    // Make the first server the leader, so that screenshots are reproducible.
    await fixture.transferLeader(first);
    // The history names this token as the author of check results.
    const Policies = [{ Name: 'global-management' }];
    await cluster.put('acl/token', {
      AccessorID: '8de0d190-9cda-4b80-a1ed-dfe0f0011229',
      SecretID: AGENT_SECRET,
      Description: 'Agents',
      Policies,
    });
    for (const agent of fixture.agents)
      await fixture.call(agent, 'agent/token/agent', { Token: AGENT_SECRET });
  } catch (error) {
    fixture.printLogs();
    await cluster.stop();
    throw error;
  }
  return cluster;
}
