/** The benchmarks' cluster of three servers and two client agents, behind the gateway or, for Consul, nginx. */

import { join } from 'node:path';
import { type LocalCluster, startCluster } from '../../launch/local-cluster.ts';
import { CURRENT } from '../../launch/member.ts';
import { operatorHeaders } from '../../launch/programs.ts';
import { eventually } from '../../shared/testing/eventually.ts';
import { freePorts } from '../../shared/testing/ports.ts';
import type { ReleaseBuild } from '../../test/releases.ts';
import { isNginxInstalled, startNginx } from './nginx.ts';
import { childrenOf } from './process-usage.ts';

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

export interface TargetsCluster extends Pick<LocalCluster, 'servers' | 'clients' | 'leader'> {
  /** The gateway, nginx or, for Consul without nginx, both client agents. */
  readonly urls: readonly URL[];
  /** The agents and the front end. */
  readonly pids: readonly number[];
  /** With the management token. `operatorHeaders` has only that of the latest cluster. */
  readonly headers?: Record<string, string>;
}

export type Reachable = Pick<TargetsCluster, 'servers' | 'urls' | 'headers'>;

/**
 * Resolves when every agent has joined. Until `cleanup` stops a secured cluster, `operatorHeaders` returns its
 * management token.
 */
export async function startTargetsCluster(
  options: ClusterOptions,
  cleanup: AsyncDisposableStack,
): Promise<TargetsCluster> {
  const { consul, isSecured, maxConnections, raftMultiplier, release } = options;
  const settings = {
    // `init` enables Prometheus metrics, which the published figures exclude.
    telemetry: undefined,
    ...(raftMultiplier !== undefined && { performance: { raft_multiplier: raftMultiplier } }),
    limits: { http_max_conns_per_client: maxConnections },
  };
  const topology = { servers: 3, clients: 2, hasGateway: consul === undefined, isSecured, settings };
  // All simulated applications share one address.
  const gatewayEnv = {
    ...(release === undefined && { GATEWAY_MAX_HELD_PER_ADDRESS: '0' }),
    GATEWAY_PROCESSES: '1',
  };
  const cluster = cleanup.use(await startCluster({ consul, release, gatewayEnv, ...topology }));
  if (isSecured) {
    process.env.PROCONSUL_OPERATOR_TOKEN = cluster.token;
    cleanup.defer(() => void delete process.env.PROCONSUL_OPERATOR_TOKEN);
  }
  const { servers, clients } = cluster;
  const members = { servers, clients, leader: () => cluster.leader(), headers: operatorHeaders() };
  const pids = cluster.processes().flatMap(({ pid }) => [pid, ...childrenOf(pid)]);
  if (consul === undefined) return { ...members, pids, urls: [new URL(cluster.firstGateway.url)] };
  if (!isNginxInstalled()) return { ...members, pids, urls: clients.map(({ url }) => new URL(url)) };
  const [port = 0] = await freePorts(1);
  const nginx = await startNginx({
    port,
    upstreamPorts: clients.map(({ ports }) => ports.http),
    folder: join(cluster.folder, 'nginx'),
    maxClients: maxConnections,
  });
  cleanup.defer(() => nginx.stop());
  return { ...members, pids: [...pids, ...nginx.pids()], urls: [nginx.url] };
}

export interface AclCluster extends TargetsCluster {
  readonly gatewayPid: number;
  /** Starts another gateway, which lists only these agents. */
  addGateway(
    agents: readonly { readonly url: string }[],
  ): Promise<{ readonly url: URL; readonly pid: number }>;
}

/** Like `startTargetsCluster`, with default-deny ACLs but without TLS, and with a gateway of one process. */
export async function startAclCluster(
  release: ReleaseBuild | undefined,
  cleanup: AsyncDisposableStack,
): Promise<AclCluster> {
  const token = '5b1f0c1e-7a54-4c0e-9d53-1d6f3c2b8a47';
  process.env.PROCONSUL_OPERATOR_TOKEN = token;
  const acl = { enabled: true, default_policy: 'deny', tokens: { initial_management: token, agent: token } };
  const gatewayEnv = { GATEWAY_TOKEN: token, GATEWAY_PROCESSES: '1' };
  const cluster = cleanup.use(
    await startCluster({
      release,
      servers: 3,
      clients: 2,
      token,
      settings: { acl },
      gatewayEnv,
    }),
  );
  const { servers, clients, firstGateway } = cluster;
  return {
    servers,
    clients,
    leader: () => cluster.leader(),
    urls: [new URL(firstGateway.url)],
    pids: cluster.processes().map(({ pid }) => pid),
    gatewayPid: firstGateway.process.pid,
    async addGateway(agents) {
      const GATEWAY_NODES = agents.map(({ url }) => url).join(',');
      const gateway = await cluster.gateway(`gateway${cluster.gateways.length + 1}`, {
        ...gatewayEnv,
        GATEWAY_NODES,
      });
      await gateway.run(release ?? CURRENT);
      await eventually(async () => (await fetch(`${gateway.url}/ready`)).ok, 'the gateway to be ready');
      return { url: new URL(gateway.url), pid: gateway.process.pid };
    },
  };
}

/** Uses a policy, so that requests are authorized by rules as they are in production. @returns the secret */
export async function createToken(cluster: Reachable, Name: string, Rules: string): Promise<string> {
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
export async function call<T>(
  { headers = operatorHeaders(), urls }: Reachable,
  path: string,
  body?: object,
): Promise<T> {
  const response = await fetch(new URL(`/v1/${path}`, urls[0]), {
    headers,
    ...(body !== undefined && { method: 'PUT', body: JSON.stringify(body) }),
  });
  if (!response.ok) throw new Error(`${path}: ${response.status} ${await response.text()}`);
  return (await response.json()) as T;
}
