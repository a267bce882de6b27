/** One agent of the secured simulation: the real server or client, local services, HTTP routes and DNS resolver. */

import { AgentTokens } from '../../../node/acl/agent-tokens.ts';
import { ALLOW_ALL_RESOLVER, type CallerResolver } from '../../../node/acl/caller-resolver.ts';
import { createLocal } from '../../../node/agent/agent.ts';
import { type AgentApiParts, createAgentApi } from '../../../node/agent/agent-api.ts';
import { type Core, clientCallers } from '../../../node/agent/core.ts';
import { createAgentResolver } from '../../../node/agent/dns/agent-resolver.ts';
import type { LocalAgentOptions } from '../../../node/agent/local/types.ts';
import type { LocalAgent } from '../../../node/agent/registrar/types.ts';
import { watchTokens } from '../../../node/agent/token-watch.ts';
import { AgentCache } from '../../../node/cache/agent-cache.ts';
import type { Config } from '../../../node/config/config.ts';
import type { GossipPool } from '../../../node/gossip/types.ts';
import { BlockingQueryTracker } from '../../../node/http/blocking-query-tracker.ts';
import { createDispatcher } from '../../../node/http/dispatch.ts';
import { ROUTER } from '../../../node/http/routes/table.ts';
import { Metrics } from '../../../node/lib/metrics.ts';
import { raftTiming } from '../../../node/raft/driver/options.ts';
import { RaftDriver } from '../../../node/raft/driver/raft-driver.ts';
import type { SimulatedDisk } from '../../../node/raft/testing/simulated-disk.ts';
import { decodeMessages, encodeMessages, type WireMessage } from '../../../node/raft/transport/codec.ts';
import type { PeerNetwork, StateMachine } from '../../../node/raft/types.ts';
import type { JsonReply } from '../../../node/rpc/backend.ts';
import { createClientBackend } from '../../../node/rpc/client-backend.ts';
import type { OwnCluster } from '../../../node/rpc/identity/own-cluster.ts';
import { ServerCluster } from '../../../node/rpc/identity/server-cluster.ts';
import type { Server } from '../../../node/server/options.ts';
import { createServer } from '../../../node/server/server.ts';
import { newBuiltInCa } from '../../../node/tls/authority.ts';
import { CallerTable } from '../../../shared/callers/caller-table.ts';
import { DEFAULT_DNS_CONFIG } from '../../../shared/dns/config.ts';
import type { DnsResolver } from '../../../shared/dns/resolver.ts';
import type { Env } from '../../../shared/env.ts';
import type { Logger } from '../../../shared/log.ts';
import { logOf, type SimulationContext } from '../world/agents.ts';
import type { Host } from '../world/host.ts';

export interface SimulatedAgent {
  readonly host: Host;
  readonly nodeId: string;
  readonly server: Server | undefined;
  readonly dns: DnsResolver;
  readonly local: LocalAgent;
  readonly disk: SimulatedDisk;
  readonly lan: GossipPool;
  readonly replica: Replica;
}

/** Lets a scenario damage a server's state. */
export interface Replica {
  machine?: StateMachine;
  /** Unless this is set, a repair is a false alarm and fails the run. */
  isAltered: boolean;
}

interface Machine {
  readonly around: SimulationContext;
  readonly host: Host;
  readonly env: Env;
  readonly lan: GossipPool;
  readonly cluster?: OwnCluster;
  readonly config: Config;
  readonly disk: SimulatedDisk;
  readonly createProbe: LocalAgentOptions['createProbe'];
  readonly createConnection?: LocalAgentOptions['createConnection'];
  readonly hasCa: boolean;
  readonly replicationLimit?: (() => number) | undefined;
  readonly watchesTokens?: boolean | undefined;
}

export const CHECKPOINT_MS = 20_000;
/** Replaces that of the real machine. */
const DISK_USAGE = { path: 'data', usedPercent: 0, inodesUsedPercent: 0 };
const UNCOUNTED = { add: (): void => {} };

export async function startAgent(machine: Machine): Promise<SimulatedAgent> {
  const { around, config, createConnection, createProbe, disk, env, host, lan } = machine;
  const { nodeId } = config;
  const log = logOf(host, 'agent', around);
  const tokens = new AgentTokens(config.acl.tokens);
  const replica: Replica = { isAltered: false };
  const metrics = new Metrics();
  const server = config.isServer ? await startServer(machine, log, replica, metrics) : undefined;
  const core = server
    ? { backend: server, callers: (secret: string) => server.callers(secret) }
    : startClient(machine, tokens, log);
  const pools = { lan, wan: undefined, ...(machine.cluster && { cluster: machine.cluster }) };
  const local = createLocal(
    { config, env, log, createConnection, createProbe },
    nodeId,
    pools,
    core,
    tokens,
    { checks: {} },
  );
  await local.start({ services: [], checks: [] });
  if (machine.watchesTokens) watchTokens(tokens, core.callers, lan, env.clock);
  // Events, reload and leave are never requested.
  const parts = { config, effectiveConfig: () => config, nodeId, env, log, pools, local, metrics };
  const agent = {
    ...createAgentApi({
      ...parts,
      core: {
        ...core,
        stats: () => server?.stats() ?? {},
        ...(server && { clusterLevel: () => server.clusterLevel() }),
        sharedCheckIndex: () => server?.sharedCheckIndex(),
      },
    } as AgentApiParts),
    host: async () => ({ CollectionTime: env.clock.nowMs() * 1e6, Disk: DISK_USAGE }),
  };
  const shared = { waits: new BlockingQueryTracker(), cache: new AgentCache<JsonReply>(env) };
  around.http.listen(
    host,
    createDispatcher(
      ROUTER,
      { ...core, agent, tokens, env, log, callerTable: new CallerTable(env.clock) },
      { ...config, isTracing: false },
      shared,
    ),
  );
  const dns = createAgentResolver(DEFAULT_DNS_CONFIG, {
    backend: core.backend,
    token: () => tokens.dns,
    env,
    log,
    times: { domain: UNCOUNTED, ptr: UNCOUNTED },
    staleQueries: UNCOUNTED,
  });
  return { host, nodeId, server, dns, local, disk, lan, replica };
}

async function startServer(
  { around, cluster, config, disk, env, hasCa, host, lan, replicationLimit }: Machine,
  log: Logger,
  replica: Replica,
  metrics: Metrics,
): Promise<Server> {
  const server = createServer({
    ...config,
    dataDir: 'data',
    raftTiming: raftTiming(5),
    lan,
    wan: undefined,
    cluster: cluster instanceof ServerCluster ? cluster : undefined,
    env,
    log,
    metrics,
    ...(hasCa && { newAuthority: async (spec) => newBuiltInCa(spec) }),
    onFatal(error) {
      if (host.isUp) throw error;
    },
    platform: {
      reconcileIntervalMs: 60_000,
      checkpointIntervalMs: CHECKPOINT_MS,
      network: around.sockets.of(host),
      createRaft(options) {
        replica.machine = options.stateMachine;
        return new RaftDriver({
          ...options,
          ...(replicationLimit && { network: limitedNetwork(options.network, replicationLimit) }),
          disk: disk.connect(),
          segmentBytes: around.sizes.segmentBytes,
          endOfTurn: (run) => void env.clock.setTimer(0, run),
        });
      },
    },
  });
  await server.start();
  server.raft.subscribe((event) => {
    if (event.kind === 'replica' && event.condition === 'diverged' && !replica.isAltered)
      throw new Error(`false alarm: ${host.name} repairs a state that was not altered`);
  });
  return server;
}

/** Drops the incoming log entries above an index. */
function limitedNetwork(network: PeerNetwork, maxIndex: () => number): PeerNetwork {
  const limited = (bytes: Uint8Array) =>
    decodeMessages(bytes).flatMap((message): WireMessage[] => {
      if (message.kind !== 'append') return [message];
      const room = maxIndex() - message.prevIndex;
      return room > 0 || message.prevIndex > maxIndex()
        ? [{ ...message, entries: message.entries.slice(0, Math.max(0, room)) }]
        : [];
    });
  return {
    connect: (peer, closed) => network.connect(peer, closed),
    join: (self, accept) =>
      network.join(self, (inbound) => {
        const receiver = accept(inbound);
        return {
          closed: () => receiver.closed(),
          message: (bytes) => receiver.message(Buffer.concat(encodeMessages(limited(bytes)))),
        };
      }),
  };
}

function startClient(
  { around, cluster, config, env, host, lan }: Machine,
  tokens: AgentTokens,
  log: Logger,
): Pick<Core, 'backend' | 'callers'> {
  const network = around.sockets.of(host);
  const backend = createClientBackend({
    datacenter: 'dc1',
    cluster,
    lan,
    env,
    log,
    network,
    callers: (secret) => callers(secret),
  });
  const callers: CallerResolver = config.acl.enabled
    ? clientCallers(config, backend, tokens, env, log)
    : ALLOW_ALL_RESOLVER;
  backend.start();
  return { backend, callers };
}
