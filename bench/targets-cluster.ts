/** Starts three servers, two client agents and a front end, of Proconsul or Consul, open or secured. */

import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseEnv } from 'node:util';
import {
  AGENT_PROGRAM,
  freePorts,
  type LocalAgentProcess,
  operatorHeaders,
  portFlags,
  waitUntilReady,
} from '../launch/pool.ts';
import { startProcess } from '../launch/process.ts';
import { eventually } from '../shared/testing/eventually.ts';
import { startTestGateway } from '../test/e2e/gateway-process.ts';
import type { ReleaseBuild } from '../test/releases.ts';
import { isNginxInstalled, startNginx } from './nginx.ts';
import { consulSettings } from './raft-pool.ts';

export interface ClusterOptions {
  /** The Consul binary. Undefined starts Proconsul. */
  readonly consul: string | undefined;
  /** An earlier release of Proconsul to start instead of this build. */
  readonly release?: ReleaseBuild | undefined;
  /** Enables mutual TLS between agents, gossip encryption and default-deny ACLs. */
  readonly isSecured: boolean;
  readonly maxConnections: number;
  readonly raftMultiplier?: number;
}

export interface TargetsCluster {
  /** The gateway, nginx or, for Consul without nginx, both client agents. */
  readonly urls: readonly URL[];
  readonly servers: readonly LocalAgentProcess[];
  readonly clients: readonly LocalAgentProcess[];
  /** The agents and the front end. */
  readonly pids: readonly number[];
}

const SERVERS = ['server1', 'server2', 'server3'];
const AGENTS = [...SERVERS, 'client1', 'client2'];

/**
 * Resolves when every agent has joined. Until `cleanup` stops a secured cluster, `operatorHeaders` returns its
 * management token.
 */
export async function startTargetsCluster(
  options: ClusterOptions,
  cleanup: AsyncDisposableStack,
): Promise<TargetsCluster> {
  const { consul, isSecured, maxConnections, raftMultiplier, release } = options;
  const program = release?.agent ?? AGENT_PROGRAM;
  const folder = mkdtempSync(join(tmpdir(), 'proconsul-bench-targets-'));
  cleanup.defer(() => rmSync(folder, { recursive: true, force: true }));
  const init = join(folder, 'init');
  if (isSecured) {
    const addresses = SERVERS.map((_, i) => `-address=127.0.0.${i + 1}`);
    execFileSync(process.execPath, [
      program,
      'init',
      `-out=${init}`,
      `-servers=${SERVERS.length}`,
      ...addresses,
    ]);
    process.env.PROCONSUL_OPERATOR_TOKEN = readFileSync(join(init, 'management.token'), 'utf8').trim();
    cleanup.defer(() => void delete process.env.PROCONSUL_OPERATOR_TOKEN);
  }
  const portsOf = await freePorts(2 * AGENTS.length + 1);
  const httpsPort = (index: number) => portsOf(AGENTS.length + index).http;
  const agents = AGENTS.map((name, index) => {
    const isServer = SERVERS.includes(name);
    const ports = portsOf(index);
    const dataDir = join(folder, name);
    const settings = {
      ...(isSecured && securitySettings(join(init, isServer ? name : 'client'), consul !== undefined)),
      ...(consul === undefined
        ? { ports: { https: isSecured ? httpsPort(index) : -1 } }
        : consulSettings(consul)),
      ...(isServer && { server: true, bootstrap_expect: SERVERS.length }),
      ...(raftMultiplier !== undefined && { performance: { raft_multiplier: raftMultiplier } }),
      node_name: name,
      data_dir: dataDir,
      retry_join: [`127.0.0.1:${portsOf(0).serfLan}`],
      retry_interval: '1s',
      limits: { http_max_conns_per_client: maxConnections },
    };
    writeFileSync(`${dataDir}.json`, JSON.stringify(settings));
    const args = ['agent', `-config-file=${dataDir}.json`, ...portFlags(ports)];
    const start = () =>
      startProcess(
        consul === undefined ? { name, args: [program, ...args] } : { name, program: consul, args },
      );
    const agent: LocalAgentProcess = {
      name,
      role: isServer ? 'server' : 'client',
      ports,
      url: `http://127.0.0.1:${ports.http}`,
      dataDir,
      process: start(),
      restart() {
        agent.process = start();
      },
    };
    cleanup.defer(() => agent.process.stop('SIGKILL'));
    return agent;
  });
  const pool = { agents, gateway: undefined, stop: () => cleanup.disposeAsync() };
  await waitUntilReady(pool);
  const servers = agents.filter(({ role }) => role === 'server');
  const clients = agents.filter(({ role }) => role === 'client');
  const pids = agents.map((agent) => agent.process.pid);

  if (consul === undefined) {
    const nodes = agents.map(({ url }, i) => (isSecured ? `https://127.0.0.1:${httpsPort(i)}` : url));
    const env = isSecured
      ? {
          ...parseEnv(readFileSync(join(init, 'gateway/gateway.env'), 'utf8')),
          GATEWAY_STATE_DIR: join(folder, 'gateway'),
        }
      : {};
    // `parseEnv` never returns undefined values.
    const gateway = await startTestGateway(nodes.join(','), env as Record<string, string>, release?.gateway);
    cleanup.defer(() => gateway.process.stop('SIGKILL'));
    await waitUntilReady({ ...pool, gateway });
    return { urls: [new URL(gateway.url)], servers, clients, pids: [...pids, gateway.process.pid] };
  }
  if (!isNginxInstalled()) return { urls: clients.map(({ url }) => new URL(url)), servers, clients, pids };
  const nginx = await startNginx({
    port: portsOf(2 * AGENTS.length).http,
    upstreamPorts: clients.map(({ ports }) => ports.http),
    folder: join(folder, 'nginx'),
    maxClients: maxConnections,
  });
  cleanup.defer(() => nginx.stop());
  return { urls: [nginx.url], servers, clients, pids: [...pids, ...nginx.pids()] };
}

export async function findLeader(cluster: TargetsCluster): Promise<LocalAgentProcess> {
  const address = await call<string>(cluster, 'status/leader');
  const leader = cluster.servers.find(({ ports }) => address.endsWith(`:${ports.server}`));
  if (leader === undefined) throw new Error('the cluster has no leader');
  return leader;
}

/** Uses a policy, so that requests are authorized by rules as they are in production. @returns the secret */
export async function createToken(cluster: TargetsCluster, Name: string, Rules: string): Promise<string> {
  // Older Consul servers refuse policies until they have left legacy ACL mode.
  await eventually(() => call(cluster, 'acl/policy', { Name, Rules }), 'ACLs to be ready');
  const { SecretID } = await call<{ SecretID: string }>(cluster, 'acl/token', { Policies: [{ Name }] });
  // Consul's client agents may resolve the token at a follower that has not applied it yet.
  const headers = { 'X-Consul-Token': SecretID };
  for (const { name, url } of cluster.servers)
    await eventually(
      async () => (await fetch(`${url}/v1/acl/token/self?stale`, { headers })).ok,
      `${name} to know the token`,
    );
  return SecretID;
}

/** GET, or PUT when there is a body. @throws Error on an error response */
export async function call<T>({ urls }: TargetsCluster, path: string, body?: object): Promise<T> {
  const response = await fetch(new URL(`/v1/${path}`, urls[0]), {
    headers: operatorHeaders(),
    ...(body !== undefined && { method: 'PUT', body: JSON.stringify(body) }),
  });
  if (!response.ok) throw new Error(`${path}: ${response.status} ${await response.text()}`);
  return (await response.json()) as T;
}

/** Reads the settings that `proconsul init` wrote. Consul gets them under the names that predate its 1.11. */
function securitySettings(folder: string, isConsul: boolean): object {
  const { encrypt, tls, acl } = JSON.parse(readFileSync(join(folder, 'agent.json'), 'utf8'));
  if (!isConsul) return { encrypt, tls, acl };
  const token = process.env.PROCONSUL_OPERATOR_TOKEN;
  return {
    encrypt,
    ...tls.defaults,
    ...tls.internal_rpc,
    acl: { ...acl, tokens: { master: token, agent: token } },
  };
}
