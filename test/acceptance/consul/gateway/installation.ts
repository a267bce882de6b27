/** Real Consul with default-deny ACLs and mutual TLS, and gateways in front of it on several runtimes. */

import { type LocalCluster, startCluster, type Topology } from '../../../../launch/local-cluster.ts';
import type { AgentMember, GatewayMember } from '../../../../launch/member.ts';
import type { LocalProcess } from '../../../../launch/process.ts';
import { AbortPolling, eventually, HANG_MS } from '../../../../shared/testing/eventually.ts';
import { freePorts } from '../../../../shared/testing/ports.ts';
import { type Reply, type RequestOptions, request, requestJson } from '../../../../shared/testing/request.ts';
import { findConsul } from '../../../e2e/tools.ts';
import { deadline } from '../../../timing.ts';
import type { Runtime } from '../../gateway-runtimes.ts';

export const consul = findConsul();

export interface Gateway extends AsyncDisposable {
  readonly url: string;
  readonly process: LocalProcess;
  /** Sends the management token by default. @param path relative to `/v1/` */
  send(path: string, options?: RequestOptions): Promise<Reply>;
  put(path: string, body?: unknown, options?: RequestOptions): Promise<Reply>;
}

export function startConsulCluster(topology: Topology): Promise<LocalCluster> {
  // A single server has no election to lose on a busy machine, and becomes the leader sooner.
  const timers = topology.servers === 1 && { performance: { raft_multiplier: 1 } };
  const settings = { ...timers, ...topology.settings };
  return startCluster({ consul, isSecured: true, joinsAll: true, ...topology, settings });
}

/** The token and certificates of the cluster's own gateway. */
export function credentialsOf({ firstGateway }: LocalCluster): Record<string, string> {
  return Object.fromEntries(
    Object.entries(firstGateway.env).filter(([name]) => /^GATEWAY_(NODES_|TOKEN)/.test(name)),
  );
}

export function httpsUrlOf(cluster: LocalCluster, agent: AgentMember): string {
  return cluster.gatewayNodes[cluster.agents.indexOf(agent)] ?? '';
}

/** Requires `installPackage(cluster.folder)`. @param nodes default: all agents */
export async function startGateway(
  cluster: LocalCluster,
  runtime: Runtime,
  nodes: readonly string[] = cluster.gatewayNodes,
  moreSettings: Readonly<Record<string, string>> = {},
): Promise<Gateway> {
  const [port = 0] = await freePorts(1);
  const settings = { ...credentialsOf(cluster), ...moreSettings };
  const process = await runtime.start({ project: cluster.folder, port, agentUrl: nodes.join(','), settings });
  const url = `http://127.0.0.1:${port}${runtime.prefix}`;
  await eventually(async () => {
    if (!process.isRunning()) throw new AbortPolling(process.output());
    return (await request(`${url}/ready`)).status === 200;
  }, 'the gateway to be ready');
  const send: Gateway['send'] = (path, options) =>
    request(`${url}/v1/${path}`, {
      token: cluster.token,
      signal: deadline(HANG_MS / 2),
      ...options,
    });
  return {
    url,
    process,
    send,
    put: (path, body, options) => send(path, { method: 'PUT', body, ...options }),
    [Symbol.asyncDispose]: () => process.stop('SIGKILL'),
  };
}

/** @returns the secret, once every agent accepts it */
export async function createToken(cluster: LocalCluster, Name: string, Rules: string): Promise<string> {
  const leader = await cluster.leader();
  await cluster.call(leader, 'acl/policy', { Name, Rules });
  const created = await cluster.call<{ SecretID: string }>(leader, 'acl/token', { Policies: [{ Name }] });
  for (const { url } of cluster.agents)
    await eventually(() => requestJson(`${url}/v1/acl/token/self?stale`, { token: created.SecretID }));
  return created.SecretID;
}

/** All warning headers, or ''. */
export const warningsOf = ({ headers }: Reply): string => headers.get('x-proconsul-warning') ?? '';

/** Starts a member of the cluster that serves DNS with the discovery token. */
export async function addDnsGateway(
  cluster: LocalCluster,
  env: Readonly<Record<string, string>> = {},
): Promise<{ gateway: GatewayMember; dnsPort: number }> {
  const [dnsPort = 0] = await freePorts(1);
  const gateway = await cluster.gateway('gateway', {
    GATEWAY_DNS_LISTEN: `127.0.0.1:${dnsPort}`,
    GATEWAY_DNS_TOKEN: cluster.readInitFile('discovery.token').trim(),
    ...env,
  });
  gateway.start();
  await eventually(async () => (await request(`${gateway.url}/ready`)).status === 200);
  return { gateway, dnsPort };
}
