/** Kills, pauses and restarts the servers of a chaos run, and records unexpected exits. */

import { type LocalCluster, startCluster } from '../../launch/local-cluster.ts';
import type { AgentMember, GatewayMember, Host, Member } from '../../launch/member.ts';
import { fetchJson } from '../../launch/programs.ts';
import { type Network, serverAddress } from './network.ts';
import type { SlowDisks } from './slow-disks.ts';

export interface ClusterOptions {
  readonly servers: number;
  readonly hasGateway: boolean;
  /** Undefined runs all processes on loopback. */
  readonly network: Network | undefined;
  /** Directory for one log file per process. Undefined disables log files. */
  readonly logs: string | undefined;
  /** Undefined if the disks are never slowed down. */
  readonly disks: SlowDisks | undefined;
}

/** A gateway with the default timeouts outlasts most faults, and would rarely report a failed write. */
const IMPATIENT = { GATEWAY_RETRY_DEADLINE: '300ms', GATEWAY_WRITE_TIMEOUT: '700ms' };

const OUTPUT_SHOWN = 3000;

/** Places each agent in its own namespace of the network. */
export function hostsOf(network: Network): (agent: number) => Host {
  return (agent) => ({ address: serverAddress(agent), namespace: network.namespaceOf(agent) });
}

/** Invariant: every server is running, in `#killed`, or reported in `crashes`. */
export class Cluster {
  readonly servers: readonly AgentMember[];
  /** None, or the workload's gateway and an impatient one. */
  readonly gateways: readonly GatewayMember[];
  /** Unexpected exits, each with the tail of the process's output. */
  readonly crashes: string[] = [];
  readonly #fixture: LocalCluster;
  readonly #killed = new Set<Member>();

  private constructor(fixture: LocalCluster) {
    this.#fixture = fixture;
    this.servers = fixture.servers;
    this.gateways = fixture.gateways;
    for (const member of [...fixture.servers, ...fixture.gateways]) this.#watch(member);
  }

  /**
   * Resolves when the cluster is ready.
   * @throws Error after printing the logs and stopping all processes
   */
  static async start({ disks, network, ...options }: ClusterOptions): Promise<Cluster> {
    const fixture = await startCluster({
      ...options,
      ...(disks && { env: disks.env }),
      network: network && hostsOf(network),
      // Any server may be down when another one restarts.
      joinsAll: true,
      settings: { session_ttl_min: '1s' },
    });
    if (options.hasGateway) (await fixture.gateway('impatient', IMPATIENT)).start();
    return new Cluster(fixture);
  }

  /** Waits until all servers have joined and follow one leader, and the gateway has discovered them. */
  untilReady(): Promise<void> {
    return this.#fixture.waitUntilReady();
  }

  /** Base URLs for clients. */
  urls(): string[] {
    return (this.gateways.length === 0 ? this.servers : this.gateways.slice(0, 1)).map(({ url }) => url);
  }

  /** Returns the leader reported by most responding servers, or undefined if none reports one. */
  async leader(): Promise<number | undefined> {
    const reports = await Promise.all(
      this.servers.map((server) => (this.#killed.has(server) ? undefined : this.#leaderAsSeenBy(server))),
    );
    const votes = Map.groupBy(
      reports.filter((reported) => reported !== undefined),
      (reported) => reported,
    );
    return [...votes].sort(([, a], [, b]) => b.length - a.length)[0]?.[0];
  }

  /** Returns the first server's Raft term. */
  async term(): Promise<string> {
    const self = await this.#fixture.call<{ Stats: { raft: { term: string } } }>(
      this.#server(0),
      'agent/self',
    );
    return self.Stats.raft.term;
  }

  /** @returns false if the server was already killed */
  async kill(server: number): Promise<boolean> {
    const agent = this.#server(server);
    if (this.#killed.has(agent)) return false;
    this.#killed.add(agent);
    await agent.crash();
    return true;
  }

  /** Restarts a killed server with the same data directory. */
  restart(server: number): void {
    const agent = this.#server(server);
    this.#killed.delete(agent);
    agent.start();
    this.#watch(agent);
  }

  pause(server: number): void {
    this.#server(server).process.kill('SIGSTOP');
  }

  resume(server: number): void {
    this.#server(server).process.kill('SIGCONT');
  }

  stop(): Promise<void> {
    return this.#fixture.stop();
  }

  #server(server: number): AgentMember {
    const agent = this.servers[server];
    if (agent === undefined) throw new Error(`there is no server ${server}`);
    return agent;
  }

  async #leaderAsSeenBy({ url }: AgentMember): Promise<number | undefined> {
    const leader = await fetchJson<string>(`${url}/v1/status/leader`);
    const found = this.servers.findIndex(({ rpcAddress }) => rpcAddress === leader);
    return found === -1 ? undefined : found;
  }

  #watch(member: Member): void {
    const { process, name } = member;
    void process.exited.then(({ code, signal }) => {
      if (this.#fixture.isStopped || this.#killed.has(member)) return;
      const output = process.output().slice(-OUTPUT_SHOWN);
      this.crashes.push(`${name} exited unexpectedly (${signal ?? `status ${code}`}):\n${output}`);
    });
  }
}
