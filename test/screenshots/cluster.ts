/** Three servers with realistic addresses and ports, and fake hosts that only take part in gossip. */

import { execFileSync } from 'node:child_process';
import { renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { LocalCluster } from '../../launch/local-cluster.ts';
import type { AgentMember } from '../../launch/member.ts';
import { PRODUCT_VERSION } from '../../node/agent/product-version.ts';
import { testConfig, testPool } from '../../node/gossip/testing/pool-fixture.ts';
import { LAN_TIMERS } from '../../node/gossip/types.ts';
import { VERSION_TAG } from '../../node/rpc/server-members.ts';
import { realEnv } from '../../shared/env.ts';
import { eventually } from '../../shared/testing/eventually.ts';
import { requestJson } from '../../shared/testing/request.ts';

/** The management token's secret. */
export const SECRET = '5d1f3a60-7c1e-4b52-9d0c-2f7a4e8b1c11';

export interface Host {
  readonly name: string;
  readonly address: string;
}

export interface Cluster {
  readonly url: string;
  /** Sets the servers' frozen wall clock, for example to `2026-03-12T02:47:00Z`. */
  setTime(time: string): void;
  /** @throws Error with the response body if the request fails */
  put(path: string, body: unknown, token?: string): Promise<unknown>;
  get<T>(path: string): Promise<T>;
  /** Stops a host's gossip and resolves when the catalog marks it as failed. */
  fail(host: string): Promise<void>;
  stop(): Promise<void>;
}

function serverId(index: number): string {
  return `${`${index + 1}`.repeat(8)}-20aa-4c1d-8e2f-0123456789ab`;
}

/** Starts the cluster and resolves when it is ready. Must run in a private network namespace. */
export async function startCluster(
  servers: readonly Host[],
  hosts: readonly Host[],
  time: string,
): Promise<Cluster> {
  execFileSync('ip', ['link', 'set', 'lo', 'up']);
  execFileSync('ip', ['route', 'add', 'local', '10.20.0.0/16', 'dev', 'lo']);
  const clockFile = join(tmpdir(), `proconsul-screenshots-${process.pid}.time`);
  const setTime = (to: string) => {
    // A server that read the file while it is being written would see the year 1970.
    writeFileSync(`${clockFile}.new`, String(Date.parse(to)));
    renameSync(`${clockFile}.new`, clockFile);
  };
  setTime(time);
  const first = servers[0]?.address ?? '';
  const fixture = new LocalCluster({
    network: (index) => ({ address: servers[index]?.address ?? '' }),
    env: { NODE_OPTIONS: `--import=${import.meta.resolve('./clock.ts')}`, CLOCK_FILE: clockFile },
    token: SECRET,
  });
  for (const [i, { name }] of servers.entries())
    await fixture.agent(name, {
      server: true,
      bootstrap_expect: servers.length,
      node_id: serverId(i),
      acl: { enabled: true, default_policy: 'deny', tokens: { initial_management: SECRET } },
      ui_config: { enabled: true },
      // Prevent leader changes on a busy machine.
      performance: { raft_multiplier: 10 },
    });
  const pools = new Map(
    hosts.map(({ name, address }, i) => {
      const id = `${String(i + 10).repeat(4)}-51bb-4d2e-9f30-0123456789ab`;
      const tags = { role: 'node', dc: 'dc1', id, build: '1.16.4:', [VERSION_TAG]: PRODUCT_VERSION };
      const options = { bindAddress: address, bindPort: 8301, tags, timers: LAN_TIMERS };
      return [name, testPool(testConfig(name, options), realEnv).pool];
    }),
  );
  const url = `http://${first}:8500`;
  const cluster: Cluster = {
    url,
    setTime,
    put: (path, body, token = SECRET) => requestJson(`${url}/v1/${path}`, { method: 'PUT', token, body }),
    get: (path) => requestJson(`${url}/v1/${path}`, { token: SECRET }),
    async fail(host) {
      await pools.get(host)?.shutdown();
      await eventually(async () => {
        const checks = await cluster.get<{ Status: string }[]>(`health/node/${host}`);
        return checks.some(({ Status }) => Status === 'critical');
      }, `${host} to be down`);
    },
    async stop() {
      await Promise.all([...[...pools.values()].map((pool) => pool.shutdown()), fixture.stop()]);
      rmSync(clockFile);
    },
  };
  try {
    await fixture.start();
    for (const pool of pools.values()) {
      await pool.start();
      await eventually(() => pool.join([`${first}:8301`], true), 'a server to join');
    }
    await eventually(async () => {
      const nodes = await cluster.get<unknown[]>('catalog/nodes');
      const health = await cluster.get<{ FailureTolerance: number }>('operator/autopilot/health');
      return nodes.length === servers.length + hosts.length && health.FailureTolerance > 0;
    }, 'all nodes to be in the catalog');
    // Make the first server the leader, so that screenshots are reproducible.
    await fixture.transferLeader(fixture.servers[0] as AgentMember);
  } catch (error) {
    await cluster.stop();
    throw error;
  }
  return cluster;
}
