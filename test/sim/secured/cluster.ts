/** A default-deny cluster in simulated time: three servers, two clients and a gateway, with least-privilege tokens. */

import { BlockList } from 'node:net';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { allHeaders } from '../../../gateway/upstream/transport.ts';
import type { CheckConnection, CheckProbe } from '../../../node/agent/checks/types.ts';
import { PRODUCT_VERSION } from '../../../node/agent/product-version.ts';
import type { Config } from '../../../node/config/config.ts';
import { DEFAULT_CONFIG } from '../../../node/config/testing/default-config.ts';
import type { GossipEvent, GossipPool } from '../../../node/gossip/types.ts';
import { SimulatedDisk } from '../../../node/raft/testing/simulated-disk.ts';
import { META_KEYS_TAG, SCRIPTS_TAG, VERSION_TAG } from '../../../node/rpc/server-members.ts';
import type { Server } from '../../../node/server/options.ts';
import { clientTags, serverTags } from '../../../node/server/testing/fake-gossip.ts';
import { sendQuery } from '../../../shared/dns/testing/fake-catalog.ts';
import { type Clock, randomUuid, sleep } from '../../../shared/env.ts';
import type { CheckDefinition } from '../../../shared/model/definitions.ts';
import { SeededRandom, SimulatedClock } from '../../../shared/testing/simulated-env.ts';
import type { DoctorRule } from '../../doctor-rule/rule.ts';
import { SimulatedDoctor } from '../../doctor-rule/simulated.ts';
import { announceRestart, endProcess, type SimulationContext, USUAL_DISK_MS } from '../world/agents.ts';
import {
  directAccess,
  Gateway,
  type HttpRequestText,
  type HttpResponseText,
  type RawAccess,
} from '../world/gateways.ts';
import { Host } from '../world/host.ts';
import { HTTP_PORT, HttpNetwork } from '../world/http.ts';
import { Links } from '../world/links.ts';
import { PoolOracle } from '../world/pool-view.ts';
import { SocketNetwork } from '../world/sockets.ts';
import { type SimulatedAgent, startAgent } from './agent.ts';
import { DATA_DIRS, simulateDataDirs } from './data-dirs.ts';
import { trackZlib } from './zlib.ts';

export const SERVERS = ['server1', 'server2', 'server3'];
/** Only the first runs script checks. */
export const CLIENTS = ['client1', 'client2'];
export const NODES = [...CLIENTS, ...SERVERS];

const secret = (number: number): string => `00000000-0000-4000-8000-${String(number).padStart(12, '0')}`;
export const MANAGEMENT = secret(100);
export const GATEWAY_TOKEN = secret(101);
export const DNS_TOKEN = secret(102);
export const agentToken = (node: string): string => secret(110 + NODES.indexOf(node));

/** Simulated addresses must never be dialled. */
const EVERY_NETWORK = new BlockList();
EVERY_NETWORK.addSubnet('0.0.0.0', 0);

const SNAPSHOT_OPTIONS = { datacenter: '', token: MANAGEMENT, isStale: false };
const FAILURE_DETECTION_MS = 4000;
const GOSSIP_MS = 500;
/** Below the minute between full syncs, so that convergence cannot depend on them. */
const CONVERGENCE_MS = 40_000;
const LONGEST_RUN_MS = 3_600_000;

export interface Call {
  /** `gateway` (the default), `gateway2` or a node name. */
  readonly via?: string;
  /** Defaults to the management token. */
  readonly token?: string;
  readonly body?: unknown;
  readonly headers?: readonly string[];
}

export interface ClusterOptions {
  readonly seed?: number;
  readonly hasSecondGateway?: boolean;
  /** The gateways' `GATEWAY_NODES` has the client agents too, so that they may get callers' tokens. */
  readonly listsClients?: boolean;
  readonly gatewaySettings?: Readonly<Record<string, string>>;
  readonly agentSettings?: Partial<Config>;
  /** Lets agents keep their own services and checks across a restart. */
  readonly hasDataDirs?: boolean;
  /** Enables the Connect CA and network coordinates. */
  readonly hasAllFeatures?: boolean;
  /** Lets agents check their own tokens periodically, as real ones do. */
  readonly watchesTokens?: boolean;
  /** The highest log index that a server receives. */
  readonly replicationLimit?: (node: string) => number;
  /** Replaces the probes of all agents. */
  readonly probe?: (node: string, definition: CheckDefinition) => CheckProbe;
  /** Replaces their held connections. */
  readonly connection?: (node: string, definition: CheckDefinition) => CheckConnection;
}

export class SecuredCluster {
  readonly links: Links;
  readonly #options: ClusterOptions;
  readonly #clock = new SimulatedClock();
  readonly #random: SeededRandom;
  readonly #around: SimulationContext;
  readonly #agents = new Map<string, SimulatedAgent>();
  readonly #listeners = new Set<(event: GossipEvent) => void>();
  readonly #user: Host;
  readonly #doctor: SimulatedDoctor;
  readonly #gateways = new Map<string, Gateway>();
  readonly #readReplicas = new Set<string>();
  #hosts = 0;

  /** Starts a cluster and advances its clock until the scenario has finished. */
  static async run(
    scenario: (cluster: SecuredCluster) => Promise<void>,
    log?: (line: string) => void,
    options: ClusterOptions = {},
  ): Promise<void> {
    const cluster = new SecuredCluster(log, options);
    using zlib = trackZlib();
    using _ = options.hasDataDirs ? simulateDataDirs() : undefined;
    let isDone = false;
    const result = cluster.#start().then(() => scenario(cluster));
    void Promise.allSettled([result]).then(() => {
      isDone = true;
    });
    while (!isDone) {
      if (cluster.nowMs > LONGEST_RUN_MS) throw new Error('the scenario hangs');
      cluster.#clock.fireNext();
      await endOfTurn();
      while (zlib.isBusy()) {
        while (zlib.isBusy()) await endOfTurn();
        await endOfTurn();
      }
    }
    await result;
    cluster.doctorRule.verify();
  }

  private constructor(log: ((line: string) => void) | undefined, options: ClusterOptions) {
    this.#options = options;
    this.#random = new SeededRandom(options.seed ?? 1);
    const [clock, random] = [this.#clock, this.#random];
    const links = new Links(random);
    this.links = links;
    this.#around = {
      clock,
      random,
      sockets: new SocketNetwork(clock, links),
      http: new HttpNetwork(clock, links),
      oracle: new PoolOracle(clock, links, random),
      sizes: {
        segmentBytes: 100_000,
        snapshotThreshold: 10_000,
        snapshotIntervalMs: 1000,
        trailingLogs: 1000,
        maxEntriesPerAppend: 64,
      },
      log: log && ((line) => log(`${this.nowMs.toFixed(0)} ${line}`)),
    };
    this.#user = this.#newHost('user');
    this.#user.boot();
    this.#doctor = new SimulatedDoctor(this.#around, this.#user, MANAGEMENT);
  }

  get clock(): Clock {
    return this.#clock;
  }

  get nowMs(): number {
    return this.#clock.monotonicMs();
  }

  get doctorRule(): DoctorRule {
    return this.#doctor.rule;
  }

  agent(node: string): SimulatedAgent {
    const agent = this.#agents.get(node);
    if (agent === undefined) throw new Error(`no agent ${node}`);
    return agent;
  }

  /** The route to an agent or gateway. */
  access(via: string): RawAccess {
    return this.#doctor.observed(this.#route(via));
  }

  /** Subjects a client that judges its answers to the doctor rule. @returns the function that takes the outcome */
  beginRequest(client: string, via: string): (isRight: boolean) => void {
    return this.#doctor.begin(client, this.#route(via));
  }

  runDoctor(via: string): Promise<string> {
    return this.#doctor.run(this.#route(via));
  }

  call(method: HttpRequestText['method'], path: string, call: Call = {}): Promise<HttpResponseText> {
    const { via = 'gateway', token = MANAGEMENT, body, headers = [] } = call;
    return this.access(via).call({
      method,
      target: `/v1/${path}`,
      headers: ['X-Consul-Token', token, ...headers],
      body: JSON.stringify(body),
    });
  }

  /** @returns the parsed body @throws Error unless the status is 200 */
  async ok<T>(method: HttpRequestText['method'], path: string, call?: Call): Promise<T> {
    const { status, text } = await this.call(method, path, call);
    if (status !== 200) throw new Error(`${method} ${path}: ${status} ${text}`);
    return JSON.parse(text || 'null');
  }

  /** The sorted addresses of a service in DNS. */
  async resolve(service: string, via = 'server1'): Promise<string[]> {
    const end = this.beginRequest('DNS', via);
    const { answers, rcode } = await sendQuery(this.agent(via).dns, `${service}.service.consul.`, 'A', {
      transport: 'tcp',
    });
    end(rcode !== 'SERVFAIL');
    return answers.map((record) => record.split(' ').at(-1) ?? '').sort();
  }

  sleep(ms: number): Promise<void> {
    return sleep(this.#clock, ms);
  }

  /** Retries until `attempt` stops throwing. */
  async eventually<T>(attempt: () => T | Promise<T>, limitMs = CONVERGENCE_MS): Promise<T> {
    const endMs = this.nowMs + limitMs;
    for (let pauseMs = 100; ; pauseMs = Math.min(2000, 2 * pauseMs)) {
      try {
        return await attempt();
      } catch (error) {
        if (this.nowMs >= endMs) throw error;
      }
      await this.sleep(pauseMs);
    }
  }

  kill(node: string): void {
    endProcess(this.agent(node).host, this.#around);
  }

  /** Takes the steps of a planned shutdown. */
  async stop(node: string): Promise<void> {
    const { host, local, server } = this.agent(node);
    await local.handOver();
    this.#around.http.close(host);
    await local.handOver();
    await server?.stop();
    this.kill(node);
  }

  /** Starts a killed agent again with its address, node ID and disk. */
  restart(node: string): Promise<void> {
    const former = this.agent(node);
    former.disk.crash();
    return this.#boot(node, former);
  }

  /**
   * Starts a copy of a server's disk and node ID at a new address, as the agent `clone`. Gossip admits it only under a new name, as
   * that of an older release would.
   */
  async clone(node: string, hasNewName: boolean): Promise<void> {
    const original = this.agent(node);
    const host = this.#newHost(hasNewName ? `clone${this.#hosts}` : node);
    const env = host.boot();
    const member = { ...original.lan.localMember(), address: host.ip };
    const { pc_http: _, ...tags } = member.tags;
    const lan = hasNewName
      ? this.#join(host, tags)
      : { ...original.lan, localMember: () => member, setTags: () => {}, subscribe: () => () => {} };
    const disk = new SimulatedDisk({ clock: this.#clock, random: this.#random, maxDelayMs: USUAL_DISK_MS });
    disk.revert(original.disk.image());
    const config = configOf(host, original.nodeId, true);
    const machine = {
      around: this.#around,
      host,
      env,
      lan,
      config,
      disk,
      createProbe: undefined,
      hasCa: false,
    };
    this.#agents.set('clone', await startAgent(machine));
  }

  gateway(name: string): Gateway {
    const gateway = this.#gateways.get(name);
    if (gateway === undefined) throw new Error(`no gateway ${name}`);
    return gateway;
  }

  /** Starts a gateway that has ended again. */
  restartGateway(name: string, settings = this.#options.gatewaySettings, isLongRunning = true): void {
    this.gateway(name).boot({ GATEWAY_TOKEN, ...settings }, isLongRunning);
    announceRestart(this.gateway(name).host, this.#around);
  }

  /** Gossip declares a live agent failed, which it refutes at once. */
  accuse(node: string): void {
    this.#around.oracle.accuse(node);
  }

  /** Lets gossip reach an agent whatever links are cut, as if only its other ports were blocked. */
  keepAlive(node: string, isKept: boolean): void {
    const { exempt } = this.#around.oracle;
    if (isKept) exempt.add(this.agent(node).host);
    else exempt.delete(this.agent(node).host);
  }

  /** Ends a gateway's pending requests to an agent. Simulated HTTP has no keepalive that would. */
  closeConnections(gateway: string, node: string): void {
    this.#around.http.closeConnections(this.ipOf(gateway), this.ipOf(node));
  }

  /** Shows all that reaches an agent, over HTTP or RPC, with the names of the sender and the agent. */
  tap(observe: (from: string, to: string, bytes: Buffer) => void): void {
    this.#around.sockets.onArrival = (from, to, bytes) => observe(from.name, to.name, bytes);
    this.#around.http.onArrival = (from, to, request) => {
      const head = Buffer.from([request.method, request.target, ...allHeaders(request), ''].join('\n'));
      observe(
        from.name,
        to.name,
        request.body.kind === 'bytes' ? Buffer.concat([head, request.body.bytes]) : head,
      );
    };
  }

  /** The address of an agent or gateway. */
  ipOf(name: string): string {
    return (this.#gateways.get(name) ?? this.agent(name)).host.ip;
  }

  /** Starts killed agents with empty data directories. Clients move to a new address. */
  async replace(...nodes: readonly string[]): Promise<void> {
    // New servers must not bootstrap with the IDs of predecessors that gossip still lists as alive.
    if (SERVERS.every((node) => nodes.includes(node) && this.#agents.has(node)))
      await this.sleep(FAILURE_DETECTION_MS);
    await Promise.all(nodes.map((node) => this.#boot(node)));
    await this.eventually(() => {
      const voters = this.#leader()
        .raft.status()
        .peers.flatMap(({ id, isVoter }): string[] => (isVoter ? [id] : []));
      if (!SERVERS.every((node) => voters.includes(this.agent(node).nodeId)))
        throw new Error('a server has no vote');
    });
  }

  /** Starts a killed server with an empty data directory, and does not wait for it to join. */
  startEmpty(node: string, isReadReplica: boolean): Promise<void> {
    if (isReadReplica) this.#readReplicas.add(node);
    return this.#boot(node);
  }

  changeLeader(): Promise<void> {
    return this.eventually(() => this.#leader().raft.transferLeadership());
  }

  save(): Promise<Uint8Array> {
    return this.#atLeader(async (server) => buffer((await server.saveSnapshot(SNAPSHOT_OPTIONS)).archive));
  }

  async restore(archive: Uint8Array): Promise<void> {
    await this.#atLeader((server) => server.restoreSnapshot(SNAPSHOT_OPTIONS, Readable.from([archive])));
  }

  /** Waits until the gateway has noticed every replacement. */
  untilRouted(): Promise<void> {
    return this.eventually(async () => {
      for (const node of NODES)
        await this.ok('GET', 'agent/services', { headers: ['X-Proconsul-Node', node] });
    });
  }

  #route(via: string): RawAccess {
    return this.#gateways.get(via) ?? directAccess(this.#user, () => this.agent(via).host, this.#around);
  }

  async #atLeader<T>(work: (server: Server) => Promise<T>): Promise<T> {
    await this.eventually(() => this.ok('GET', 'acl/token/self', { via: 'server1' }));
    return work(await this.eventually(() => this.#leader()));
  }

  #leader(): Server {
    const leader = [...this.#agents.values()].find(
      ({ host, server }) => host.isUp && server?.isLeader(),
    )?.server;
    if (leader === undefined) throw new Error('no leader');
    return leader;
  }

  async #start(): Promise<void> {
    await this.replace(...SERVERS);
    for (const NodeName of NODES) {
      const body = { SecretID: agentToken(NodeName), NodeIdentities: [{ NodeName, Datacenter: 'dc1' }] };
      await this.eventually(() => this.ok('PUT', 'acl/token', { via: 'server1', body }));
    }
    await this.replace(...CLIENTS);
    await this.sleep(GOSSIP_MS);
    const seeds = (this.#options.listsClients ? NODES : SERVERS).map((node) => this.agent(node).host);
    for (const name of this.#options.hasSecondGateway ? ['gateway', 'gateway2'] : ['gateway']) {
      const gateway = new Gateway(this.#newHost(name), this.#around, seeds);
      this.#gateways.set(name, gateway);
      gateway.boot({ GATEWAY_TOKEN, ...this.#options.gatewaySettings });
    }
    await this.untilRouted();
  }

  async #boot(node: string, kept?: SimulatedAgent): Promise<void> {
    const isServer = SERVERS.includes(node);
    const former = this.#agents.get(node)?.host;
    const host = ((isServer || kept) && former) || this.#newHost(node);
    const env = host.boot();
    const { hasAllFeatures = false } = this.#options;
    const nodeId = kept?.nodeId ?? randomUuid(this.#random);
    const config = {
      ...configOf(host, nodeId, isServer),
      readReplica: this.#readReplicas.has(node),
      disableCoordinates: !hasAllFeatures,
      ...(this.#options.hasDataDirs && { dataDir: join(DATA_DIRS, nodeId) }),
      ...this.#options.agentSettings,
    };
    if (kept !== undefined) announceRestart(host, this.#around);
    const tags = isServer
      ? serverTags(config.nodeId, config.ports.server, SERVERS.length)
      : clientTags(config.nodeId);
    const lan = this.#join(host, {
      ...tags,
      ...(config.readReplica && { read_replica: '1' }),
      ...(config.extendedMetaKeys && { [META_KEYS_TAG]: '1' }),
      ...(config.enableScriptChecks && { [SCRIPTS_TAG]: '1' }),
      [VERSION_TAG]: PRODUCT_VERSION,
      pc_http: `${host.ip}:${HTTP_PORT}`,
    });
    if (former !== undefined) this.#gossip({ kind: 'member-update', members: [lan.localMember()] });
    const disk =
      kept?.disk ??
      new SimulatedDisk({ clock: this.#clock, random: this.#random, maxDelayMs: USUAL_DISK_MS });
    const createProbe = this.#options.probe?.bind(undefined, node);
    this.#agents.set(
      node,
      await startAgent({
        around: this.#around,
        host,
        env,
        lan,
        config,
        disk,
        createProbe,
        createConnection: this.#options.connection?.bind(undefined, node),
        hasCa: hasAllFeatures,
        replicationLimit: this.#options.replicationLimit?.bind(undefined, node),
        watchesTokens: this.#options.watchesTokens,
      }),
    );
  }

  /** Adds user events and tag updates to the oracle, which reports only changes of status. */
  #join(host: Host, tags: Readonly<Record<string, string>>): GossipPool {
    const { ip: address, incarnation, name } = host;
    const pool = this.#around.oracle.join(host, {
      name,
      address,
      port: 8301,
      tags,
      status: 'alive',
      versions: [1, 5, 2, 2, 5, 4],
    });
    return {
      ...pool,
      fireEvent: (event, payload) => this.#gossip({ kind: 'user', lTime: 0n, name: event, payload }),
      subscribe: (listener) => {
        const deliver = (event: GossipEvent): void => host.run(incarnation, () => listener(event));
        const unsubscribe = pool.subscribe(listener);
        this.#listeners.add(deliver);
        return () => {
          unsubscribe();
          this.#listeners.delete(deliver);
        };
      },
    };
  }

  #gossip(event: GossipEvent): void {
    this.#clock.setTimer(GOSSIP_MS, () => {
      for (const deliver of [...this.#listeners]) deliver(event);
    });
  }

  #newHost(name: string): Host {
    const host = new Host(name, `10.0.0.${++this.#hosts}`, this.#clock, this.#random);
    this.#around.sockets.add(host);
    return host;
  }
}

function endOfTurn(): Promise<void> {
  return new Promise((resolve) => setImmediate(() => setImmediate(resolve)));
}

function configOf({ ip, name }: Host, nodeId: string, isServer: boolean): Config {
  const { acl, autopilot } = DEFAULT_CONFIG;
  const tokens = {
    ...acl.tokens,
    agent: agentToken(name),
    dns: DNS_TOKEN,
    initialManagement: MANAGEMENT,
    initialGateway: GATEWAY_TOKEN,
    initialDiscovery: DNS_TOKEN,
  };
  return {
    ...DEFAULT_CONFIG,
    nodeName: name,
    nodeId,
    isServer,
    bindAddress: ip,
    advertiseAddress: ip,
    taggedAddresses: { lan: ip },
    dataDir: undefined,
    bootstrapExpect: SERVERS.length,
    checkDeniedNetworks: EVERY_NETWORK,
    enableScriptChecks: name === CLIENTS[0],
    autopilot: { ...autopilot, ServerStabilizationTime: 500 },
    acl: { ...acl, enabled: true, defaultPolicy: 'deny', tokens },
  };
}
