/** A local cluster: servers, client agents and a gateway as separate processes on loopback. */

import { once } from 'node:events';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { makeFolder } from '../node/agent/data-dir.ts';
import { AbortPolling, eventually } from '../shared/testing/eventually.ts';
import { freePorts as takePorts } from '../shared/testing/ports.ts';
import { type LocalProcess, startProcess } from './process.ts';

export const AGENT_PROGRAM = fileURLToPath(new URL('../dist/node/main.js', import.meta.url));
export const GATEWAY_PROGRAM = fileURLToPath(new URL('../dist/gateway/server.js', import.meta.url));

/** Request timeout. A process paused with SIGSTOP never responds. */
export const REQUEST_TIMEOUT_MS = 20_000;

export interface AgentPorts {
  readonly http: number;
  readonly dns: number;
  readonly server: number;
  readonly serfLan: number;
  readonly serfWan: number;
}

export interface LocalAgentProcess {
  readonly name: string;
  readonly role: 'server' | 'client';
  readonly ports: AgentPorts;
  readonly url: string;
  readonly dataDir: string;
  /** Restarts the exited process with the same arguments. */
  restart(): void;
  process: LocalProcess;
}

export interface LocalGatewayProcess {
  readonly url: string;
  readonly port: number;
  process: LocalProcess;
}

export interface LocalPool {
  readonly agents: readonly LocalAgentProcess[];
  readonly gateway: LocalGatewayProcess | undefined;
  /** Stops everything, gateway first. */
  stop(): Promise<void>;
}

export interface PoolOptions {
  readonly servers: number;
  readonly clients: number;
  readonly dataRoot: string;
  /** Returns the ports of the agent at `index`. */
  readonly portsOf: (index: number) => AgentPorts;
  /** Undefined starts no gateway. */
  readonly gatewayPort: number | undefined;
  readonly extraAgentArgs?: readonly string[];
  /** Returns the path of a per-agent configuration file. */
  readonly configFileOf?: (name: string) => string;
  readonly agentEnv?: Readonly<Record<string, string>>;
  readonly gatewayEnv?: Readonly<Record<string, string>>;
  readonly onOutput?: (name: string, text: string) => void;
}

/** Exits with an error message if one of the ports is in use, for example by an earlier instance. */
export async function requirePorts(ports: readonly number[]): Promise<void> {
  for (const port of ports) {
    const server = createServer().listen(port, '127.0.0.1');
    try {
      await once(server, 'listening');
    } catch {
      process.stderr.write(
        `Port ${port} is taken. Another Proconsul or Consul may be running (check http://127.0.0.1:8500/ui/). Stop it first.\n`,
      );
      process.exit(1);
    }
    server.close();
    await once(server, 'close');
  }
}

/** Ports in blocks of ten from `base`: 8501 8511 … for HTTP and so on. */
export function blockPorts(base: number): (index: number) => AgentPorts {
  return (index) => {
    const at = base + index * 10;
    return { http: at + 1, dns: at + 2, server: at + 3, serfLan: at + 4, serfWan: at + 5 };
  };
}

/** Flags that bind an agent to these ports. */
export function portFlags(ports: AgentPorts, address = '127.0.0.1'): string[] {
  return [
    `-bind=${address}`,
    `-http-port=${ports.http}`,
    `-dns-port=${ports.dns}`,
    `-server-port=${ports.server}`,
    `-serf-lan-port=${ports.serfLan}`,
    `-serf-wan-port=${ports.serfWan}`,
  ];
}

/** Free ports for `count` agents. */
export async function freePorts(count: number): Promise<(index: number) => AgentPorts> {
  const ports = await takePorts(count * 5);
  return (index) => {
    const [http = 0, dns = 0, server = 0, serfLan = 0, serfWan = 0] = ports.slice(index * 5, index * 5 + 5);
    return { http, dns, server, serfLan, serfWan };
  };
}

/** Starts all processes without waiting for readiness; see `waitUntilReady`. */
export function startPool(options: PoolOptions): LocalPool {
  const count = options.servers + options.clients;
  const agents = Array.from({ length: count }, (_, i) => startAgent(options, i));
  const gateway =
    options.gatewayPort === undefined ? undefined : startGateway(options, options.gatewayPort, agents);
  return {
    agents,
    gateway,
    async stop() {
      await gateway?.process.stop('SIGTERM', 5000);
      await Promise.all(agents.map((agent) => agent.process.stop('SIGKILL', 5000)));
    },
  };
}

/**
 * Waits until every agent sees a leader, all nodes and all servers, every server is a voter, and the gateway
 * has discovered all agents. A server that was down may have been demoted, and the cluster cannot tolerate
 * another failure until it is promoted again.
 * @throws Error with the output of a process that exited, or of the first agent on timeout
 */
export async function waitUntilReady(pool: LocalPool): Promise<void> {
  const processes = [...pool.agents, ...(pool.gateway === undefined ? [] : [pool.gateway])].map(
    (each) => each.process,
  );
  await eventually(async () => {
    const dead = processes.find((each) => !each.isRunning());
    if (dead !== undefined) throw new AbortPolling(`${dead.name} exited:\n${dead.output()}`);
    if (await isReady(pool)) return true;
    throw new Error(processes[0]?.output());
  }, 'the pool to be ready');
}

interface RaftConfiguration {
  readonly Servers: readonly { readonly Voter: boolean }[];
}

async function isReady(pool: LocalPool): Promise<boolean> {
  const servers = pool.agents.filter(({ role }) => role === 'server');
  const lists = pool.agents.flatMap(({ url }) => [
    hasAll(`${url}/v1/catalog/nodes`, pool.agents.length),
    hasAll(`${url}/v1/catalog/service/consul`, servers.length),
  ]);
  if ((await Promise.all(lists)).includes(false)) return false;
  const raft = await fetchJson<RaftConfiguration>(`${pool.agents[0]?.url}/v1/operator/raft/configuration`);
  if (raft === undefined || raft.Servers.filter(({ Voter }) => Voter).length < servers.length) return false;
  if (pool.gateway === undefined) return true;
  return gatewayHasDiscovered(pool.gateway.url, pool.agents.length, pool.agents.length - servers.length);
}

async function hasAll(url: string, count: number): Promise<boolean> {
  const list = await fetchJson<unknown[]>(url);
  return list !== undefined && list.length >= count;
}

/**
 * The gateway refreshes its pool once a second and routes only to discovered agents. Without a leader or a
 * valid token it cannot distinguish clients from servers, and may send a server requests meant for a client.
 */
async function gatewayHasDiscovered(url: string, agents: number, clients: number): Promise<boolean> {
  try {
    const response = await fetch(`${url}/metrics`, {
      headers: operatorHeaders(),
      signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS),
    });
    const metrics = await response.text();
    const nodes = { usable: agents, leader: 1, client: clients };
    return Object.entries(nodes).every(([state, count]) =>
      metrics.includes(`proconsul_gateway_pool_nodes{state="${state}"} ${count}\n`),
    );
  } catch {
    // The gateway is not listening yet.
    return false;
  }
}

/** Returns undefined on any failure, including a non-2xx status. */
export async function fetchJson<T>(url: string): Promise<T | undefined> {
  try {
    const response = await fetch(url, {
      headers: operatorHeaders(),
      signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS),
    });
    return response.ok ? ((await response.json()) as T) : undefined;
  } catch {
    // The process is not listening yet.
    return undefined;
  }
}

/** The credentials for a secured test cluster, from PROCONSUL_OPERATOR_TOKEN. */
export function operatorHeaders(): Record<string, string> {
  const token = process.env.PROCONSUL_OPERATOR_TOKEN;
  return token === undefined ? {} : { 'X-Consul-Token': token };
}

function startAgent(options: PoolOptions, index: number): LocalAgentProcess {
  const isServer = index < options.servers;
  const name = isServer ? `server${index + 1}` : `client${index - options.servers + 1}`;
  const ports = options.portsOf(index);
  const dataDir = join(options.dataRoot, name);
  makeFolder(dataDir);
  const join1 = options.portsOf(0).serfLan;
  const args = [
    AGENT_PROGRAM,
    'agent',
    ...(isServer ? ['-server', `-bootstrap-expect=${options.servers}`] : []),
    `-node=${name}`,
    `-data-dir=${dataDir}`,
    '-client=127.0.0.1',
    `-retry-join=127.0.0.1:${join1}`,
    '-retry-interval=1s',
    ...portFlags(ports),
    ...(options.extraAgentArgs ?? []),
    ...(options.configFileOf === undefined ? [] : [`-config-file=${options.configFileOf(name)}`]),
  ];
  const env = options.agentEnv ?? {};
  const start = () => startProcess({ name, args, env, onOutput: (text) => options.onOutput?.(name, text) });
  const agent: LocalAgentProcess = {
    name,
    role: isServer ? 'server' : 'client',
    ports,
    url: `http://127.0.0.1:${ports.http}`,
    dataDir,
    restart() {
      agent.process = start();
    },
    process: start(),
  };
  return agent;
}

function startGateway(
  options: PoolOptions,
  port: number,
  agents: readonly LocalAgentProcess[],
): LocalGatewayProcess {
  const nodes = agents.map((agent) => agent.url).join(',');
  return {
    port,
    url: `http://127.0.0.1:${port}`,
    process: startProcess({
      name: 'gateway',
      args: [GATEWAY_PROGRAM],
      env: { GATEWAY_LISTEN: `127.0.0.1:${port}`, GATEWAY_NODES: nodes, ...options.gatewayEnv },
      onOutput: (text) => options.onOutput?.('gateway', text),
    }),
  };
}
