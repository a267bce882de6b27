/** The composition root: one agent, server or client, built from its configuration. */

import { LookupCounter } from '../../shared/consumers/lookup-counter.ts';
import { type Env, until } from '../../shared/env.ts';
import { messageOf, refused } from '../../shared/errors.ts';
import { DOCKER_OWNER, OWNER_KEY } from '../../shared/instances/canonical-definition.ts';
import type { Logger } from '../../shared/log.ts';
import type { AgentTokens } from '../acl/agent-tokens.ts';
import type { Config } from '../config/config.ts';
import { keysNeedingRestart, withReloaded } from '../config/reloadable.ts';
import type { HttpServer } from '../http/http-server.ts';
import { metricsDump } from '../lib/metric-reports.ts';
import { createNodeDisk } from '../raft/wal/node-disk.ts';
import { createProbe, type Probe } from '../rpc/identity/probe.ts';
import { secureNetwork } from '../rpc/secure-network.ts';
import {
  DRAIN_TAG,
  ISOLATED_TAG,
  ORPHANS_TAG,
  SYNC_REFUSED_TAG,
  SYNC_STALLED_TAG,
} from '../rpc/server-members.ts';
import { AgentTls } from '../tls/agent-tls.ts';
import { createAgentApi } from './agent-api.ts';
import {
  collectDescriptors,
  collectPool,
  collectPoolStats,
  collectRuntime,
  createMetrics,
  metricsFilter,
} from './agent-metrics.ts';
import { createAutoEncrypt, preferringGossipKey, trustAutoEncryptRoots } from './auto-encrypt.ts';
import { watchExpiry } from './certificate-expiry.ts';
import { reportConsumers } from './consumer-reports.ts';
import { type Core, createClientCore, createServerCore } from './core.ts';
import { ensureDataDir, startFailure } from './data-dir.ts';
import { type DataDirLock, lockDataDir } from './data-dir-lock.ts';
import { type AgentDns, startAgentDns } from './dns/agent-dns.ts';
import { createEventLog } from './events/event-log.ts';
import { setTag } from './gossip-tags.ts';
import { gossipCluster } from './identity/cluster-gossip.ts';
import { applyMove } from './identity/move.ts';
import { createJoiner, createWanJoiner } from './joining.ts';
import type { LocalAgentOptions } from './local/types.ts';
import { watchLog } from './log-watch.ts';
import { type AuditLog, openAuditLog } from './logging/audit-log.ts';
import type { MonitorSink } from './logging/monitor-sink.ts';
import { Manifest } from './manifest/manifest.ts';
import { requireServerId, resolveNodeId } from './node-id.ts';
import { createPools, type Pools } from './pools.ts';
import { createLocalAgent } from './registrar/local-agent.ts';
import type { LocalAgent } from './registrar/types.ts';
import { recordLastSeen, refuseOldServer } from './rejoin-age.ts';
import { createRemoteExec } from './remote-exec/remote-exec.ts';
import { createRpcSecurity, warnIfUnauthenticated } from './rpc-security.ts';
import { connectServiceManager, type ServiceManager, takeManagerVariables } from './service-manager.ts';
import { listenerFields, startHttp } from './start-http.ts';
import { startTelemetrySinks } from './telemetry/sinks.ts';
import { createAgentTokens, persistedTokens } from './token-file.ts';
import { watchTokens } from './token-watch.ts';

/** How long shutdown waits for in-flight HTTP requests. */
const HTTP_DRAIN_MS = 1000;
const UNCONFIRMED_LEAVE =
  'the server has stopped, but its removal from Raft is unconfirmed. If "proconsul operator raft list-peers -stale" on another server lists it, start it again or run "proconsul force-leave NAME"';

export interface AgentOptions {
  readonly config: Config;
  readonly env: Env;
  /** The `agent` logger. */
  readonly log: Logger;
  readonly monitor: MonitorSink;
  /** Reads flags and files again. @throws ConfigError */
  readonly reloadConfig: () => Config;
  /**
   * Applies reloaded settings managed outside the agent: log level and watches. @throws Error for an invalid
   * watch
   */
  readonly onReloaded: (config: Config) => void;
  /** Called on an unrecoverable error. The process must exit with code 1. */
  readonly onFatal: (error: Error) => void;
  /** Called on `PUT /v1/agent/leave`. The process must leave, then exit with code 0. */
  readonly onLeaveRequested: () => void;
}

export interface Agent {
  readonly nodeId: string;
  /** Binds everything, joins, and resolves when requests are served. */
  start(): Promise<void>;
  /** Call before `leave`. @throws ConsulError if the other servers would lack a quorum; nothing has changed then */
  prepareLeave(): Promise<void>;
  leave(): Promise<void>;
  /** @param isPlanned lets a server hand over its floating services first */
  shutdown(isPlanned?: boolean): Promise<void>;
  /**
   * @param isAutomatic true for an automatic reload, which does not change TLS verification settings
   * @returns the changed keys that need a restart
   */
  reload(isAutomatic?: boolean): Promise<readonly string[]>;
  /** The metrics of the last minute, one per line. */
  metricsDump(): string;
}

/** @throws Error when the data directory is unusable */
export async function createAgent(options: AgentOptions): Promise<Agent> {
  const { config, env, log } = options;
  const { dataDir } = config;
  let effective = config;
  const tls = new AgentTls(config);
  if (dataDir !== undefined) ensureDataDir(dataDir);
  const nodeId = await ownNodeId(config, env);
  const metrics = createMetrics(config.telemetry);
  const probe: Probe = (addresses) => {
    const credentials = autoEncrypt === undefined ? security : preferringGossipKey(security);
    return createProbe(env, secureNetwork(credentials), config.datacenter)(addresses);
  };
  const pools = createPools(
    config,
    nodeId,
    env,
    metrics,
    log.named(config.isServer ? 'server' : 'client'),
    probe,
  );
  const security = createRpcSecurity(config, pools, tls, env);
  const manifest = dataDir === undefined ? undefined : new Manifest(dataDir, log);
  const tokens = createAgentTokens(config, log, manifest);
  const core = config.isServer
    ? await createServerCore(config, nodeId, pools, security, tokens, metrics, env, log, options.onFatal)
    : createClientCore(config, pools, security, tokens, metrics, env, log);
  const autoEncrypt =
    config.isServer || !config.autoEncrypt.tls
      ? undefined
      : createAutoEncrypt({
          config,
          lan: pools.lan,
          security,
          tls,
          env,
          log,
          token: () => tokens.agent,
        });
  const local = createLocal({ ...options, manifest, metrics }, nodeId, pools, core, tokens, tls);
  const { nodeName } = config;
  const remoteExec = config.disableRemoteExec
    ? undefined
    : createRemoteExec({ nodeName, backend: core.backend, token: () => tokens.agent, env, log });
  const execute = remoteExec?.run;
  const events = createEventLog({ nodeName, services: () => local.services(), execute, log });
  pools.lan.subscribe((event) => events.receive(event));
  for (const pool of [pools.lan, pools.wan]) if (pool !== undefined) collectPool(metrics, pool);
  const stops: (() => void)[] = [];
  const joiners = [createJoiner(pools.lan, 'LAN', config.lanJoin, env.clock, log)];
  if (pools.wan !== undefined) joiners.push(createWanJoiner(pools.wan, config.wanJoin, env.clock, log));
  let http: HttpServer | undefined;
  let audit: AuditLog | undefined;
  let dns: AgentDns | undefined;
  let lock: DataDirLock | undefined;
  const managerVariables = takeManagerVariables(process.env);
  let manager: ServiceManager | undefined;
  const gone = Promise.withResolvers<void>();
  let endLastSeen: (() => Promise<void>) | undefined;

  const agent: Agent = {
    nodeId,
    async start() {
      if (dataDir !== undefined) {
        lock = await lockDataDir(dataDir, env);
        await applyMove({
          disk: createNodeDisk(),
          dataDir,
          isServer: config.isServer,
          clock: env.clock,
          log,
        });
        await manifest?.open();
        if (config.isServer) {
          refuseOldServer(dataDir, config.serverRejoinAgeMaxMs, env.clock);
          endLastSeen = recordLastSeen(dataDir, env.clock, log);
        }
      }
      stops.push(startTelemetrySinks(config.telemetry, metrics, env.clock, log));
      try {
        await pools.cluster.load();
        await pools.lan.start();
        await pools.wan?.start();
        stops.push(gossipCluster(pools.cluster, pools.lan, env, pools.wan));
        warnIfUnauthenticated(config, security, log);
        // An expired CA keeps auto-encrypt waiting.
        stops.push(watchExpiry(tls.files, metrics, env.clock, log));
        if (autoEncrypt !== undefined) {
          // Join first: gossip discovers the servers and needs no certificate.
          for (const joiner of joiners) joiner.startRetrying(options.onFatal);
          await autoEncrypt.begin();
        }
        await core.start();
        autoEncrypt?.watchCa(core.backend, () => local.serverJoined());
        await local.start({ services: config.services, checks: config.checks });
        manifest?.addFixedFiles();
      } catch (error) {
        throw startFailure(dataDir, error);
      }
      stops.push(collectRuntime(metrics), metrics.start(env.clock));
      collectDescriptors(metrics, log);
      collectPoolStats(metrics, pools.lan);
      stops.push(watchLog(pools.lan, env.clock).cancel);
      if (config.acl.enabled) stops.push(watchTokens(tokens, core.callers, pools.lan, env.clock).cancel);
      const lookups = config.consumerReportIntervalMs > 0 ? new LookupCounter(env.clock) : undefined;
      stops.push(reportConsumers(lookups, options, core, tokens).cancel);
      dns = await startAgentDns(
        config,
        core.backend,
        () => tokens.dns,
        env,
        metrics,
        log,
        lookups,
        core.callerTable,
      );
      audit = await openAuditLog(config.audit, env.clock, log.named('audit'), metrics);
      http = await startHttp(options, core, tokens, api, metrics, tls, audit, lookups);
      log.info('started state syncer');
      if (config.docker.enabled) {
        const { startDockerRegistration } = await import('./sources/docker/docker.ts');
        const token = () => config.docker.token || tokens.configFileServiceRegistration;
        const parts = { config, env, metrics, local, token, callers: core.callers };
        stops.push(startDockerRegistration({ ...parts, log: log.named('docker') }));
      } else if (
        local
          .services()
          .values()
          .some(({ Meta }) => Meta?.[OWNER_KEY] === DOCKER_OWNER)
      ) {
        const { removeLeftovers } = await import('./sources/docker/docker.ts');
        await removeLeftovers(
          local,
          config.docker.token || tokens.configFileServiceRegistration,
          log.named('docker'),
        );
      }
      if (autoEncrypt === undefined) for (const joiner of joiners) joiner.startRetrying(options.onFatal);
      if (config.isServer && config.autoEncrypt.allowTls)
        stops.push(trustAutoEncryptRoots(core.backend, tls, env));
      void pools.lan.rejoinFromSnapshot();
      void pools.wan?.rejoinFromSnapshot();
      manager = await connectServiceManager(managerVariables, env.clock, log);
      manager?.notify('ready');
    },
    async prepareLeave() {
      await core.checkLeave?.();
      if (config.isServer) await local.handOver();
    },
    async leave() {
      manager?.notify('stopping');
      for (const joiner of joiners) joiner.stop();
      await core.leave();
    },
    async shutdown(isPlanned = false) {
      manager?.notify('stopping');
      log.info('Requesting shutdown');
      const isHandingOver = isPlanned && config.isServer && (await local.handOver());
      for (const stop of stops.splice(0)) stop();
      autoEncrypt?.stop();
      for (const joiner of joiners) joiner.stop();
      remoteExec?.stop();
      for (const { protocol, ...where } of (http?.addresses ?? []).map(listenerFields))
        log.info('Stopping server', { protocol, ...where });
      // Stop accepting, and let in-flight requests finish while the rest of the agent still runs. A leave
      // request is the exception: it completes only after all resources are released for a successor.
      const drained = http?.close();
      if (drained !== undefined)
        await until(env.clock, HTTP_DRAIN_MS, (happened) => {
          drained.then(happened, happened);
          return () => undefined;
        });
      // Gateways have placed services here for as long as the port was open.
      if (isHandingOver) await local.handOver();
      await local.stop();
      await core.stop();
      await pools.lan.shutdown();
      await pools.wan?.shutdown();
      await pools.cluster.close();
      await dns?.close();
      await endLastSeen?.();
      await manifest?.close();
      await lock?.release();
      gone.resolve();
      await drained;
      await audit?.close();
      log.info('Endpoints down');
    },
    async reload(isAutomatic = false) {
      manager?.notify('reloading');
      try {
        const next = options.reloadConfig();
        await applyConfig(next, isAutomatic);
        const keys = keysNeedingRestart(config, next, pools.lan.gossipKeys());
        if (keys.length > 0)
          log.warn('changed settings take effect only after a restart', { settings: keys.join(', ') });
        return keys;
      } finally {
        manager?.notify('ready');
      }
    },
    metricsDump: () => metricsDump(metrics.reports()),
  };

  async function applyConfig(next: Config, isAutomatic: boolean): Promise<void> {
    const reloaded = withReloaded(config, next);
    const applyTls = prepareTls(tls, next, isAutomatic, log);
    options.onReloaded(next);
    applyTls();
    tokens.configure(reloaded.acl.tokens, persistedTokens(config, log));
    local.pauseSync();
    try {
      await local.reloadDefinitions({ services: reloaded.services, checks: reloaded.checks });
      local.setNodeMeta(reloaded.nodeMeta);
      local.setDiscardCheckOutput(reloaded.discardCheckOutput);
      local.setHostFloatingServices(reloaded.hostFloatingServices);
      core.reloadLimits(reloaded);
      http?.setMaxConnectionsPerClient(reloaded.maxConnectionsPerClient);
      metrics.setFilter(metricsFilter(reloaded.telemetry));
      effective = { ...reloaded, tls: tls.settings };
    } finally {
      local.resumeSync();
    }
    await dns?.reload(next);
  }

  const api = createAgentApi({
    config,
    effectiveConfig: () => effective,
    nodeId,
    env,
    log,
    pools,
    core,
    local,
    monitor: (level, receive) => options.monitor.subscribe(level, receive),
    events,
    metrics,
    reload: () => agent.reload(),
    async leave() {
      await agent.prepareLeave();
      options.onLeaveRequested();
      await gone.promise;
      if (core.hasLeft?.() === false) throw refused(UNCONFIRMED_LEAVE);
    },
  });
  return agent;
}

async function ownNodeId({ dataDir, isServer, nodeId: configured }: Config, env: Env): Promise<string> {
  try {
    if (isServer && dataDir !== undefined && configured === '') await requireServerId(dataDir);
    return resolveNodeId(dataDir, configured, env.random);
  } catch (error) {
    throw startFailure(dataDir, error);
  }
}

export function createLocal(
  options: Pick<AgentOptions, 'config' | 'env' | 'log'> &
    Pick<LocalAgentOptions, 'createConnection' | 'createProbe' | 'manifest' | 'metrics'>,
  nodeId: string,
  pools: Pools,
  core: Pick<Core, 'backend'>,
  tokens: AgentTokens,
  tls: Pick<AgentTls, 'checks'>,
): LocalAgent {
  const { config, env, log } = options;
  const aliveMembers = () => pools.lan.members().filter((member) => member.status === 'alive').length;
  const setFlag = (tag: string, isSet: boolean) => setTag(pools.lan, tag, isSet ? '1' : undefined);
  const local = createLocalAgent({
    ...config,
    nodeId,
    backend: core.backend,
    env,
    log,
    checkTls: () => tls.checks,
    agentToken: () => tokens.agent,
    defaultToken: () => tokens.default,
    fileToken: () => tokens.configFileServiceRegistration,
    clusterSize: () => Math.max(1, aliveMembers()),
    createProbe: options.createProbe,
    createConnection: options.createConnection,
    manifest: options.manifest,
    metrics: options.metrics,
    onSyncRefused: (isRefused) => setFlag(SYNC_REFUSED_TAG, isRefused),
    onSyncStalled: (isStalled) => setFlag(SYNC_STALLED_TAG, isStalled),
    onIsolated: (isIsolated) => setFlag(ISOLATED_TAG, isIsolated),
    // The cluster can be replaced while gossip is processing a message.
    onOrphans: (names) => queueMicrotask(() => setTag(pools.lan, ORPHANS_TAG, names)),
    cluster: () => pools.cluster?.identity,
    formerClusterId: () => pools.cluster?.formerId,
    onDraining: (isDraining) => setFlag(DRAIN_TAG, isDraining),
    coordinate: config.disableCoordinates ? undefined : () => pools.lan.coordinate(),
  });
  pools.cluster?.subscribe((change) => {
    if (change === 'replaced') local.clusterReplaced();
    if (change !== 'updated') local.serverJoined();
  });
  tokens.subscribe(() => {
    // Resuming triggers a full sync.
    local.pauseSync();
    local.resumeSync();
  });
  pools.lan.subscribe((event) => {
    const hasServer =
      event.kind === 'member-join' && event.members.some((member) => member.tags.role === 'consul');
    const isNewLeader = event.kind === 'user' && event.name === 'consul:new-leader';
    if (isNewLeader)
      log.named('server').info('New leader elected', { payload: Buffer.from(event.payload).toString() });
    if (hasServer || isNewLeader) local.serverJoined();
  });
  return local;
}

/**
 * Loads the TLS files before any other reload step, so that an invalid file leaves the configuration
 * unchanged.
 */
function prepareTls(tls: AgentTls, next: Config, isAutomatic: boolean, log: Logger): () => void {
  const isVerificationChanged = !tls.verifiesAs(next);
  if (isAutomatic && isVerificationChanged)
    log.warn(
      "Changes to your configuration were detected that for security reasons cannot be automatically applied by 'auto_reload_config'. They take effect with the next manual reload.",
      { settings: 'verify_incoming, verify_outgoing, verify_server_hostname' },
    );
  try {
    return tls.prepare(next, isAutomatic);
  } catch (error) {
    throw new Error(`Failed reloading tls configuration: ${messageOf(error)}`);
  }
}
