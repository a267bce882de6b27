/** The cluster that `proconsul init` configures: three servers, two client agents and a gateway, in namespaces. */

import { Agent, request } from 'undici';
import { POOL_PATH } from '../../../gateway/upstream/pool-listing.ts';
import { LocalCluster } from '../../../launch/local-cluster.ts';
import type { GatewayMember } from '../../../launch/member.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { deadline } from '../../timing.ts';
import { hostsOf } from '../cluster.ts';
import { type Network, serverAddress } from '../network.ts';

export const SERVERS = [0, 1, 2];
/** The servers, then the client agents. */
export const AGENTS = [...SERVERS, 3, 4];
/** The harness has its own network namespace, so the default ports are free. */
export const GATEWAY_URL = 'http://127.0.0.1:8500';
export const DNS_PORT = 8600;

export function nameOf(agent: number): string {
  return SERVERS.includes(agent) ? `server${agent + 1}` : `client${agent + 1 - SERVERS.length}`;
}

export class Installation {
  readonly #cluster: LocalCluster;
  readonly #https: Agent;

  private constructor(cluster: LocalCluster) {
    this.#cluster = cluster;
    this.#https = new Agent({ connect: { ca: cluster.readInitFile('consul-agent-ca.pem') } });
  }

  /** Starts no process. @param logs the directory for one log file per process */
  static async create(network: Network, logs: string | undefined, processes = 2): Promise<Installation> {
    const cluster = new LocalCluster({ network: hostsOf(network), logs });
    const clients = AGENTS.length - SERVERS.length;
    await cluster.add({ servers: SERVERS.length, clients, isSecured: true, hasGateway: false });
    const installation = new Installation(cluster);
    await installation.#addGateway('gateway', 0, { GATEWAY_PROCESSES: `${processes}` });
    return installation;
  }

  token(name: 'management' | 'discovery'): string {
    return this.#cluster.readInitFile(`${name}.token`).trim();
  }

  startAgent(agent: number, ...flags: string[]): void {
    this.#cluster.agents[agent]?.start(flags);
  }

  /** The recent log output of all processes. */
  output(): string {
    return this.#cluster
      .processes()
      .map((each) => each.output())
      .join('\n');
  }

  signalAgent(agent: number, signal: NodeJS.Signals): void {
    this.#cluster.agents[agent]?.process.kill(signal);
  }

  /** Adds to `gateway.env` only the client agents, what Compose adds for DNS, and the number of processes. */
  startGateway(): void {
    this.#cluster.firstGateway.start();
  }

  /** @param offset is added to the ports of the first gateway */
  async startOtherGateway(offset: number, dnsConfig: string): Promise<void> {
    (await this.#addGateway(`gateway${offset + 1}`, offset, { GATEWAY_DNS_CONFIG: dnsConfig })).start();
  }

  /** Simulates a crash, so the gateway saves nothing on its way out. Its workers exit with the primary. */
  killGateway(): Promise<void> {
    return this.#cluster.firstGateway.crash();
  }

  /** Returns the leader that a server reports, or undefined if it knows none or does not respond. */
  async leaderSeenBy(server: number): Promise<number | undefined> {
    const text = await this.#get(server, '/v1/status/leader');
    return SERVERS.find((each) => text.includes(`${serverAddress(each)}:`));
  }

  /** A gateway that starts earlier assigns services to servers until its next poll lists the client agents. */
  async untilPoolIsComplete(): Promise<void> {
    for (const agent of SERVERS)
      await eventually(
        async () => {
          const listing = await this.#get(agent, POOL_PATH, this.token('management'));
          return listing.match(/"alive"/g)?.length === AGENTS.length;
        },
        `${nameOf(agent)} to list all agents`,
      );
  }

  async stop(): Promise<void> {
    await this.#cluster.stop();
    await this.#https.destroy();
  }

  /** @returns '' if the agent does not respond */
  #get(agent: number, path: string, token = ''): Promise<string> {
    return request(`https://${serverAddress(agent)}:8501${path}`, {
      dispatcher: this.#https,
      headers: { 'X-Consul-Token': token },
      signal: deadline(1000),
    })
      .then(({ body }) => body.text())
      .catch(() => '');
  }

  #addGateway(name: string, offset: number, env: Readonly<Record<string, string>>): Promise<GatewayMember> {
    return this.#cluster.gateway(name, {
      // As for dedicated client agents in the security guide. Heartbeats to unlisted agents need a leader.
      GATEWAY_NODES: AGENTS.map((agent) => `https://${serverAddress(agent)}:8501`).join(','),
      GATEWAY_LISTEN: `127.0.0.1:${Number(new URL(GATEWAY_URL).port) + offset}`,
      GATEWAY_DNS_LISTEN: `127.0.0.1:${DNS_PORT + offset}`,
      GATEWAY_DNS_TOKEN: this.token('discovery'),
      ...env,
    });
  }
}
