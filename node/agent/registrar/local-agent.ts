/** Assembles the parts that manage the agent's services and checks, and starts and stops them. */

import { resultWithin } from '../../../shared/async/result-within.ts';
import { unknownId } from '../../../shared/errors.ts';
import type { HealthCheck } from '../../../shared/model/catalog.ts';
import { maintenanceEndOf, STAYS_WITHOUT_END } from '../../../shared/model/timed-maintenance.ts';
import { NODE_MAINTENANCE_ID, serviceMaintenanceId } from '../../definitions/maintenance.ts';
import { startCoordinateSender } from '../anti-entropy/coordinates.ts';
import { type AntiEntropy, createAntiEntropy } from '../anti-entropy/driver.ts';
import { FULL_SYNC_INTERVAL_MS } from '../anti-entropy/timing.ts';
import { FloatingHealth } from '../floating/floating-health.ts';
import { gatewayReports } from '../floating/gateway-reports.ts';
import { PlacementReconciler } from '../floating/placement-reconciler.ts';
import { isShared } from '../local/local-state.ts';
import { ownDefinition } from '../local/own-definition.ts';
import { Registry } from '../local/registry.ts';
import type { LocalAgentOptions } from '../local/types.ts';
import { placingServices } from '../previous-release/place-service.ts';
import { Absence } from './absence.ts';
import { createHeartbeats } from './heartbeats.ts';
import { startMaintenanceExpiry } from './maintenance-expiry.ts';
import { MaintenanceMode } from './maintenance-mode.ts';
import { nodeEntry } from './node-entry.ts';
import { createRegistrar } from './registrar.ts';
import { ServiceReaper } from './service-reaper.ts';
import type { LocalAgent } from './types.ts';

/** Delay before the first coordinate update in dev mode. Other agents wait the regular interval. */
const DEV_COORDINATE_DELAY_MS = 100;
/** A heartbeat waits this long for its new status to reach the catalog. It succeeds without servers too. */
const STATUS_SYNC_MS = 500;

export function createLocalAgent(options: LocalAgentOptions): LocalAgent {
  const { env, log, nodeName } = options;
  const reportGateway = gatewayReports(options.backend, options);
  let node = nodeEntry(options, options.nodeMeta);
  let stopExpiry: (() => void) | undefined;
  let stopCoordinates: (() => void) | undefined;

  const awaitSync = (checkId: string): Promise<void> =>
    resultWithin(env.clock, sync.pushed([], [checkId]), STATUS_SYNC_MS, undefined);
  const health: FloatingHealth = new FloatingHealth({
    ...options,
    registry: () => registry,
    remove: (checkId) => void reaper.reap(checkId),
    syncOutputs: (id) => sync.pushOutputs(state.placedIds(id)),
    refresh: () => void reconciler.refresh(),
    awaitPlacement: (checkId, generation) => reconciler.reach('check', checkId, generation),
    awaitSync,
    account: (task) => absence.account(task),
  });
  const registry = new Registry(options, health);
  const { state } = registry;
  state.onChange((change) => health.changed(change));
  const maintenance = new MaintenanceMode({
    ...options,
    state,
    addCheck: (caller, check, forMs) => addMaintenance(caller, check, forMs),
    removeCheck: (caller, checkId) => registrar.deregisterCheck(caller, checkId),
    drain: () => health.drain(),
  });
  const reaper = new ServiceReaper({
    env,
    log,
    state,
    deregister: (serviceId) => reapService(serviceId),
    confirm: (checkId) => health.failures.overdue(checkId),
  });
  const sync: AntiEntropy = createAntiEntropy({
    env,
    log,
    backend: options.backend,
    state,
    node: () => node,
    extendedMetaKeys: options.extendedMetaKeys,
    metrics: options.metrics,
    clusterSize: options.clusterSize,
    fullSyncIntervalMs: options.fullSyncIntervalMs ?? FULL_SYNC_INTERVAL_MS,
    checkUpdateIntervalMs: options.checkUpdateIntervalMs,
    agentToken: options.agentToken ?? (() => ''),
    defaultToken: options.defaultToken ?? (() => ''),
    fileToken: options.fileToken ?? options.defaultToken ?? (() => ''),
    onSyncRefused: options.onSyncRefused,
    onSyncStalled: options.onSyncStalled,
    beforeCheck: (checkId) => maintenance.beforeSync(checkId),
    onMisplaced: () => void reconciler.refresh(),
    onAcknowledged: (item) => registry.acknowledge(item),
    onDeregistered: (kind, id) => absence.drop(kind, id),
    onEditSynced: (...edit) => registry.finishEdit(...edit),
  });
  const absence: Absence = new Absence({
    ...options,
    state,
    remove: (kind, id) => (kind === 'service' ? removeService(id) : removeCheck(id)),
    sync: () => sync.syncNow(),
  });
  const reconciler: PlacementReconciler = new PlacementReconciler({
    ...options,
    registry,
    node: () => node,
    agentToken: options.agentToken ?? (() => ''),
    defaultToken: options.defaultToken ?? (() => ''),
    onDeclined: () => void sync.syncNow(),
    onRegistered: (id, gateway) => health.waits.registered(id, gateway),
  });
  const { addMaintenance, reapService, removeCheck, removeService, ...registrar } = createRegistrar({
    ...options,
    registry,
    sync: { pushed: (...ids) => sync.pushed(...ids).then(() => registry.saveUnsynced(...ids)) },
    reconciler,
  });

  return {
    ...registrar,
    sharingInstance(kind, id) {
      const placement = state.service(
        kind === 'service' ? id : (state.check(id)?.check.ServiceID ?? ''),
      )?.floating;
      return placement && isShared(placement, kind, id) ? state.services().get(placement.id) : undefined;
    },
    recentCallers: (checkId) => state.recentCallers.of(checkId),
    predecessors(checkId, generation) {
      const placement = state.serviceOfCheck(checkId)?.floating;
      if (placement?.predecessors === undefined || generation >= placement.generation) return [];
      const nowMs = env.clock.nowMs();
      return placement.predecessors.flatMap(({ address, untilMs }) => (nowMs < untilMs ? address : []));
    },
    ...createHeartbeats(registry, health, options),
    reportGateway,
    async start(definitions) {
      const persisted = await registry.persistence.load();
      registry.replaceFileDefinitions(definitions, persisted.ttlStates);
      registry.restore(persisted);
      await reconciler.orphans.load();
      sync.start();
      reconciler.start();
      health.start();
      reaper.start();
      stopExpiry = startMaintenanceExpiry({ env, log, state, remove: removeCheck });
      stopCoordinates = startCoordinates(options);
    },
    handOver: () => health.handOver(),
    async stop() {
      reaper.stop();
      stopExpiry?.();
      health.stop();
      stopCoordinates?.();
      reconciler.stop();
      registry.runner.close();
      sync.stop();
      await registry.persistence.close();
    },

    previousRelease: {
      place: placingServices({ registry, nodeName, reconciler, health }),
      progress: reconciler.progress,
    },
    placementChanged: (change) => reconciler.changed(change),
    awaitPlacement: (...wanted) => reconciler.reach(...wanted),
    awaitSync,
    services: () => state.services(),
    checks: () => state.checks(),
    ownDefinition: (serviceId) => ownDefinition(state, nodeName, serviceId),
    onServiceChange: (serviceId, changed) => state.onServiceChange(serviceId, changed),
    isIsolated: (checkId) => health.isIsolated(checkId),
    stats() {
      const { scripts, ttls } = registry.runner.counts();
      return {
        check_monitors: scripts,
        check_ttls: ttls,
        checks: state.checks().size,
        services: state.services().size,
      };
    },

    async setNodeMaintenance(caller, enable, reason, forMs) {
      await maintenance.setNode(caller, enable, reason, forMs);
      return maintenanceWarnings(state.checks().get(NODE_MAINTENANCE_ID), forMs);
    },
    async setServiceMaintenance(caller, serviceId, enable, reason, isFloating = false, forMs = undefined) {
      const checkId = serviceMaintenanceId(serviceId);
      const service = state.services().get(serviceId);
      if (service !== undefined) {
        await maintenance.setService(caller, service, enable, reason, forMs);
        return maintenanceWarnings(state.checks().get(checkId), forMs);
      }
      const checks =
        isFloating && (await reconciler.setMaintenanceElsewhere(serviceId, enable, reason, caller, forMs));
      if (!checks) throw unknownId('service', serviceId);
      return maintenanceWarnings(
        checks.find(({ CheckID }) => CheckID === checkId),
        forMs,
      );
    },

    reloadDefinitions: async (definitions) =>
      reconciler.reloading(() => registry.replaceFileDefinitions(definitions, undefined)),
    setDiscardCheckOutput: (discard) => registry.setDiscardOutput(discard),
    setHostFloatingServices: (hosts) => maintenance.setHostFloatingServices(hosts),
    nodeMeta: () => node.nodeMeta,
    setNodeMeta(nodeMeta) {
      node = nodeEntry(options, nodeMeta);
      sync.nodeChanged();
    },

    pauseSync: () => sync.pause(),
    resumeSync() {
      sync.resume();
      reconciler.reconnect();
      health.reconnect();
    },
    clusterReplaced() {
      reconciler.clusterReplaced();
      sync.serverJoined();
      health.reconnect();
    },
    reclaimOrphans: (token) => reconciler.orphans.reclaim(token),
    serverJoined() {
      sync.serverJoined();
      reconciler.reconnect();
      health.reconnect();
    },
  };
}

function maintenanceWarnings(check: HealthCheck | undefined, forMs: number | undefined): string[] {
  return forMs !== undefined && check && maintenanceEndOf(check) === undefined ? [STAYS_WITHOUT_END] : [];
}

/** @returns a function that stops the updates, or undefined if coordinates are disabled */
function startCoordinates(options: LocalAgentOptions): (() => void) | undefined {
  const { env, log, backend, nodeName, datacenter, coordinate, clusterSize, agentToken } = options;
  if (coordinate === undefined) return undefined;
  return startCoordinateSender({
    env,
    log,
    backend,
    nodeName,
    datacenter,
    coordinate,
    clusterSize,
    firstDelayMs: options.isDev ? DEV_COORDINATE_DELAY_MS : undefined,
    agentToken: agentToken ?? (() => ''),
  });
}
