/** Runs probe, TTL and alias checks and reports their results. Ignores definitions without a kind. */

import type { HealthCheck } from '../../../shared/model/catalog.ts';
import type { CheckDefinition } from '../../../shared/model/definitions.ts';
import { type LocalView, watchLocalAlias, watchRemoteAlias } from '../checks/alias-watch.ts';
import { checkKind, createProbe, type ProbeSettings } from '../checks/kinds.ts';
import { createCheckMonitor } from '../checks/monitor.ts';
import { expiredTtlOutput } from '../checks/output-buffer.ts';
import { type CheckResult, critical } from '../checks/types.ts';
import type { LocalState } from './local-state.ts';
import type { LocalAgentOptions } from './types.ts';

export interface CheckRunner {
  /** Starts or replaces. */
  start(checkId: string, definition: CheckDefinition): void;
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
  const monitor = createCheckMonitor({
    env: options.env,
    log: options.log,
    maxRunning: options.maxRunningChecks ?? DEFAULT_MAX_RUNNING,
    createProbe: (definition) => createProbe(definition, settings),
    report,
    expired: (checkId) => report(checkId, critical(expiredTtlOutput(lastOutputs.get(checkId) ?? ''))),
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
    aliases.set(
      checkId,
      node === undefined
        ? watchLocalAlias(env, target, view, reportResult)
        : watchRemoteAlias({ env, backend, target, datacenter, token }, reportResult),
    );
  };

  return {
    start(checkId, definition) {
      stopAlias(checkId);
      lastOutputs.delete(checkId);
      monitor.watch(checkId, definition);
      if (checkKind(definition) === 'alias') startAlias(checkId, definition);
    },
    stop(checkId) {
      stopAlias(checkId);
      lastOutputs.delete(checkId);
      monitor.unwatch(checkId);
    },
    hasTtl: monitor.hasTtl,
    renewTtl(checkId, output) {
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
