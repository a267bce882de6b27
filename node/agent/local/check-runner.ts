/** Runs probe, TTL and alias checks and reports their results. Ignores definitions without a kind. */

import { checkKind } from '../../../shared/instances/check-kinds.ts';
import type { CheckStatus, HealthCheck } from '../../../shared/model/catalog.ts';
import type { CheckDefinition } from '../../../shared/model/definitions.ts';
import {
  type LocalView,
  watchFloatingAlias,
  watchLocalAlias,
  watchRemoteAlias,
} from '../checks/alias-watch.ts';
import { createConnection, createProbe, type ProbeSettings } from '../checks/kinds.ts';
import { createCheckMonitor } from '../checks/monitor.ts';
import { expiredTtlOutput } from '../checks/output-buffer.ts';
import { type CheckConnection, type CheckProbe, type CheckResult, critical } from '../checks/types.ts';
import type { LocalState } from './local-state.ts';
import type { LocalAgentOptions } from './types.ts';

/** May defer a result by returning undefined, and later pass it or another to `CheckRunner.publish`. */
export interface CheckReview {
  /** @param status what the result would report, or undefined if it stays below its threshold */
  probed(checkId: string, result: CheckResult, status: CheckStatus | undefined): CheckResult | undefined;
  expired(checkId: string, result: CheckResult): CheckResult | undefined;
  /** Whether an expiry, deferred or not, is reported. */
  admitsExpiry(checkId: string, result: CheckResult): boolean;
  /** A heartbeat or a restart has superseded the check's earlier results. */
  reset(checkId: string): void;
  /** The check was registered again. That supersedes an expiry and a pending removal, but no probe's result. */
  renewed(checkId: string): void;
  /** @param resumedStatus the status that the check reached on another agent */
  started(checkId: string, resumedStatus: string | undefined): void;
  stopped(checkId: string): void;
}

export interface CheckRunner {
  /**
   * Starts or replaces. The probes of an unchanged target continue.
   *
   * @param resumedStatus the status that the check reached on another agent
   */
  start(checkId: string, definition: CheckDefinition, resumedStatus?: string): void;
  /** A running check was registered again. Its TTL restarts. */
  renew(checkId: string, definition: CheckDefinition): void;
  /** Applies a result that the review deferred. */
  publish(checkId: string, result: CheckResult): void;
  /** Makes a check critical without a review, and whatever its thresholds are. */
  force(checkId: string, result: CheckResult): void;
  /** See `CheckMonitor`. */
  runUntilPassing(checkId: string): void;
  createProbe(definition: CheckDefinition): CheckProbe;
  /** @returns undefined if the check cannot hold a connection */
  createConnection(definition: CheckDefinition): CheckConnection | undefined;
  stop(checkId: string): void;
  hasTtl(checkId: string): boolean;
  /** Restarts the TTL. `output` is included in the message if the TTL expires. */
  renewTtl(checkId: string, output: string): void;
  counts(): { readonly scripts: number; readonly ttls: number };
  close(): void;
}

const DEFAULT_MAX_RUNNING = 256;
/** The system trust store, without the agent's certificates. */
const SYSTEM_TLS = {};

export function createCheckRunner(
  options: LocalAgentOptions,
  state: LocalState,
  report: (checkId: string, result: CheckResult) => void,
  review: CheckReview,
): CheckRunner {
  const aliases = new Map<string, () => void>();
  /** The latest output of each TTL check since it was registered. */
  const lastOutputs = new Map<string, string>();
  const settings: ProbeSettings = {
    clock: options.env.clock,
    outputMaxSize: options.checkOutputMaxSize,
    denied: options.checkDeniedNetworks,
    tls: options.checkTls ?? (() => SYSTEM_TLS),
  };
  const view = localView(state);
  const probeOf = options.createProbe ?? ((definition: CheckDefinition) => createProbe(definition, settings));
  const expire = (checkId: string, result: CheckResult) => {
    if (!review.admitsExpiry(checkId, result)) {
      // A registration since the crash has stopped the delay.
      state.setCriticalSince(
        checkId,
        state.check(checkId)?.criticalSinceMs ?? options.env.clock.monotonicMs(),
      );
      return;
    }
    options.log.warn('Check missed TTL, is now critical', { check: checkId });
    report(checkId, result);
  };
  const monitor = createCheckMonitor({
    env: options.env,
    log: options.log,
    maxRunning: options.maxRunningChecks ?? DEFAULT_MAX_RUNNING,
    createProbe: probeOf,
    review: (checkId, result, status) => review.probed(checkId, result, status),
    report,
    expired(checkId) {
      const result = review.expired(checkId, critical(expiredTtlOutput(lastOutputs.get(checkId) ?? '')));
      if (result !== undefined) expire(checkId, result);
    },
  });

  const stopAlias = (checkId: string) => {
    aliases.get(checkId)?.();
    aliases.delete(checkId);
  };
  const startAlias = (checkId: string, definition: CheckDefinition) => {
    const { AliasNode: node, AliasService: serviceId = '', Token: ownToken } = definition;
    const target = { node: node ?? options.nodeName, serviceId, ownCheckId: checkId };
    const reportResult = (result: CheckResult) => report(checkId, result);
    const token = () => ownToken ?? options.defaultToken?.() ?? '';
    const { env, backend, datacenter } = options;
    const own = state.serviceOfCheck(checkId);
    const asAgent = { env, backend, target, datacenter, token: () => options.agentToken?.() || token() };
    const watchElsewhere = own?.floating && (() => watchFloatingAlias(asAgent, own.service.ID, reportResult));
    // A shared ID at another address may be another host's instance, which only the servers can tell.
    const hasService = (id: string): boolean => {
      const local = state.service(id);
      const address = state.serviceOfCheck(checkId)?.service.Address;
      const isDoubtful = own?.floating && local?.floating?.sharesId && local.service.Address !== address;
      return view.hasService(id) && !isDoubtful;
    };
    aliases.set(
      checkId,
      node === undefined
        ? watchLocalAlias(env, target, { ...view, hasService }, reportResult, watchElsewhere)
        : watchRemoteAlias({ env, backend, target, datacenter, token }, reportResult),
    );
  };

  return {
    start(checkId, definition, resumedStatus) {
      if (monitor.update(checkId, definition)) return review.renewed(checkId);
      review.reset(checkId);
      stopAlias(checkId);
      lastOutputs.delete(checkId);
      monitor.watch(checkId, definition, resumedStatus);
      review.started(checkId, resumedStatus);
      if (checkKind(definition) === 'alias') startAlias(checkId, definition);
    },
    renew(checkId, definition) {
      review.renewed(checkId);
      lastOutputs.delete(checkId);
      monitor.renewTtl(checkId);
      // An alias reports only changes, and it takes a report to start the removal delay.
      stopAlias(checkId);
      if (checkKind(definition) === 'alias') startAlias(checkId, definition);
    },
    publish(checkId, result) {
      if (monitor.hasTtl(checkId)) expire(checkId, result);
      else monitor.count(checkId, result);
    },
    force(checkId, result) {
      // A TTL keeps running, and so does the review of its expiry.
      if (!monitor.hasTtl(checkId)) review.reset(checkId);
      monitor.markCritical(checkId);
      report(checkId, result);
    },
    runUntilPassing: monitor.runUntilPassing,
    createProbe: probeOf,
    createConnection: options.createConnection ?? ((definition) => createConnection(definition, settings)),
    stop(checkId) {
      review.stopped(checkId);
      stopAlias(checkId);
      lastOutputs.delete(checkId);
      monitor.unwatch(checkId);
    },
    hasTtl: monitor.hasTtl,
    renewTtl(checkId, output) {
      review.reset(checkId);
      if (monitor.renewTtl(checkId)) lastOutputs.set(checkId, output);
    },
    counts: monitor.counts,
    close() {
      monitor.stop();
      for (const stop of aliases.values()) stop();
      aliases.clear();
    },
  };
}

function localView(state: LocalState): LocalView {
  return {
    *checksFor(serviceId): Iterable<HealthCheck> {
      const ids = serviceId === '' ? [] : state.checkIdsOf(serviceId);
      for (const id of [...state.checkIdsOf(''), ...ids]) {
        const check = state.checks().get(id);
        if (check !== undefined) yield check;
      }
    },
    hasService: (serviceId) => state.services().has(serviceId),
    onChange: (serviceId, changed) =>
      state.onChange((change) => {
        const affected =
          change.kind === 'service-set' || change.kind === 'service-removed' ? change.id : change.serviceId;
        if (affected === serviceId || affected === '') changed();
      }),
  };
}
