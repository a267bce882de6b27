/** Clusters that share a simulated network. Unlike the other simulators, it runs the real gossip, which decides joins. */

import { gossipCluster } from '../../../node/agent/identity/cluster-gossip.ts';
import { createJoiner } from '../../../node/agent/joining.ts';
import { lanConfig } from '../../../node/agent/pools.ts';
import type { Config } from '../../../node/config/config.ts';
import { DEFAULT_CONFIG } from '../../../node/config/testing/default-config.ts';
import { createGossipPool } from '../../../node/gossip/gossip-pool.ts';
import { SimulatedNetwork } from '../../../node/gossip/testing/simulated-network.ts';
import type { GossipPool } from '../../../node/gossip/types.ts';
import { SimulatedDisk } from '../../../node/raft/testing/simulated-disk.ts';
import { ClientCluster } from '../../../node/rpc/identity/client-cluster.ts';
import { decodeRecord, encodeRecord, type IdentityStore } from '../../../node/rpc/identity/identity-store.ts';
import { ServerCluster } from '../../../node/rpc/identity/server-cluster.ts';
import { randomUuid, sleep } from '../../../shared/env.ts';
import { messageOf } from '../../../shared/errors.ts';
import { SeededRandom, SimulatedClock } from '../../../shared/testing/simulated-env.ts';
import { SimulatedDoctor } from '../../doctor-rule/simulated.ts';
import { type SimulatedAgent, startAgent } from '../secured/agent.ts';
import { trackZlib } from '../secured/zlib.ts';
import {
  announceRestart,
  endProcess,
  logOf,
  type SimulationContext,
  USUAL_DISK_MS,
} from '../world/agents.ts';
import { directAccess, Gateway, type HttpResponseText } from '../world/gateways.ts';
import { Host } from '../world/host.ts';
import { HttpNetwork } from '../world/http.ts';
import { Links } from '../world/links.ts';
import { PoolOracle } from '../world/pool-view.ts';
import { SocketNetwork } from '../world/sockets.ts';

export const MANAGEMENT = '00000000-0000-4000-8000-000000000100';
const LONGEST_RUN_MS = 1_800_000;

export interface Machine {
  host: Host;
  readonly isServer: boolean;
  readonly isSecured: boolean;
  /** The servers behind its `retry_join` name. */
  readonly seeds: readonly Machine[];
  data: { readonly nodeId: string; readonly disk: SimulatedDisk; identity?: string | undefined };
  agent?: SimulatedAgent;
}

export interface Deployment {
  readonly servers: readonly [Machine, Machine, Machine];
  readonly clients: readonly [Machine, Machine];
}

export class Site {
  readonly random: SeededRandom;
  readonly links: Links;
  readonly #clock = new SimulatedClock();
  readonly #around: SimulationContext;
  readonly #gossip: SimulatedNetwork;
  readonly #user: Host;
  readonly #doctor: SimulatedDoctor;
  #hosts = 0;

  constructor(seed: number, log?: (line: string) => void) {
    const [clock, random] = [this.#clock, new SeededRandom(seed)];
    const links = new Links(random);
    this.random = random;
    this.links = links;
    this.#gossip = new SimulatedNetwork(clock, random);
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
      log: log && ((line) => log(`${clock.monotonicMs().toFixed(0)} ${line}`)),
    };
    this.#user = this.newHost('user');
    this.#user.boot();
    this.#doctor = new SimulatedDoctor(this.#around, this.#user, MANAGEMENT);
  }

  /** Advances the clock until the scenario has finished. */
  async run(scenario: (site: Site) => Promise<void>): Promise<void> {
    using zlib = trackZlib();
    let isDone = false;
    const result = scenario(this);
    void Promise.allSettled([result]).then(() => {
      isDone = true;
    });
    while (!isDone) {
      if (this.#clock.monotonicMs() > LONGEST_RUN_MS) throw new Error('the scenario hangs');
      this.#clock.fireNext();
      do await new Promise((resolve) => setImmediate(() => setImmediate(resolve)));
      while (zlib.isBusy());
    }
    await result;
    this.#doctor.rule.verify();
  }

  /** @param prefix of the node names */
  async deploy(prefix: string, isSecured = false): Promise<Deployment> {
    const seeds: Machine[] = [];
    const machine = (name: string, isServer: boolean): Machine => ({
      host: this.newHost(prefix + name),
      isServer,
      isSecured,
      seeds,
      data: this.emptyDisk(),
    });
    const servers = [machine('server1', true), machine('server2', true), machine('server3', true)] as const;
    const clients = [machine('client1', false), machine('client2', false)] as const;
    seeds.push(...servers);
    // No rule may depend on a client's clock.
    for (const { host } of clients) host.jump((this.random.next() - 0.5) * 86_400_000);
    await this.start(...servers, ...clients);
    await this.until(
      'the cluster starts',
      async () => (await this.json<unknown[]>(clients[0], 'catalog/nodes')).length === 5,
    );
    await this.sleep(2000);
    return { servers, clients };
  }

  async gateway(
    seeds: readonly Machine[],
    variables: Readonly<Record<string, string>> = {},
  ): Promise<Gateway> {
    const gateway = new Gateway(
      this.newHost('gateway'),
      this.#around,
      seeds.map(({ host }) => host),
    );
    gateway.boot({
      GATEWAY_TOKEN: MANAGEMENT,
      GATEWAY_ACL_CACHE_TTL: '2h',
      GATEWAY_RETRY_DEADLINE: '5s',
      ...variables,
    });
    await this.sleep(1500);
    return gateway;
  }

  async start(...machines: readonly Machine[]): Promise<void> {
    for (const machine of machines) await this.#boot(machine);
  }

  kill(...machines: readonly Machine[]): void {
    for (const { host, data } of machines) {
      endProcess(host, this.#around);
      void this.#gossip.transport(host.ip).close();
      data.disk.crash();
    }
  }

  /** Cuts these machines off from the others' gossip only. Without arguments, it heals the cut. */
  splitGossip(...machines: readonly Machine[]): void {
    this.#gossip.partition((ip) => Number(machines.some(({ host }) => host.ip === ip)));
  }

  emptyDisk(): Machine['data'] {
    const disk = new SimulatedDisk({ clock: this.#clock, random: this.random, maxDelayMs: USUAL_DISK_MS });
    return { nodeId: randomUuid(this.random), disk };
  }

  newHost(name: string): Host {
    const host = new Host(name, `10.0.0.${++this.#hosts}`, this.#clock, this.random);
    this.#around.sockets.add(host);
    return host;
  }

  /** GET, or PUT when there is a body. */
  call(via: Machine | Gateway, path: string, body?: unknown, token = MANAGEMENT): Promise<HttpResponseText> {
    const access = via instanceof Gateway ? via : directAccess(this.#user, () => via.host, this.#around);
    const method = body === undefined ? 'GET' : 'PUT';
    return this.#doctor.observed(access).call({
      method,
      target: `/v1/${path}`,
      headers: ['X-Consul-Token', token],
      body: JSON.stringify(body),
    });
  }

  /** @throws Error unless the status is 200 */
  async json<T>(...request: Parameters<Site['call']>): Promise<T> {
    const { status, text } = await this.call(...request);
    if (status !== 200) throw new Error(`${request[1]}: ${status} ${text}`);
    return JSON.parse(text || 'null');
  }

  sleep(ms: number): Promise<void> {
    return sleep(this.#clock, ms);
  }

  async until(what: string, holds: () => Promise<unknown>, limitMs = 60_000): Promise<void> {
    let failure = '';
    for (
      const endMs = this.#clock.monotonicMs() + limitMs;
      this.#clock.monotonicMs() < endMs;
      await this.sleep(500)
    ) {
      try {
        if (await holds()) return;
      } catch (error) {
        failure = messageOf(error);
      }
    }
    throw new Error(`not within ${limitMs} ms: ${what} ${failure}`);
  }

  async #boot(machine: Machine): Promise<void> {
    const { data, host, isServer, seeds } = machine;
    const around = this.#around;
    const env = host.boot();
    announceRestart(host, around);
    const [config, log] = [configOf(machine), logOf(host, 'agent', around)];
    const options = { ...config, store: storeOf(data), members: () => lan.members(), clock: env.clock, log };
    const cluster = isServer ? new ServerCluster(options) : new ClientCluster(options);
    const transport = {
      ...this.#gossip.transport(host.ip),
      resolve: async () => seeds.map((seed) => seed.host.ip),
    };
    const lan: GossipPool = createGossipPool(lanConfig(config, data.nodeId, cluster), {
      env,
      log,
      transport,
    });
    const joiner = createJoiner(lan, 'LAN', { ...config.lanJoin, retryJoin: ['servers'] }, env.clock, log);
    await cluster.load();
    await lan.start();
    gossipCluster(cluster, lan, env, joiner.rejoin);
    machine.agent = await startAgent({
      around,
      host,
      env,
      lan,
      cluster,
      config,
      disk: data.disk,
      createProbe: undefined,
      hasCa: false,
    });
    joiner.startRetrying(() => undefined);
  }
}

function storeOf(data: Machine['data']): IdentityStore {
  return {
    load: async () => (data.identity === undefined ? undefined : decodeRecord(data.identity)),
    async save(record) {
      data.identity = record && encodeRecord(record);
    },
    async setAside() {
      await data.disk.connect().rename('data/raft', 'data/aside');
      return 'data/aside';
    },
  };
}

function configOf({ data, host: { ip, name }, isSecured, isServer }: Machine): Config {
  const { acl, autopilot } = DEFAULT_CONFIG;
  const agent = '00000000-0000-4000-8000-000000000101';
  const tokens = { ...acl.tokens, agent, initialAgent: agent, initialManagement: MANAGEMENT };
  return {
    ...DEFAULT_CONFIG,
    nodeName: name,
    nodeId: data.nodeId,
    isServer,
    bindAddress: ip,
    serfLanBind: ip,
    advertiseAddress: ip,
    httpAddresses: [ip],
    dataDir: undefined,
    bootstrapExpect: isServer ? 3 : 0,
    disableCoordinates: true,
    autopilot: { ...autopilot, ServerStabilizationTime: 500 },
    acl: isSecured ? { ...acl, enabled: true, defaultPolicy: 'deny', tokens } : acl,
  };
}
