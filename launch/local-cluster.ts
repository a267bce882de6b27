/** The cluster fixture of tests, benchmarks and `npm run cluster`: agents and gateways as separate processes. */

import { execFile } from 'node:child_process';
import { appendFileSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { makeFolder } from '../node/agent/data-dir.ts';
import { AbortPolling, eventually } from '../shared/testing/eventually.ts';
import { freePorts as takePorts } from '../shared/testing/ports.ts';
import { requestJson, requestText } from '../shared/testing/request.ts';
import {
  type ClusterMode,
  installation,
  PLAIN,
  plainConsul,
  secured,
  securedConsul,
} from './cluster-modes.ts';
import {
  AgentMember,
  type Build,
  CURRENT,
  commandOf,
  GatewayMember,
  type Host,
  type Launcher,
  LOOPBACK,
  type Member,
} from './member.ts';
import { type LocalProcess, type ProcessOptions, startProcess } from './process.ts';
import { freePorts, REQUEST_TIMEOUT_MS } from './programs.ts';

type Variables = Readonly<Record<string, string>>;

export interface ClusterOptions {
  /** The Consul binary that the agents run instead of Proconsul. If secured, gateways reach them over mutual TLS. */
  readonly consul?: string | undefined;
  /** Defaults to the build in `dist/`. */
  readonly release?: Build | undefined;
  /** Returns the host of the agent at `index`. Defaults to free ports on loopback. */
  readonly network?: ((index: number) => Host) | undefined;
  /** The management token, if the agents' settings enable ACLs. */
  readonly token?: string;
  /** Added to the environment of every member. */
  readonly env?: Variables;
  /** A directory for the data that outlives the cluster. Defaults to a temporary one. */
  readonly folder?: string | undefined;
  /** A directory for one complete log file per member. */
  readonly logs?: string | undefined;
  readonly onOutput?: (name: string, text: string) => void;
}

/** The members `server1`…, `client1`… and `gateway`. */
export interface Topology {
  readonly servers: number;
  readonly clients?: number;
  /** Defaults to true. */
  readonly hasGateway?: boolean;
  /** Uses the TLS, gossip encryption and default-deny ACLs that `proconsul init` configures. */
  readonly isSecured?: boolean;
  /** Every agent joins all servers, instead of the first. */
  readonly joinsAll?: boolean;
  /** Added to every agent's configuration file. */
  readonly settings?: object;
  readonly flagsOf?: (agent: string) => readonly string[];
  readonly gatewayEnv?: Variables;
}

const ALIVE = 1;
/** Characters of each member's log that a failure prints. */
const LOG_TAIL = 4000;

/** The clusters whose logs a failure prints: those that run, and those that stopped last. */
let clusters: LocalCluster[] = [];
const MAX_STOPPED_CLUSTERS = 2;
process.on('uncaughtExceptionMonitor', printClusterLogs);

/**
 * Resolves when the cluster is ready.
 * @throws Error after printing the logs and stopping all members
 * @example await using cluster = await startCluster({ servers: 3, clients: 2, isSecured: true });
 */
export async function startCluster(options: ClusterOptions & Topology): Promise<LocalCluster> {
  const cluster = new LocalCluster(options);
  try {
    await cluster.add(options);
    await cluster.start();
  } catch (error) {
    cluster.printLogs();
    await cluster.stop();
    throw error;
  }
  return cluster;
}

export function printClusterLogs(): void {
  for (const cluster of clusters) cluster.printLogs();
}

/** Excludes stopped clusters, except for the last `kept`, from `printClusterLogs`. */
export function forgetStoppedClusters(kept = 0): void {
  clusters = clusters.filter((cluster, index) => !cluster.isStopped || index >= clusters.length - kept);
}

/** The running cluster that has a member at this URL. */
export function clusterAt(url: string): LocalCluster | undefined {
  return clusters.find(
    ({ agents, gateways, isStopped }) =>
      !isStopped && [...gateways, ...agents].some((member) => member.url === url),
  );
}

export async function stopClusters(): Promise<void> {
  await Promise.all(clusters.map((cluster) => cluster.stop()));
}

/** Invariant: no member starts once `isStopped` is set, because a test that timed out keeps running. */
export class LocalCluster implements AsyncDisposable {
  readonly folder: string;
  readonly agents: AgentMember[] = [];
  readonly gateways: GatewayMember[] = [];
  /** The management token; empty on an open cluster. */
  token: string;
  /** The addresses at which a gateway reaches the agents, in their order. */
  readonly gatewayNodes: string[] = [];
  readonly #options: ClusterOptions;
  readonly #launcher: Launcher;
  /** The output of each member that has not been printed yet, across restarts. */
  readonly #logs = new Map<string, string>();
  #mode: ClusterMode;
  #isStopped = false;

  constructor(options: ClusterOptions = {}) {
    this.#options = options;
    this.#mode = options.consul === undefined ? PLAIN : plainConsul(options.consul);
    this.folder = resolve(options.folder ?? mkdtempSync(join(tmpdir(), 'proconsul-')));
    for (const folder of [this.folder, options.logs]) if (folder !== undefined) makeFolder(folder);
    this.token = options.token ?? process.env.PROCONSUL_OPERATOR_TOKEN ?? '';
    this.#launcher = {
      build: options.release ?? CURRENT,
      consul: options.consul,
      spawn: (process) => this.#spawn(process),
      waitForAgents: () => this.waitForAgents(),
    };
    forgetStoppedClusters(MAX_STOPPED_CLUSTERS);
    clusters.push(this);
  }

  get servers(): AgentMember[] {
    return this.agents.filter(({ role }) => role === 'server');
  }

  get clients(): AgentMember[] {
    return this.agents.filter(({ role }) => role === 'client');
  }

  /** @throws Error if there is none */
  get firstGateway(): GatewayMember {
    const [gateway] = this.gateways;
    if (gateway === undefined) throw new Error('the cluster has no gateway');
    return gateway;
  }

  get isStopped(): boolean {
    return this.#isStopped;
  }

  /** Adds the members without starting them. */
  async add(topology: Topology): Promise<void> {
    const { servers, clients = 0, flagsOf, hasGateway = true, settings } = topology;
    if (topology.isSecured) await this.init(this.#launcher.build, servers);
    for (let n = 1; n <= servers; n++) {
      const own = { server: true, bootstrap_expect: servers, ...settings };
      await this.agent(`server${n}`, own, `server${n}`, flagsOf?.(`server${n}`));
    }
    for (let n = 1; n <= clients; n++)
      await this.agent(`client${n}`, settings, 'client', flagsOf?.(`client${n}`));
    const seeds = this.servers.slice(0, topology.joinsAll ? servers : 1).map((each) => each.gossipAddress);
    if (this.#mode.assignsAddresses) for (const agent of this.agents) agent.settings.retry_join = seeds;
    if (hasGateway) await this.gateway('gateway', topology.gatewayEnv);
  }

  /** Secures the members added from now on, with the files of this build's `init`. */
  async init(build: Build, servers: number): Promise<void> {
    const { consul, network } = this.#options;
    const addressOf = (index: number) => network?.(index).address ?? `127.0.0.${index + 1}`;
    const addresses = Array.from({ length: servers }, (_, index) => `-address=${addressOf(index)}`);
    const args = ['init', `-out=${join(this.folder, 'init')}`, `-servers=${servers}`, ...addresses];
    const { code, output } = await this.cli({ url: '' }, args, build);
    if (code !== 0) throw new Error(output);
    this.token = this.readInitFile('management.token').trim();
    const mode = network === undefined ? secured(this) : installation(this);
    this.#mode = consul === undefined ? mode : securedConsul(consul, mode, this);
  }

  /** @param path relative to the output directory of `init` */
  readInitFile(path: string): string {
    return readFileSync(join(this.folder, 'init', path), 'utf8');
  }

  /**
   * Adds an agent that joins those added before it, without starting it.
   * @param role the `init` folder to take the configuration from, on a secured cluster
   */
  async agent(
    name: string,
    settings: object = {},
    role = name,
    flags: readonly string[] = [],
  ): Promise<AgentMember> {
    const { network } = this.#options;
    const { assignsAddresses } = this.#mode;
    const host = network?.(this.agents.length) ?? { address: LOOPBACK, ports: (await freePorts(1))(0) };
    const { settings: ofMode, https } = await this.#mode.agent(role);
    const agent = new AgentMember(name, this.#launcher, {
      host,
      flags,
      hasAddressFlags: assignsAddresses,
      configFile: join(this.folder, `${name}.json`),
      settings: {
        ...ofMode,
        ...(assignsAddresses && { retry_join: this.agents.map((each) => each.gossipAddress) }),
        node_name: name,
        data_dir: join(this.folder, name),
        retry_interval: '1s',
        ...settings,
      },
    });
    this.agents.push(agent);
    this.gatewayNodes.push(https === undefined ? agent.url : `https://${host.address}:${https}`);
    return agent;
  }

  /** Adds a gateway in front of the agents added so far, without starting it. */
  async gateway(name: string, env: Variables = {}): Promise<GatewayMember> {
    const gateway = new GatewayMember(name, this.#launcher, {
      ...this.#mode.gateway(name),
      ...(this.#mode.assignsAddresses && { GATEWAY_NODES: this.gatewayNodes.join(',') }),
      GATEWAY_LISTEN: env.GATEWAY_LISTEN ?? `${LOOPBACK}:${(await takePorts(1))[0]}`,
      ...env,
    });
    this.gateways.push(gateway);
    return gateway;
  }

  /** Starts the agents, then the gateways, and waits until they are ready. */
  async start(): Promise<void> {
    for (const agent of this.agents) agent.start();
    await this.#waitUntilReady([]);
    await this.#mode.beforeGateways?.(this.agents.map(({ url }) => url));
    for (const gateway of this.gateways) gateway.start();
    await this.waitUntilReady();
  }

  /**
   * Waits until every agent sees a leader, all nodes and all servers, every server is a voter, and the gateways
   * have discovered all agents. A server that was down may have been demoted, and the cluster cannot tolerate
   * another failure until it is promoted again.
   * @throws Error if a member has exited
   */
  waitUntilReady(): Promise<void> {
    return this.#waitUntilReady(this.gateways);
  }

  /** Waits until every running agent serves requests and sees the others in gossip and in the catalog. */
  async waitForAgents(): Promise<void> {
    const running = this.agents.filter((agent) => agent.isRunning());
    for (const agent of running)
      await eventually(async () => {
        const members = await this.#get<{ Name: string; Status: number }[]>(agent, 'agent/members');
        const checks = await this.#get<{ Node: string; CheckID: string }[]>(agent, 'health/state/passing');
        return running.every(
          ({ name }) =>
            members.some(({ Name, Status }) => Name === name && Status === ALIVE) &&
            checks.some(({ Node, CheckID }) => Node === name && CheckID === 'serfHealth'),
        );
      }, `${agent.name} to see all agents`);
  }

  /** Waits until one of the running servers is reported as the leader. */
  leader(): Promise<AgentMember> {
    return eventually(async () => {
      const running = this.servers.filter((server) => server.isRunning());
      for (const server of running) {
        const address = await this.#get(server, 'status/leader');
        const leader = running.find(({ rpcAddress }) => rpcAddress === address);
        if (leader !== undefined) return leader;
      }
      return undefined;
    }, 'a leader');
  }

  async transferLeader(server: Member): Promise<void> {
    await eventually(async () => {
      const { Config, Stats } = await this.#get<{
        Config: { NodeID: string };
        Stats: { consul: { leader: string } };
      }>(server, 'agent/self');
      if (Stats.consul.leader === 'true') return true;
      await this.call(server, `operator/raft/transfer-leader?id=${Config.NodeID}`, {}, 'POST');
      return false;
    }, `${server.name} to lead`);
  }

  /** The latest process of each member. @throws Error if one was never started */
  processes(): LocalProcess[] {
    return [...this.agents, ...this.gateways].map((member) => member.process);
  }

  /** Sends the management token, unless `init` has headers. @param path relative to `/v1/` */
  fetch({ url }: Pick<Member, 'url'>, path: string, init: RequestInit = {}): Promise<Response> {
    return fetch(`${url}/v1/${path}`, { headers: { 'X-Consul-Token': this.token }, ...init });
  }

  /** GET, or PUT when there is a body. @returns the parsed response @throws Error unless the status is 200 */
  call<T>({ url }: Pick<Member, 'url'>, path: string, body?: unknown, method = 'PUT'): Promise<T> {
    const write = body !== undefined && { method, body: JSON.stringify(body) };
    return requestJson(`${url}/v1/${path}`, { token: this.token, ...write });
  }

  /** Runs `proconsul …` with the management token. */
  cli(
    { url }: Pick<Member, 'url'>,
    args: readonly string[],
    build = CURRENT,
  ): Promise<{ code: number; output: string }> {
    const env = { ...process.env, CONSUL_HTTP_ADDR: url, CONSUL_HTTP_TOKEN: this.token };
    const command = commandOf(build, 'agent', args);
    return new Promise((done) => {
      execFile(
        command.program,
        command.args,
        { env, maxBuffer: Number.POSITIVE_INFINITY },
        (error, stdout, stderr) =>
          done({ code: error === null ? 0 : Number(error.code), output: stdout + stderr }),
      );
    });
  }

  /** Prints the end of each member's log to standard error, omitting what was printed before. */
  printLogs(): void {
    for (const [name, text] of this.#logs) process.stderr.write(`== Log of ${name}\n${text.trimEnd()}\n`);
    this.#logs.clear();
  }

  /** Kills all members and removes the temporary folder. Idempotent. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await Promise.all([...this.gateways, ...this.agents].map((member) => member.crash()));
    // A gateway's workers exit after their primary, and may still be writing.
    if (this.#options.folder === undefined)
      rmSync(this.folder, { recursive: true, force: true, maxRetries: 3 });
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  #spawn(options: ProcessOptions): LocalProcess {
    const { name } = options;
    const { env, logs, onOutput } = this.#options;
    if (this.#isStopped) throw new Error(`the cluster of ${name} has stopped`);
    const remember = (text: string) =>
      this.#logs.set(name, ((this.#logs.get(name) ?? '') + text).slice(-LOG_TAIL));
    const started = startProcess({
      ...options,
      env: { ...env, ...options.env },
      onOutput(text) {
        remember(text);
        if (logs !== undefined) appendFileSync(join(logs, `${name}.log`), text);
        onOutput?.(name, text);
      },
    });
    void started.exited.then(({ code, signal }) => {
      if (!this.#isStopped) remember(`-- exited with ${signal ?? `status ${code}`}\n`);
    });
    return started;
  }

  async #waitUntilReady(gateways: readonly GatewayMember[]): Promise<void> {
    const { agents, servers } = this;
    const requireAll = async (agent: Member, path: string, { length }: readonly Member[]) => {
      const found = (await this.#get<unknown[]>(agent, path)).length;
      if (found < length) throw new Error(`${agent.name} lists ${found} of ${length} in ${path}`);
    };
    const requireVoters = async (server: Member) => {
      const raft = await this.#get<{ Servers: { Voter: boolean }[] }>(server, 'operator/raft/configuration');
      const voters = raft.Servers.filter(({ Voter }) => Voter).length;
      if (voters < servers.length) throw new Error(`${voters} of ${servers.length} servers are voters`);
    };
    await eventually(async () => {
      const dead = [...agents, ...gateways].find((member) => !member.isRunning());
      if (dead !== undefined) throw new AbortPolling(`${dead.name} is not running`);
      // The slowest conditions come first, so that most polls are one or two requests.
      for (const server of servers.slice(0, 1)) await requireVoters(server);
      for (const gateway of gateways) await this.#requireDiscoveredAgents(gateway);
      for (const agent of agents) {
        await requireAll(agent, 'catalog/nodes', agents);
        await requireAll(agent, 'catalog/service/consul', servers);
      }
      return true;
    }, 'the cluster to be ready');
  }

  /**
   * The gateway refreshes its pool once a second and routes only to discovered agents. Without a leader or a
   * valid token it cannot distinguish clients from servers, and may send a server requests meant for a client.
   */
  async #requireDiscoveredAgents({ name, url }: GatewayMember): Promise<void> {
    const metrics = await requestText(`${url}/metrics`, this.#pollOptions());
    const nodes = { usable: this.agents.length, leader: 1, client: this.clients.length };
    for (const [state, count] of Object.entries(nodes))
      if (!metrics.includes(`proconsul_gateway_pool_nodes{state="${state}"} ${count}\n`))
        throw new Error(`${name} reports ${metrics.match(/pool_nodes\{.*/g)?.join(', ')}`);
  }

  #get<T>({ url }: Member, path: string): Promise<T> {
    return requestJson(`${url}/v1/${path}`, this.#pollOptions());
  }

  #pollOptions() {
    return { token: this.token, signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS) };
  }
}
