/** Real servers and client agents on simulated machines. Each restart begins with fresh memory. */

import { AgentTokens } from '../../../node/acl/agent-tokens.ts';
import { type Core, clientCallers } from '../../../node/agent/core.ts';
import { AgentCache } from '../../../node/cache/agent-cache.ts';
import type { Config } from '../../../node/config/config.ts';
import { DEFAULT_CONFIG } from '../../../node/config/testing/default-config.ts';
import type { GossipPool } from '../../../node/gossip/types.ts';
import type { AgentApi, PoolAgent } from '../../../node/http/agent-api.ts';
import { BlockingQueryTracker } from '../../../node/http/blocking-query-tracker.ts';
import { createDispatcher, type Dispatcher } from '../../../node/http/dispatch.ts';
import { ROUTER } from '../../../node/http/routes/table.ts';
import { Metrics } from '../../../node/lib/metrics.ts';
import type { Steps } from '../../../node/lib/steps.ts';
import { raftTiming } from '../../../node/raft/driver/options.ts';
import { RaftDriver } from '../../../node/raft/driver/raft-driver.ts';
import { SimulatedDisk } from '../../../node/raft/testing/simulated-disk.ts';
import type { RaftNode, StateMachine } from '../../../node/raft/types.ts';
import type { Backend, JsonReply } from '../../../node/rpc/backend.ts';
import { createClientBackend } from '../../../node/rpc/client-backend.ts';
import { statusLeader } from '../../../node/rpc/endpoints.ts';
import type { Server } from '../../../node/server/options.ts';
import { createServer } from '../../../node/server/server.ts';
import { clientTags, serverTags } from '../../../node/server/testing/fake-gossip.ts';
import { type Env, type Random, randomUuid } from '../../../shared/env.ts';
import { ConsulError } from '../../../shared/errors.ts';
import { createLogger, formatLogLine, type Logger, silentLogger } from '../../../shared/log.ts';
import { DEFAULT_AUTOPILOT } from '../../../shared/model/autopilot.ts';
import type { SimulatedClock } from '../../../shared/testing/simulated-env.ts';
import type { Host } from './host.ts';
import { HTTP_PORT, type HttpNetwork } from './http.ts';
import type { PoolOracle } from './pool-view.ts';
import type { SocketNetwork } from './sockets.ts';

/** The context shared by all agents of a simulation. */
export interface SimulationContext {
  readonly clock: SimulatedClock;
  readonly random: Random;
  readonly sockets: SocketNetwork;
  readonly http: HttpNetwork;
  readonly oracle: PoolOracle;
  readonly sizes: RaftSizes;
  readonly log: ((line: string) => void) | undefined;
}

/** Small values, so that segment rotation, snapshots and log compaction occur within seconds. */
export interface RaftSizes {
  readonly segmentBytes: number;
  readonly snapshotThreshold: number;
  readonly snapshotIntervalMs: number;
  readonly trailingLogs: number;
  readonly maxEntriesPerAppend: number;
}

export interface ServerObserver {
  /** A command was applied by this server. */
  applied(server: ServerAgent, index: number, data: Uint8Array): void;
  /** The state was replaced by a snapshot. */
  restored(server: ServerAgent): void;
  /** Raft stopped with a fatal error. */
  failed(server: ServerAgent, error: Error): void;
}

const RPC_PORT = 8300;
/** A tenth of Consul's values, so that session expiry and dead-server cleanup occur within a run. */
const SESSION_TTL_MIN_MS = 1000;
const RECONCILE_MS = 6000;
const CHECKPOINT_MS = 1000;
export const SESSION_TTL_MS = 1000;
export const USUAL_DISK_MS = 0.3;
/** Just above Raft's time slice for applying entries. */
const SLICE_MS = 6;

export const CLIENT_TOKEN = '51500000-0000-4000-8000-000000000001';
export const GATEWAY_TOKEN = '51500000-0000-4000-8000-000000000002';
const CONFIG: Config = {
  ...DEFAULT_CONFIG,
  acl: {
    ...DEFAULT_CONFIG.acl,
    enabled: true,
    defaultPolicy: 'deny',
    tokens: { ...DEFAULT_CONFIG.acl.tokens, initialManagement: CLIENT_TOKEN, initialGateway: GATEWAY_TOKEN },
  },
};

/** A server across restarts. Invariant: `machine` and `server` belong to the current process. */
export class ServerAgent {
  readonly host: Host;
  readonly disk: SimulatedDisk;
  /** The maximum disk latency. It can be changed at any time. */
  readonly disks = { maxDelayMs: USUAL_DISK_MS };
  readonly #context: SimulationContext;
  readonly #observer: ServerObserver;
  readonly #expect: number;
  readonly peer: { readonly id: string };
  #server: Server | undefined;
  #machine: StateMachine | undefined;
  isReady = false;
  /** The CPU time that each command takes. */
  commandMs = 0;

  constructor(host: Host, context: SimulationContext, observer: ServerObserver, expect: number) {
    this.host = host;
    this.#context = context;
    this.#observer = observer;
    this.#expect = expect;
    this.peer = { id: randomUuid(context.random) };
    const { disks } = this;
    this.disk = new SimulatedDisk({
      clock: context.clock,
      random: context.random,
      get maxDelayMs() {
        return disks.maxDelayMs;
      },
    });
  }

  get incarnation(): number {
    return this.host.incarnation;
  }

  get node(): RaftNode | undefined {
    return this.isReady ? this.#server?.raft : undefined;
  }

  /** The log index that `machine` reflects. */
  get appliedIndex(): number {
    return this.node?.status().appliedIndex ?? 0;
  }

  get machine(): StateMachine | undefined {
    return this.isReady ? this.#machine : undefined;
  }

  get isLeader(): boolean {
    return this.isReady && this.#server?.isLeader() === true;
  }

  /** Starts a new process. Startup failures are reported to the observer. */
  boot(): void {
    const { host } = this;
    const { http, oracle, sockets, sizes } = this.#context;
    const env = host.boot();
    const { incarnation } = host;
    this.isReady = false;
    const tags = { ...serverTags(this.peer.id, RPC_PORT, this.#expect), ...httpTag(host) };
    const lan = oracle.join(host, member(host, tags));
    const server = createServer({
      ...CONFIG,
      nodeName: host.name,
      nodeId: this.peer.id,
      bindAddress: host.ip,
      ports: { ...DEFAULT_CONFIG.ports, server: RPC_PORT },
      advertiseAddress: host.ip,
      dataDir: 'data',
      bootstrapExpect: this.#expect,
      raftTiming: raftTiming(1),
      raftSnapshotThreshold: sizes.snapshotThreshold,
      raftSnapshotIntervalMs: sizes.snapshotIntervalMs,
      raftTrailingLogs: sizes.trailingLogs,
      lan,
      wan: undefined,
      env,
      log: logOf(host, 'agent.server', this.#context),
      autopilot: { ...DEFAULT_AUTOPILOT, ServerStabilizationTime: 500 },
      sessionTtlMinMs: SESSION_TTL_MIN_MS,
      metrics: new Metrics(),
      onFatal: (error) => {
        if (host.incarnation === incarnation) this.#observer.failed(this, error);
      },
      platform: {
        reconcileIntervalMs: RECONCILE_MS,
        checkpointIntervalMs: CHECKPOINT_MS,
        network: sockets.of(host),
        createRaft: (options) =>
          new RaftDriver({
            ...options,
            stateMachine: this.#observed(options.stateMachine, incarnation),
            disk: this.disk.connect(),
            segmentBytes: sizes.segmentBytes,
            maxEntriesPerAppend: sizes.maxEntriesPerAppend,
            endOfTurn: (run) => void env.clock.setTimer(0, run),
          }),
      },
    });
    this.#server = server;
    server.start().then(
      () => {
        if (host.incarnation !== incarnation) return;
        this.isReady = true;
        server.raft.subscribe((event) => {
          if (event.kind === 'replica' && event.condition === 'diverged')
            this.#observer.failed(this, new Error('state: the comparison of replicas raised an alarm'));
        });
        const core = { backend: server, callers: server.callers };
        http.listen(host, dispatcherOf(host, core, lan, env, this.#context));
      },
      (error: unknown) => {
        if (host.incarnation === incarnation)
          this.#observer.failed(this, error instanceof Error ? error : new Error(String(error)));
      },
    );
  }

  /** Crashes the process. */
  end(): void {
    this.isReady = false;
    this.#server = undefined;
    endProcess(this.host, this.#context);
    this.disk.crash();
  }

  #observed(inner: StateMachine, incarnation: number): StateMachine {
    this.#machine = inner;
    const isCurrent = () => this.host.incarnation === incarnation;
    const apply: StateMachine['apply'] = (data, index, term) => {
      const result = inner.apply(data, index, term);
      if (isCurrent()) this.#observer.applied(this, index, data);
      return result;
    };
    return {
      apply: (...entry) => (this.commandMs > 0 ? this.#slowly(() => apply(...entry)) : apply(...entry)),
      snapshot: () => inner.snapshot(),
      restore: async (chunks) => {
        await inner.restore(chunks);
        if (isCurrent()) this.#observer.restored(this);
      },
    };
  }

  *#slowly(apply: () => unknown): Steps<unknown> {
    for (let leftMs = this.commandMs; leftMs > 0; leftMs -= SLICE_MS) yield void this.host.spend(SLICE_MS);
    return apply();
  }
}

/** An agent without state of its own. */
export class ClientAgent {
  readonly host: Host;
  readonly #context: SimulationContext;

  constructor(host: Host, context: SimulationContext) {
    this.host = host;
    this.#context = context;
  }

  boot(): void {
    const { host } = this;
    const { http, oracle, random, sockets } = this.#context;
    const env = host.boot();
    const tags = { ...clientTags(randomUuid(random)), ...httpTag(host) };
    const lan = oracle.join(host, member(host, tags));
    const log = logOf(host, 'agent.client', this.#context);
    const backend = createClientBackend({ datacenter: 'dc1', lan, env, log, network: sockets.of(host) });
    const callers = clientCallers(CONFIG, backend, new AgentTokens(CONFIG.acl.tokens), env, log);
    backend.start();
    http.listen(host, dispatcherOf(host, { backend, callers }, lan, env, this.#context));
  }

  end(): void {
    endProcess(this.host, this.#context);
  }
}

/** Ends a host's process and closes its connections. */
export function endProcess(host: Host, { http, sockets }: SimulationContext): void {
  host.end();
  sockets.ended(host);
  http.ended(host);
}

export function announceRestart(host: Host, { http, sockets }: SimulationContext): void {
  sockets.restarted(host);
  http.restarted(host);
}

function member(host: Host, tags: Readonly<Record<string, string>>) {
  const versions = [1, 5, 2, 2, 5, 4] as const;
  return { name: host.name, address: host.ip, port: 8301, tags, status: 'alive', versions } as const;
}

function httpTag(host: Host): Record<string, string> {
  return { pc_http: `${host.ip}:${HTTP_PORT}` };
}

export function logOf(host: Host, name: string, { clock, log }: SimulationContext): Logger {
  if (log === undefined) return silentLogger;
  const sink = {
    wants: () => true,
    write: (record: Parameters<typeof formatLogLine>[0]) =>
      log(`${host.name}: ${formatLogLine(record).slice(25)}`),
  };
  return createLogger(name, [sink], () => clock.nowMs());
}

function dispatcherOf(
  host: Host,
  { backend, callers }: Pick<Core, 'backend' | 'callers'>,
  lan: GossipPool,
  env: Env,
  context: SimulationContext,
): Dispatcher {
  // This simulation has no floating services, which alone depend on the gateways' reports.
  const agent: Pick<AgentApi, 'pool' | 'reportGateway'> = {
    pool: () => listPool(backend, lan),
    reportGateway: () => {},
  };
  const dependencies = {
    backend,
    // Only the parts that the gateway calls exist. Local services and checks are not simulated.
    agent: agent as AgentApi,
    env,
    log: logOf(host, 'agent.http', context),
    callers,
    tokens: new AgentTokens(CONFIG.acl.tokens),
  };
  const config = { ...CONFIG, nodeName: host.name, isTracing: false };
  return createDispatcher(ROUTER, dependencies, config, {
    waits: new BlockingQueryTracker(),
    cache: new AgentCache<JsonReply>(env),
  });
}

async function listPool(backend: Backend, lan: GossipPool): Promise<readonly PoolAgent[]> {
  const options = { datacenter: '', token: '', consistency: 'stale' } as const;
  const leader = await backend.read(statusLeader, {}, options).then(
    ({ value }) => value,
    (error: unknown) => {
      if (error instanceof ConsulError) return '';
      throw error;
    },
  );
  return lan.members().map(({ address, name, status, tags }) => ({
    node: name,
    id: tags.id ?? '',
    role: tags.role === 'consul' ? 'server' : 'client',
    status,
    isSuspect: false,
    version: '',
    httpAddress: `http://${tags.pc_http}`,
    httpsAddress: '',
    isLeader: leader === `${address}:${tags.port}`,
  }));
}
