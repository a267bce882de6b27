/** Starts, kills, pauses and restarts the processes of a chaos run, on loopback or in network namespaces. */

import { appendFileSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  AGENT_PROGRAM,
  type AgentPorts,
  fetchJson,
  freePorts,
  GATEWAY_PROGRAM,
  type LocalAgentProcess,
  type LocalGatewayProcess,
  operatorHeaders,
  waitUntilReady,
} from '../../launch/pool.ts';
import { startProcess } from '../../launch/process.ts';
import { type Network, serverAddress } from './network.ts';

export interface ClusterOptions {
  readonly servers: number;
  readonly hasGateway: boolean;
  /** Undefined runs all processes on loopback. */
  readonly network: Network | undefined;
  /** Directory for one log file per process. Undefined disables log files. */
  readonly logs: string | undefined;
}

interface ServerLocation {
  readonly address: string;
  readonly ports: AgentPorts;
  readonly wrapper: readonly string[];
}

const CONSUL_PORTS: AgentPorts = { http: 8500, dns: 8600, server: 8300, serfLan: 8301, serfWan: 8302 };
const OUTPUT_SHOWN = 3000;

/** Invariant: every server is running, in `#killed`, or reported in `crashes`. */
export class Cluster {
  readonly servers: readonly LocalAgentProcess[];
  readonly gateway: LocalGatewayProcess | undefined;
  /** Unexpected exits, each with the tail of the process's output. */
  readonly crashes: string[] = [];
  readonly #dataRoot: string;
  readonly #logs: string | undefined;
  readonly #killed = new Set<number>();
  #isStopping = false;

  private constructor(
    dataRoot: string,
    logs: string | undefined,
    places: readonly ServerLocation[],
    gatewayPort: number | undefined,
  ) {
    this.#dataRoot = dataRoot;
    this.#logs = logs;
    if (logs !== undefined) mkdirSync(logs, { recursive: true });
    this.servers = places.map((place, server) => this.#startServer(places, place, server));
    this.gateway = gatewayPort === undefined ? undefined : this.#startGateway(gatewayPort);
  }

  /**
   * Resolves when the cluster is ready.
   * @throws Error with a process's output, after stopping all processes
   */
  static async start(options: ClusterOptions): Promise<Cluster> {
    const { servers, network, hasGateway } = options;
    const portsOf = await freePorts(servers + 1);
    const places = Array.from({ length: servers }, (_, server): ServerLocation => {
      if (network === undefined) return { address: '127.0.0.1', ports: portsOf(server), wrapper: [] };
      const wrapper = ['ip', 'netns', 'exec', network.namespaceOf(server)];
      return { address: serverAddress(server), ports: CONSUL_PORTS, wrapper };
    });
    const dataRoot = mkdtempSync(join(tmpdir(), 'proconsul-chaos-'));
    const cluster = new Cluster(
      dataRoot,
      options.logs,
      places,
      hasGateway ? portsOf(servers).http : undefined,
    );
    try {
      await cluster.untilReady();
    } catch (error) {
      await cluster.stop();
      throw error;
    }
    return cluster;
  }

  /** Waits until all servers have joined and follow one leader, and the gateway has discovered them. */
  async untilReady(): Promise<void> {
    const stop = async () => {};
    await waitUntilReady({ agents: this.servers, gateway: this.gateway, stop });
  }

  /** Base URLs for clients. */
  urls(): string[] {
    return this.gateway === undefined ? this.servers.map(({ url }) => url) : [this.gateway.url];
  }

  /** Returns the leader reported by most responding servers, or undefined if none reports one. */
  async leader(): Promise<number | undefined> {
    const reports = await Promise.all(
      this.servers.map((_, server) => (this.#killed.has(server) ? undefined : this.#leaderAsSeenBy(server))),
    );
    const votes = Map.groupBy(
      reports.filter((reported) => reported !== undefined),
      (reported) => reported,
    );
    return [...votes].sort(([, a], [, b]) => b.length - a.length)[0]?.[0];
  }

  /** Returns the first server's Raft term. */
  async term(): Promise<string> {
    const self = await fetch(`${this.#server(0).url}/v1/agent/self`, { headers: operatorHeaders() });
    return ((await self.json()) as { Stats: { raft: { term: string } } }).Stats.raft.term;
  }

  /** @returns false if the server was already killed */
  async kill(server: number): Promise<boolean> {
    const agent = this.#server(server);
    if (this.#killed.has(server)) return false;
    this.#killed.add(server);
    agent.process.kill('SIGKILL');
    await agent.process.exited;
    return true;
  }

  /** Restarts a killed server with the same data directory. */
  restart(server: number): void {
    this.#killed.delete(server);
    this.#server(server).restart();
    this.#watch(server);
  }

  pause(server: number): void {
    this.#server(server).process.kill('SIGSTOP');
  }

  resume(server: number): void {
    this.#server(server).process.kill('SIGCONT');
  }

  async stop(): Promise<void> {
    this.#isStopping = true;
    await this.gateway?.process.stop('SIGTERM', 3000);
    await Promise.all(this.servers.map((agent) => agent.process.stop('SIGKILL')));
    rmSync(this.#dataRoot, { recursive: true, force: true });
  }

  #server(server: number): LocalAgentProcess {
    const agent = this.servers[server];
    if (agent === undefined) throw new Error(`there is no server ${server}`);
    return agent;
  }

  async #leaderAsSeenBy(server: number): Promise<number | undefined> {
    const leader = await fetchJson<string>(`${this.#server(server).url}/v1/status/leader`);
    const found = this.servers.findIndex(
      (agent) => leader === `${new URL(agent.url).hostname}:${agent.ports.server}`,
    );
    return found === -1 ? undefined : found;
  }

  #startServer(
    places: readonly ServerLocation[],
    { address, ports, wrapper }: ServerLocation,
    server: number,
  ): LocalAgentProcess {
    const name = `server${server + 1}`;
    const dataDir = join(this.#dataRoot, name);
    const args = [
      AGENT_PROGRAM,
      'agent',
      '-server',
      `-bootstrap-expect=${places.length}`,
      `-node=${name}`,
      `-data-dir=${dataDir}`,
      `-bind=${address}`,
      `-client=${address}`,
      ...places.map((place) => `-retry-join=${place.address}:${place.ports.serfLan}`),
      '-retry-interval=1s',
      `-http-port=${ports.http}`,
      `-dns-port=${ports.dns}`,
      `-server-port=${ports.server}`,
      `-serf-lan-port=${ports.serfLan}`,
      `-serf-wan-port=${ports.serfWan}`,
    ];
    const start = () => startProcess({ name, args, wrapper, onOutput: (text) => this.#log(name, text) });
    const agent: LocalAgentProcess = {
      name,
      role: 'server',
      ports,
      url: `http://${address}:${ports.http}`,
      dataDir,
      process: start(),
      restart() {
        agent.process = start();
      },
    };
    this.#watchProcess(agent, server);
    return agent;
  }

  #startGateway(port: number): LocalGatewayProcess {
    const env = {
      GATEWAY_LISTEN: `127.0.0.1:${port}`,
      GATEWAY_NODES: this.servers.map(({ url }) => url).join(','),
    };
    const process = startProcess({
      name: 'gateway',
      args: [GATEWAY_PROGRAM],
      env,
      onOutput: (text) => this.#log('gateway', text),
    });
    void process.exited.then(() => {
      if (!this.#isStopping)
        this.crashes.push(`the gateway exited:\n${process.output().slice(-OUTPUT_SHOWN)}`);
    });
    return { port, url: `http://127.0.0.1:${port}`, process };
  }

  #log(name: string, text: string): void {
    if (this.#logs !== undefined) appendFileSync(join(this.#logs, `${name}.log`), text);
  }

  #watch(server: number): void {
    this.#watchProcess(this.#server(server), server);
  }

  #watchProcess(agent: LocalAgentProcess, server: number): void {
    const { process, name } = agent;
    void process.exited.then(({ code, signal }) => {
      if (this.#isStopping || this.#killed.has(server)) return;
      const output = process.output().slice(-OUTPUT_SHOWN);
      this.crashes.push(`${name} exited unexpectedly (${signal ?? `status ${code}`}):\n${output}`);
    });
  }
}
