/** Applies each change to local services and checks to memory, the check runner and the persisted files. */

import { messageOf } from '../../../shared/errors.ts';
import { formatDurationMs, NS_PER_MS } from '../../../shared/formats/durations.ts';
import type { HealthCheck, Service } from '../../../shared/model/catalog.ts';
import type { DefinitionSource } from '../../../shared/model/definitions.ts';
import { explainsFailures } from '../../../shared/model/instance-state.ts';
import { type PrepareContext, type PreparedService, requirePermitted } from '../../definitions/prepare.ts';
import type { BuiltCheck } from '../../definitions/registration.ts';
import { outputLimit } from '../checks/kinds.ts';
import { truncateTtlOutput } from '../checks/output-buffer.ts';
import { MIN_DEREGISTER_AFTER_MS } from '../checks/reaper.ts';
import type { CheckResult } from '../checks/types.ts';
import { type CheckReview, type CheckRunner, createCheckRunner } from './check-runner.ts';
import { filesWithoutPlaceholder, isPlaceholder, placeholdersFor } from './damaged-checks.ts';
import { dnsNameWarnings } from './dns-names.ts';
import { withTokenRestored } from './edit-tokens.ts';
import {
  isSameCheckRecord,
  isSameServiceRecord,
  prepareContext,
  prepareFileDefinitions,
} from './file-definitions.ts';
import {
  type CheckRecord,
  endOf,
  type LocalPlacement,
  LocalState,
  type ServiceRecord,
} from './local-state.ts';
import type { TtlState } from './persisted-form.ts';
import { createPersistence, NO_PERSISTENCE, type Persisted, type Persistence } from './persistence.ts';
import type { Definitions, LocalAgentOptions } from './types.ts';
import type { Unsynced } from './unsynced.ts';

/** Persisted TTL states by check ID. Undefined after startup. */
type TtlStates = ReadonlyMap<string, TtlState> | undefined;

/**
 * Invariant: a check runs exactly while it is in `state`. In-memory changes complete within one event loop
 * turn.
 */
export class Registry {
  readonly state = new LocalState();
  readonly persistence: Persistence;
  readonly runner: CheckRunner;
  readonly #options: LocalAgentOptions;
  #discardOutput: boolean;

  constructor(options: LocalAgentOptions, review: CheckReview) {
    const { dataDir, env, log, manifest } = options;
    this.#options = options;
    this.#discardOutput = options.discardCheckOutput;
    this.persistence =
      dataDir === undefined ? NO_PERSISTENCE : createPersistence(dataDir, env.clock, log, manifest);
    this.runner = createCheckRunner(
      options,
      this.state,
      (checkId, result) => this.report(checkId, result),
      review,
    );
  }

  get discardsOutput(): boolean {
    return this.#discardOutput;
  }

  setDiscardOutput(discard: boolean): void {
    this.#discardOutput = discard;
  }

  report(checkId: string, result: CheckResult): void {
    const retained = this.#discardOutput ? this.#withoutOutput(checkId, result) : result;
    this.state.report(checkId, retained, this.#options.env.clock.monotonicMs());
  }

  /** A constant text marks the failures that would otherwise look like a check without a result. */
  #withoutOutput(checkId: string, result: CheckResult): CheckResult {
    const { awaitedGateway, status, suspendedStatus } = result;
    // These outputs are the agent's own, and mark a status that is not current.
    if (awaitedGateway !== undefined || suspendedStatus !== undefined) return result;
    const check = this.state.check(checkId)?.check;
    const isAmbiguous = status === 'critical' && check !== undefined && explainsFailures(check);
    return { status, output: isAmbiguous ? 'Output discarded' : '' };
  }

  /** Applies a heartbeat to a TTL check. @param admits returns false to renew the TTL without changing the status */
  renewTtl(checkId: string, { output, status }: CheckResult, admits: (result: CheckResult) => boolean): void {
    const definition = this.state.check(checkId)?.definition;
    if (definition?.TTL === undefined) return;
    const truncated = truncateTtlOutput(output, outputLimit(definition, this.#options.checkOutputMaxSize));
    this.#options.log.debug('Check status updated', { check: checkId, status });
    this.runner.renewTtl(checkId, truncated);
    const result = { status, output: truncated };
    if (admits(result)) this.report(checkId, result);
    if (this.state.serviceOfCheck(checkId)?.floating === undefined)
      this.persistence.saveTtlState(
        checkId,
        status,
        truncated,
        definition.TTL / NS_PER_MS,
        this.state.recentCallers.of(checkId),
      );
  }

  prepareContext(): PrepareContext {
    return prepareContext(this.#options, this.state);
  }

  applyService(prepared: PreparedService, source: DefinitionSource, ttlStates: TtlStates): void {
    const { checks, ...record } = prepared;
    for (const warning of dnsNameWarnings(record.service))
      this.#options.log.warn(warning.message, warning.fields);
    this.state.setService({ ...record, source });
    for (const built of checks) this.applyCheck(built, source, ttlStates);
  }

  /** Gives a synced edit the service's former token, unless the service has changed again. Never rejects. */
  async finishEdit(
    edited: ServiceRecord,
    checkIds: readonly string[],
    isFormerAccepted: boolean,
  ): Promise<void> {
    const { ID: id } = edited.service;
    if (this.state.service(id) !== edited) return;
    const own = checkIds
      .flatMap((checkId) => this.state.check(checkId) ?? [])
      .filter(({ check }) => check.ServiceID === id);
    const { service, checks } = withTokenRestored(edited, own, isFormerAccepted);
    this.state.setTokens(service, checks);
    if (!isFormerAccepted) return;
    try {
      await Promise.all([
        this.persistence.saveService(service),
        ...this.saveChecks(checks.map(({ check }) => check.CheckID)),
      ]);
    } catch (error) {
      this.#options.log.error('failed to persist definition', { service: id, error: messageOf(error) });
    }
  }

  /** An existing check keeps its status and output. A TTL check may restore them from disk. */
  applyCheck({ check, definition }: BuiltCheck, source: DefinitionSource, ttlStates: TtlStates): void {
    const existing = this.state.check(check.CheckID);
    const { check: before, suspendedStatus } = (isPlaceholder(existing) ? undefined : existing) ?? {};
    const left = definition.TTL !== undefined ? ttlStates?.get(check.CheckID) : undefined;
    this.setCheck({
      check: {
        ...check,
        Status: before?.Status ?? left?.status ?? check.Status,
        Output: before?.Output ?? left?.output ?? '',
      },
      definition,
      token: definition.Token ?? '',
      source,
      criticalSinceMs: undefined,
      suspendedStatus,
    });
  }

  setCheck(record: CheckRecord): void {
    const { CheckID: id } = record.check;
    this.state.setCheck(record);
    if (record.definition === undefined) return;
    const afterMs = (record.definition.DeregisterCriticalServiceAfter ?? 0) / NS_PER_MS;
    if (afterMs > 0 && afterMs < MIN_DEREGISTER_AFTER_MS)
      this.#options.log.warn('check has deregister interval below minimum', {
        check: id,
        minimum_interval: formatDurationMs(MIN_DEREGISTER_AFTER_MS),
      });
    this.runner.start(id, record.definition);
  }

  /** Removes a service and its checks. @returns the pending file removals */
  removeService(serviceId: string, callerToken = ''): Promise<void>[] {
    if (this.state.service(serviceId)?.floating !== undefined) {
      this.removeFloatingService(serviceId);
      return [];
    }
    const checkIds = this.state.removeService(serviceId, false, callerToken) ?? [];
    this.state.unsynced.delete('service', serviceId);
    for (const id of checkIds) {
      this.runner.stop(id);
      this.state.unsynced.delete('check', id);
    }
    return [
      this.persistence.removeService(serviceId),
      ...checkIds.map((id) => this.persistence.removeCheck(id)),
    ];
  }

  /** Sets a floating service, which is already in the catalog and is not persisted locally. */
  setFloatingService(record: ServiceRecord & { readonly floating: LocalPlacement }): void {
    this.state.setService(record, true);
  }

  /**
   * @param restarts whether to restart the check
   * @param isKnown whether the catalog already has this status
   */
  setFloatingCheck(record: CheckRecord, restarts: boolean, isKnown: boolean): void {
    const { CheckID: id, Output, Status } = record.check;
    const hasRunElsewhere = this.state.check(id) === undefined && Output !== '';
    this.state.setCheck(record, isKnown);
    // The new generation may be another host's.
    this.state.recentCallers.forget(id);
    if (!restarts) return;
    if (record.definition === undefined) this.runner.stop(id);
    else this.runner.start(id, record.definition, hasRunElsewhere ? Status : undefined);
  }

  /** Restarts the TTL and removal delay of a check that was registered again. Its status and probes stay. */
  renewFloatingCheck(checkId: string): void {
    const definition = this.state.floatingCheck(checkId)?.definition;
    if (definition === undefined) return;
    this.state.setCriticalSince(checkId, undefined);
    this.runner.renew(checkId, definition);
  }

  /** Removes a floating service without a sync, since the catalog was updated first. */
  removeFloatingService(serviceId: string): void {
    for (const id of this.state.removeService(serviceId, true) ?? []) this.runner.stop(id);
  }

  removeFloatingCheck(checkId: string): void {
    this.runner.stop(checkId);
    this.state.removeCheck(checkId, true);
  }

  removeCheck(checkId: string, callerToken = ''): Promise<void>[] {
    this.runner.stop(checkId);
    this.state.unsynced.delete('check', checkId);
    return this.state.removeCheck(checkId, false, callerToken) ? [this.persistence.removeCheck(checkId)] : [];
  }

  /** Like `removeService`, but only logs a failed file removal. */
  forgetService(serviceId: string): void {
    for (const removal of this.removeService(serviceId)) this.#forget(removal);
  }

  forgetCheck(checkId: string): void {
    for (const removal of this.removeCheck(checkId)) this.#forget(removal);
  }

  saveService(prepared: PreparedService): Promise<void>[] {
    const record = this.state.service(prepared.service.ID);
    if (record === undefined || record.source === 'file') return [];
    const checkIds = prepared.checks.map((built) => built.check.CheckID);
    return [this.persistence.saveService(record), ...this.saveChecks(checkIds)];
  }

  saveChecks(checkIds: readonly string[]): Promise<void>[] {
    const records = checkIds.map((id) => this.state.check(id)).filter((record) => record !== undefined);
    return records
      .filter(({ source }) => source !== 'file')
      .map((record) => this.persistence.saveCheck(record));
  }

  /** Notes in their files which of these items the servers have not acknowledged. Never rejects. */
  async saveUnsynced(serviceIds: readonly string[], checkIds: readonly string[]): Promise<void> {
    const { unsynced } = this.state;
    const items = [
      ...serviceIds.flatMap((id) => unsynced.get('service', id) ?? []),
      ...checkIds.flatMap((id) => unsynced.get('check', id) ?? []),
    ];
    await Promise.all(items.map((item) => this.#saveSyncState(item, true)));
  }

  /** Ignores an item that has been registered again since it was sent. */
  acknowledge(item: Unsynced): void {
    if (this.state.unsynced.get(item.kind, item.id) !== item) return;
    this.state.unsynced.delete(item.kind, item.id);
    if (item.isOnDisk) void this.#saveSyncState(item, false);
  }

  async #saveSyncState(item: Unsynced, isUnsynced: boolean): Promise<void> {
    item.isOnDisk = isUnsynced;
    const record = item.kind === 'service' ? this.state.service(item.id) : this.state.check(item.id);
    if (record?.source !== 'api') return;
    try {
      if ('check' in record) await this.persistence.saveCheck({ ...record, isUnsynced });
      else if (record.floating === undefined) await this.persistence.saveService({ ...record, isUnsynced });
    } catch (error) {
      this.#options.log.error('failed to persist definition', {
        [item.kind]: item.id,
        error: messageOf(error),
      });
    }
  }

  /** All or nothing: every definition is prepared before the first is applied. Unchanged ones are left running. */
  replaceFileDefinitions(definitions: Definitions, ttlStates: TtlStates): void {
    const wanted = prepareFileDefinitions(definitions, this.state, this.prepareContext());
    for (const [id, record] of [...this.state.serviceRecords()])
      if (record.source === 'file' && !wanted.services.has(id)) this.forgetService(id);
    for (const [id, record] of [...this.state.checkRecords()])
      if (record.source === 'file' && !wanted.checks.has(id)) this.forgetCheck(id);
    for (const [id, prepared] of wanted.services) {
      const record = this.state.service(id);
      if (record?.source === 'api') this.#forget(this.persistence.removeService(id));
      if (!isSameServiceRecord(record, prepared))
        this.applyService({ ...prepared, checks: [] }, 'file', ttlStates);
    }
    for (const [id, built] of wanted.checks) {
      const record = this.state.check(id);
      if (record?.source === 'api') this.#forget(this.persistence.removeCheck(id));
      if (!isSameCheckRecord(record, built)) this.applyCheck(built, 'file', ttlStates);
    }
  }

  /** Config file definitions override persisted ones with the same ID, whose files are deleted. */
  restore(persisted: Persisted): void {
    const { log } = this.#options;
    for (const { isUnsynced, ...record } of persisted.services) {
      const { ID: id } = record.service;
      if (this.state.service(id) !== undefined) {
        log.debug('service exists, not restoring from file', { service: id });
        this.#forget(this.persistence.removeService(id));
        continue;
      }
      if (isUnsynced) this.state.unsynced.add('service', id, true);
      this.state.setService(record);
      log.debug('restored service definition from file', { service: id });
    }
    const placeholders = placeholdersFor(persisted.damagedChecks, new Map(this.state.serviceRecords()));
    this.state.unlabelledCheckFiles.push(...filesWithoutPlaceholder(persisted.damagedChecks, placeholders));
    for (const record of [...persisted.checks, ...placeholders]) this.#restoreCheck(record, persisted);
    for (const [checkId, callers] of persisted.callers)
      if (this.state.check(checkId)) for (const each of callers) this.state.recentCallers.add(checkId, each);
      else if (!persisted.hasDamagedServices) this.#forget(this.persistence.removeTtlState(checkId));
  }

  #restoreCheck({ isUnsynced, ...record }: CheckRecord, persisted: Persisted): void {
    const { log, nodeName } = this.#options;
    const { CheckID: id, ServiceID: serviceId } = record.check;
    if (this.state.check(id) !== undefined) {
      log.debug('check exists, not restoring from file', { check: id });
      this.#forget(this.persistence.removeCheck(id));
      return;
    }
    const service = this.state.services().get(serviceId);
    const problem = this.#restoreProblem(record, service);
    if (problem !== undefined) {
      log.warn('Failed to restore check', { check: id, error: problem });
      if (!persisted.hasDamagedServices) this.#forget(this.persistence.removeCheck(id));
      return;
    }
    const left = record.definition === undefined ? undefined : persisted.ttlStates.get(id);
    const check: HealthCheck = {
      ...record.check,
      Node: nodeName,
      ServiceName: service?.Service ?? '',
      ServiceTags: service?.Tags ?? null,
      // Critical until proven otherwise: a restart must not put a service into rotation that went down meanwhile.
      Status: left?.status ?? 'critical',
      Output: isPlaceholder(record) || endOf(record) ? record.check.Output : (left?.output ?? ''),
    };
    if (isUnsynced) this.state.unsynced.add('check', id, true);
    this.setCheck({ ...record, check });
    log.debug('restored health check from file', { check: id });
  }

  #restoreProblem(record: CheckRecord, service: Service | undefined): string | undefined {
    const { ServiceID: serviceId } = record.check;
    if (serviceId !== '' && service === undefined)
      return `ServiceID ${JSON.stringify(serviceId)} does not exist`;
    if (record.definition === undefined) return undefined;
    try {
      requirePermitted(record.definition, record.source, this.#options);
      return undefined;
    } catch (error) {
      return messageOf(error);
    }
  }

  /** For removals that are not awaited. A leftover file is restored or superseded at the next start. */
  #forget(removal: Promise<void>): void {
    removal.catch((error) =>
      this.#options.log.error('failed to remove persisted definition', { error: messageOf(error) }),
    );
  }
}
