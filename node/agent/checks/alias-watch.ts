/** Keeps an alias check in sync with its target service or node. */

import type { Env, Timer } from '../../../shared/env.ts';
import { messageOf } from '../../../shared/errors.ts';
import type { HealthCheck } from '../../../shared/model/catalog.ts';
import { type Blocking, follow } from '../../lib/follow.ts';
import type { Backend, ReadOptions } from '../../rpc/backend.ts';
import { catalogNodeServices, floatingAliased, healthNodeChecks } from '../../rpc/endpoints.ts';
import { isDenied } from '../anti-entropy/messages.ts';
import { type AliasTarget, aliasResult } from './alias.ts';
import { type CheckResult, critical } from './types.ts';

/** The view of local services and checks that alias checks need. */
export interface LocalView {
  /** Checks of this service and of the node. */
  checksFor(serviceId: string): Iterable<HealthCheck>;
  hasService(serviceId: string): boolean;
  /** Calls back after changes that may concern this service or the node. @returns a cancel function */
  onChange(serviceId: string, changed: () => void): () => void;
}

type Report = (result: CheckResult) => void;

const REFRESH_INTERVAL_MS = 60_000;
const REMOTE_MAX_STALE_MS = 15_000;
/** Consecutive failures before an error is reported. */
const REPORTED_ATTEMPTS = 2;
const DEBOUNCE_MS = 50;

/**
 * Watches a local service, updating on every change and at least once a minute.
 *
 * @param watchElsewhere takes over while this agent lacks the service
 * @returns a stop function
 */
export function watchLocalAlias(
  env: Env,
  target: AliasTarget,
  view: LocalView,
  report: Report,
  watchElsewhere?: () => () => void,
): () => void {
  let isStopped = false;
  let isScheduled = false;
  let timer: Timer | undefined;
  let stopElsewhere: (() => void) | undefined;
  const update = () => {
    isScheduled = false;
    if (isStopped) return;
    timer?.cancel();
    timer = env.clock.setTimer(REFRESH_INTERVAL_MS, update);
    if (watchElsewhere !== undefined && !view.hasService(target.serviceId)) {
      stopElsewhere ??= watchElsewhere();
      return;
    }
    stopElsewhere?.();
    stopElsewhere = undefined;
    report(aliasResult(target, view.checksFor(target.serviceId), view.hasService(target.serviceId)));
  };
  // A microtask coalesces changes and avoids re-entering the change notification.
  const schedule = () => {
    if (isScheduled) return;
    isScheduled = true;
    queueMicrotask(update);
  };
  const cancel = view.onChange(target.serviceId, schedule);
  schedule();
  return () => {
    isStopped = true;
    cancel();
    stopElsewhere?.();
    timer?.cancel();
  };
}

export interface RemoteAliasOptions {
  readonly env: Env;
  readonly backend: Backend;
  readonly target: AliasTarget;
  readonly datacenter: string;
  readonly token: () => string;
}

/** Watches a catalog service or node with blocking queries. @returns a stop function */
export function watchRemoteAlias(options: RemoteAliasOptions, report: Report): () => void {
  const controller = new AbortController();
  void follow(options.env, controller.signal, {
    waitMs: REFRESH_INTERVAL_MS,
    gatherMs: DEBOUNCE_MS,
    query: (blocking) => readChecks(options, blocking),
    onReply: ({ result }) => report(result),
    failed: (error, failures) => {
      if (failures >= REPORTED_ATTEMPTS)
        report(critical(`Failure checking aliased node or service: ${messageOf(error)}`));
    },
  });
  return () => controller.abort();
}

/**
 * Watches the target of a floating service's alias check on any node, because the caller chose neither service's
 * agent. The check keeps its status while the servers are unreachable.
 *
 * @param service the ID of the check's own service
 * @returns a stop function
 */
export function watchFloatingAlias(options: RemoteAliasOptions, service: string, report: Report): () => void {
  const { backend, datacenter, env, target, token } = options;
  const controller = new AbortController();
  const args = { node: target.node, service, check: target.ownCheckId };
  void follow(env, controller.signal, {
    waitMs: REFRESH_INTERVAL_MS,
    gatherMs: DEBOUNCE_MS,
    // A stale read could miss a new target, and the resulting failure would release locks.
    query: (blocking) =>
      backend.read(floatingAliased, args, {
        datacenter,
        token: token(),
        consistency: 'default',
        ...blocking,
      }),
    onReply({ value }) {
      if (value === null || controller.signal.aborted) return;
      const [first, second] = value;
      if (second === undefined) report(aliasResult(target, first?.checks ?? [], first !== undefined));
      else report(critical(`Several nodes have service ${target.serviceId}; name one in AliasNode`));
    },
    failed(error) {
      if (!isDenied(error)) return;
      const { output } = aliasResult(target, [], false);
      report(critical(`${output}, and other nodes could not be searched: ${messageOf(error)}`));
    },
  });
  return () => controller.abort();
}

async function readChecks(options: RemoteAliasOptions, blocking: Blocking) {
  const { backend, target, datacenter, token } = options;
  const args = { node: target.node, filter: '' };
  const read: ReadOptions = {
    datacenter,
    token: token(),
    signal: blocking.signal,
    consistency: 'stale',
    maxStaleMs: REMOTE_MAX_STALE_MS,
  };
  const checks = await backend.read(healthNodeChecks, args, { ...read, ...blocking });
  let exists = checks.value.some((check) => check.ServiceID === target.serviceId);
  if (!exists && target.serviceId !== '') {
    const services = await backend.read(catalogNodeServices, args, read);
    exists = services.value !== null && Object.hasOwn(services.value.Services, target.serviceId);
  }
  return { meta: checks.meta, result: aliasResult(target, checks.value, exists) };
}
