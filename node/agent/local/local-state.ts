/**
 * The agent's in-memory services and checks, with change notifications for sync, persistence and watchers.
 */

import { LruCache } from '../../../shared/collections/lru-cache.ts';
import { isNewReason } from '../../../shared/health/reason-key.ts';
import { targetOf } from '../../../shared/instances/check-targets.ts';
import type { HealthCheck, Service } from '../../../shared/model/catalog.ts';
import type { CheckDefinition, DefinitionSource } from '../../../shared/model/definitions.ts';
import type { ItemKind } from '../../../shared/model/final-removals.ts';
import type { ListedPlace, PlacedService, PlacementTotals } from '../../../shared/model/floating.ts';
import { maintenanceEndOf } from '../../../shared/model/timed-maintenance.ts';
import type { CheckResult } from '../checks/types.ts';
import { PendingCallers } from './pending-callers.ts';
import { RecentCallers } from './recent-callers.ts';
import { isSameService } from './same.ts';
import { UnsyncedItems } from './unsynced.ts';

export interface ServiceRecord {
  readonly service: Service;
  readonly token: string;
  /** The token from before an edit, until the edit has been synced with the editor's `token`. Not persisted. */
  readonly formerToken?: string;
  readonly source: DefinitionSource;
  /** Created for another service's `connect.sidecar_service`, and removed with that service. */
  readonly isSidecar: boolean;
  /** Set for a floating service placed on this agent. Such services are not persisted locally. */
  readonly floating?: LocalPlacement | undefined;
  /** Set only on the way to and from its file. See `UnsyncedItems`. */
  readonly isUnsynced?: boolean;
}

/** A shorter list of placements is cheap to read in full. */
export const MIN_PLACEMENTS = 64;

/** The placement under which this agent runs a floating service. */
export interface LocalPlacement extends Sharing {
  /** The floating service's ID. For a sidecar, the ID of its parent. */
  readonly id: string;
  /** See `FloatingPlace`. */
  readonly generation: number;
  /** See `PlacedService`. */
  readonly since: number;
}

/** Which other hosts use a placement's IDs. */
export type Sharing = Pick<PlacedService, 'sharesId' | 'sharedChecks' | 'predecessors'>;

export function sharingOf({ predecessors, sharedChecks, sharesId }: Sharing): Sharing {
  return {
    ...(sharesId && { sharesId }),
    ...(sharedChecks && { sharedChecks }),
    ...(predecessors && { predecessors }),
  };
}

/** Whether hosts share the ID of the placement's service, or of this check. */
export function isShared({ sharedChecks, sharesId }: LocalPlacement, kind: ItemKind, id: string): boolean {
  return sharesId === true || (kind === 'check' && sharedChecks?.includes(id) === true);
}

export interface CheckRecord {
  /** The output names a former target, so the next one is synced at once. */
  readonly isRetargeted?: boolean;
  readonly check: HealthCheck;
  /** Undefined for maintenance checks, which are never run. */
  readonly definition: CheckDefinition | undefined;
  /** The definition of a floating check that this agent may not run. */
  readonly forbidden?: CheckDefinition | undefined;
  /** It may not, because only another machine's agent can, and there is none. */
  readonly awaitsMachine?: boolean;
  readonly token: string;
  /** Token of the last TTL update, which may outlive the registering token. Not persisted. */
  readonly updateToken?: string;
  readonly source: DefinitionSource;
  /** Monotonic time of the report that made it critical; undefined when not critical or never reported. */
  readonly criticalSinceMs: number | undefined;
  /** See `CheckResult`. */
  readonly awaitedGateway?: string | undefined;
  readonly suspendedStatus?: CheckResult['suspendedStatus'];
  readonly isInterrupted?: boolean | undefined;
  /** Set only on the way to and from its file. See `UnsyncedItems`. */
  readonly isUnsynced?: boolean;
}

/**
 * `isKnown` means that the catalog already reflects the change. `callerToken` is the token of the request that removed
 * the item, or ''.
 */
export type LocalChange =
  | { readonly kind: 'service-set'; readonly id: string; readonly isKnown: boolean }
  | {
      readonly kind: 'service-removed';
      readonly id: string;
      readonly checkIds: readonly string[];
      readonly isKnown: boolean;
      readonly callerToken: string;
    }
  | {
      readonly kind: 'check-set';
      readonly id: string;
      readonly serviceId: string;
      readonly isKnown: boolean;
    }
  | {
      readonly kind: 'check-reported';
      readonly id: string;
      readonly serviceId: string;
      /** Only the output changed, and its sync may be deferred. */
      readonly outputOnly: boolean;
      /** The check keeps failing, but for another reason. */
      readonly hasNewReason?: true;
    }
  | {
      readonly kind: 'check-removed';
      readonly id: string;
      readonly serviceId: string;
      readonly isKnown: boolean;
      readonly callerToken: string;
    };

const MAX_REAPED = 10_000;

/**
 * Invariants: every service check has its service here. `#services` and `#checks` hold exactly the objects of
 * the records, and `#placed` exactly the floating services. Objects are replaced, never mutated, so readers
 * may retain them.
 */
export class LocalState {
  /** Damaged files whose check ID is unknown, until the first comparison with the catalog. */
  readonly unlabelledCheckFiles: string[] = [];
  /** The IDs that `DeregisterCriticalServiceAfter` has removed, until they are registered again. */
  readonly reaped = new LruCache<string, true>(MAX_REAPED);
  readonly unsynced = new UnsyncedItems();
  readonly callers = new PendingCallers();
  readonly recentCallers = new RecentCallers();
  readonly #services = new Map<string, Service>();
  readonly #checks = new Map<string, HealthCheck>();
  readonly #serviceRecords = new Map<string, ServiceRecord>();
  readonly #checkRecords = new Map<string, CheckRecord>();
  /** Check IDs by service ID, '' for the node's. */
  readonly #checkIds = new Map<string, Set<string>>();
  /** Local service IDs by floating service ID. */
  readonly #placed = new Map<string, Set<string>>();
  #generationSum = 0;
  readonly #serviceSpellings = new Spellings();
  readonly #checkSpellings = new Spellings();
  readonly #listeners = new Set<(change: LocalChange) => void>();
  readonly #serviceWatchers = new Map<string, Set<() => void>>();

  services(): ReadonlyMap<string, Service> {
    return this.#services;
  }

  checks(): ReadonlyMap<string, HealthCheck> {
    return this.#checks;
  }

  service(id: string): ServiceRecord | undefined {
    return this.#serviceRecords.get(id);
  }

  check(id: string): CheckRecord | undefined {
    return this.#checkRecords.get(id);
  }

  get hasPlacements(): boolean {
    return this.#placed.size > 0;
  }

  /** Equal to the servers' totals while this agent has exactly its placements. */
  get placementTotals(): PlacementTotals {
    return { count: this.#placed.size, generationSum: this.#generationSum };
  }

  placement(floatingId: string): LocalPlacement | undefined {
    const floating = this.#serviceRecords.get(floatingId)?.floating;
    return floating?.id === floatingId ? floating : undefined;
  }

  /** The placements of the floating services on this agent. */
  *placements(): Iterable<LocalPlacement> {
    for (const [serviceId] of this.#placed.values()) {
      const floating = serviceId === undefined ? undefined : this.#serviceRecords.get(serviceId)?.floating;
      if (floating !== undefined) yield floating;
    }
  }

  /** Removes none, because the list may come from a lagging server. Triggers no sync. */
  addSharedChecks({ generation, id, sharedChecks }: ListedPlace): void {
    if (sharedChecks === undefined) return;
    const before = this.placement(id);
    if (before?.generation !== generation) return;
    const floating = {
      ...before,
      sharedChecks: [...new Set([...(before.sharedChecks ?? []), ...sharedChecks])],
    };
    for (const serviceId of this.placedIds(id)) {
      const record = this.#serviceRecords.get(serviceId);
      if (record !== undefined) this.#serviceRecords.set(serviceId, { ...record, floating });
    }
  }

  /** The local IDs of a floating service and its sidecar. */
  placedIds(floatingId: string): readonly string[] {
    return [...(this.#placed.get(floatingId) ?? [])];
  }

  /** The services that share a catalog entry with this ID, because the catalog ignores case. */
  servicesLike(id: string): readonly Service[] {
    return this.#serviceSpellings.of(id).flatMap((each) => this.#services.get(each) ?? []);
  }

  checksLike(id: string): readonly HealthCheck[] {
    return this.#checkSpellings.of(id).flatMap((each) => this.#checks.get(each) ?? []);
  }

  setUpdateToken(checkId: string, updateToken: string): void {
    const record = this.#checkRecords.get(checkId);
    if (record !== undefined && (record.updateToken ?? record.token) !== updateToken)
      this.#checkRecords.set(checkId, { ...record, updateToken });
  }

  /** Replaces records that differ in their tokens only, without triggering a sync. */
  setTokens(service: ServiceRecord, checks: readonly CheckRecord[]): void {
    this.#serviceRecords.set(service.service.ID, service);
    for (const record of checks) this.#checkRecords.set(record.check.CheckID, record);
  }

  serviceRecords(): Iterable<[string, ServiceRecord]> {
    return this.#serviceRecords;
  }

  /** The service that a check belongs to, or undefined for a node check. */
  serviceOfCheck(checkId: string): ServiceRecord | undefined {
    const check = this.#checks.get(checkId);
    return check === undefined ? undefined : this.#serviceRecords.get(check.ServiceID);
  }

  /** Whether the servers have acknowledged this registration before. An item from a configuration file always counts as new. */
  isRepeated(kind: ItemKind, id: string): boolean {
    const record = kind === 'service' ? this.service(id) : this.check(id);
    return record?.source === 'api' && this.unsynced.get(kind, id) === undefined;
  }

  /** Undefined unless the check belongs to a floating service. */
  floatingCheck(checkId: string): CheckRecord | undefined {
    return this.serviceOfCheck(checkId)?.floating === undefined ? undefined : this.check(checkId);
  }

  checkRecords(): Iterable<[string, CheckRecord]> {
    return this.#checkRecords;
  }

  /** Checks of one service, or of the node when ''. */
  checkIdsOf(serviceId: string): readonly string[] {
    return [...(this.#checkIds.get(serviceId) ?? [])];
  }

  /** Calls back for every change, after it took effect. @returns a cancel function */
  onChange(listener: (change: LocalChange) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Calls back once when the service changes or is removed. @returns a cancel function */
  onServiceChange(serviceId: string, changed: () => void): () => void {
    const watchers = this.#serviceWatchers.get(serviceId) ?? new Set();
    this.#serviceWatchers.set(serviceId, watchers);
    watchers.add(changed);
    return () => {
      watchers.delete(changed);
      if (watchers.size === 0 && this.#serviceWatchers.get(serviceId) === watchers)
        this.#serviceWatchers.delete(serviceId);
    };
  }

  /** Adds or replaces. Checks that the service keeps get its new name and tags. */
  setService(record: ServiceRecord, isKnown = false): void {
    const id = record.service.ID;
    const before = this.#services.get(id);
    this.#unlinkPlaced(id);
    this.#services.set(id, record.service);
    this.#serviceRecords.set(id, record);
    this.#serviceSpellings.add(id);
    this.reaped.delete(id);
    if (record.floating !== undefined) this.#linkPlaced(id, record.floating);
    this.#emit({ kind: 'service-set', id, isKnown });
    for (const checkId of this.checkIdsOf(id)) this.#renameService(checkId, record.service, isKnown);
    if (before === undefined || !isSameService(before, record.service)) this.#wakeServiceWatchers(id);
  }

  /** Adopts tags from the catalog without triggering a sync. */
  adoptTags(serviceId: string, tags: readonly string[]): void {
    const record = this.#serviceRecords.get(serviceId);
    if (record === undefined) return;
    const service = { ...record.service, Tags: [...tags] };
    this.#services.set(serviceId, service);
    this.#serviceRecords.set(serviceId, { ...record, service });
    this.#wakeServiceWatchers(serviceId);
  }

  /** Removes it with its checks. @returns the checks' IDs, or undefined when there is no such service */
  removeService(id: string, isKnown = false, callerToken = ''): readonly string[] | undefined {
    this.#unlinkPlaced(id);
    if (!this.#serviceRecords.delete(id)) return undefined;
    this.#services.delete(id);
    this.#serviceSpellings.delete(id);
    const checkIds = this.checkIdsOf(id);
    for (const checkId of checkIds) {
      this.#checks.delete(checkId);
      this.#checkSpellings.delete(checkId);
      this.#checkRecords.delete(checkId);
      this.recentCallers.forget(checkId);
    }
    this.#checkIds.delete(id);
    this.#emit({ kind: 'service-removed', id, checkIds, isKnown, callerToken });
    this.#wakeServiceWatchers(id);
    return checkIds;
  }

  /** Adds or replaces a check. Its service must be registered. */
  setCheck(record: CheckRecord, isKnown = false): void {
    const { CheckID: id, ServiceID: serviceId } = record.check;
    const before = this.#checks.get(id);
    if (before !== undefined && before.ServiceID !== serviceId) this.#unlink(id, before.ServiceID);
    const ids = this.#checkIds.get(serviceId) ?? new Set();
    this.#checkIds.set(serviceId, ids.add(id));
    this.#checkSpellings.add(id);
    const former = this.#checkRecords.get(id) ?? record;
    const isRetargeted =
      former.isRetargeted || targetOf(former.definition ?? {}) !== targetOf(record.definition ?? {});
    this.#replaceCheck(isRetargeted ? { ...record, isRetargeted } : record);
    this.#emit({ kind: 'check-set', id, serviceId, isKnown });
  }

  /** @returns whether the check existed */
  removeCheck(id: string, isKnown = false, callerToken = ''): boolean {
    const record = this.#checkRecords.get(id);
    if (record === undefined) return false;
    const serviceId = record.check.ServiceID;
    this.#checkRecords.delete(id);
    this.recentCallers.forget(id);
    this.#checks.delete(id);
    this.#checkSpellings.delete(id);
    this.#unlink(id, serviceId);
    this.#emit({ kind: 'check-removed', id, serviceId, isKnown, callerToken });
    return true;
  }

  /** Starts or stops the removal delay, which no listener observes. */
  setCriticalSince(checkId: string, criticalSinceMs: number | undefined): void {
    const record = this.#checkRecords.get(checkId);
    if (record !== undefined && record.criticalSinceMs !== criticalSinceMs)
      this.#checkRecords.set(checkId, { ...record, criticalSinceMs });
  }

  /** Records a result. If status and output are unchanged, only `criticalSinceMs` may be updated. */
  report(checkId: string, result: CheckResult, nowMs: number): void {
    const record = this.#checkRecords.get(checkId);
    if (record === undefined) return;
    const { check } = record;
    const criticalSinceMs = result.status === 'critical' ? (record.criticalSinceMs ?? nowMs) : undefined;
    if (check.Status === result.status && check.Output === result.output) {
      this.setCriticalSince(checkId, criticalSinceMs);
      return;
    }
    const changed = { ...check, Status: result.status, Output: result.output };
    const { awaitedGateway, isInterrupted, suspendedStatus } = result;
    this.#replaceCheck({
      ...record,
      check: changed,
      criticalSinceMs,
      awaitedGateway,
      isInterrupted,
      suspendedStatus,
      ...(record.isRetargeted && { isRetargeted: false }),
    });
    // Checks start out critical, so a first failure changes nothing but the output.
    const isFirstFailure = check.Output === '' && result.status !== 'passing';
    const changesCurrency =
      (record.awaitedGateway === undefined) !== (awaitedGateway === undefined) ||
      record.suspendedStatus !== suspendedStatus;
    // The error of a probe that was in flight when its target stopped would hide the lasting one.
    const isLasting = check.Status === 'critical' && record.isInterrupted && !isInterrupted;
    const isOutdated = isLasting || record.isRetargeted;
    const outputOnly = check.Status === result.status && !isFirstFailure && !changesCurrency && !isOutdated;
    const hasNewReason =
      outputOnly && result.status !== 'passing' && isNewReason(check.Output, result.output);
    this.#emit({
      kind: 'check-reported',
      id: checkId,
      serviceId: check.ServiceID,
      outputOnly,
      ...(hasNewReason && { hasNewReason }),
    });
  }

  #renameService(checkId: string, service: Service, isKnown: boolean): void {
    const record = this.#checkRecords.get(checkId);
    if (record === undefined) return;
    const { check } = record;
    if (check.ServiceName === service.Service && isSameList(check.ServiceTags, service.Tags)) return;
    this.#replaceCheck({
      ...record,
      check: { ...check, ServiceName: service.Service, ServiceTags: service.Tags },
    });
    this.#emit({ kind: 'check-set', id: checkId, serviceId: service.ID, isKnown });
  }

  #replaceCheck(record: CheckRecord): void {
    this.#checks.set(record.check.CheckID, record.check);
    this.#checkRecords.set(record.check.CheckID, record);
  }

  #unlink(checkId: string, serviceId: string): void {
    const ids = this.#checkIds.get(serviceId);
    ids?.delete(checkId);
    if (ids?.size === 0) this.#checkIds.delete(serviceId);
  }

  #linkPlaced(serviceId: string, { id, generation }: LocalPlacement): void {
    const ids = this.#placed.get(id) ?? new Set();
    this.#placed.set(id, ids.add(serviceId));
    if (serviceId === id) this.#generationSum += generation;
  }

  #unlinkPlaced(serviceId: string): void {
    const floatingId = this.#serviceRecords.get(serviceId)?.floating?.id;
    if (floatingId === undefined) return;
    this.#generationSum -= this.placement(serviceId)?.generation ?? 0;
    const ids = this.#placed.get(floatingId);
    ids?.delete(serviceId);
    if (ids?.size === 0) this.#placed.delete(floatingId);
  }

  #emit(change: LocalChange): void {
    if (change.kind !== 'check-reported')
      this.callers.forget('serviceId' in change ? 'check' : 'service', change.id);
    for (const listener of this.#listeners) listener(change);
  }

  #wakeServiceWatchers(serviceId: string): void {
    const watchers = this.#serviceWatchers.get(serviceId);
    if (watchers === undefined) return;
    this.#serviceWatchers.delete(serviceId);
    for (const changed of watchers) changed();
  }
}

/** Finds IDs regardless of case. Lower-case IDs, the usual ones, take no memory. */
class Spellings {
  readonly #byLowerCase = new Map<string, Set<string>>();

  /** The lower-case form, and every other spelling that was added. */
  of(id: string): readonly string[] {
    const key = id.toLowerCase();
    return [key, ...(this.#byLowerCase.get(key) ?? [])];
  }

  add(id: string): void {
    const key = id.toLowerCase();
    if (key !== id) this.#byLowerCase.set(key, (this.#byLowerCase.get(key) ?? new Set<string>()).add(id));
  }

  delete(id: string): void {
    const key = id.toLowerCase();
    const ids = this.#byLowerCase.get(key);
    if (ids?.delete(id) && ids.size === 0) this.#byLowerCase.delete(key);
  }
}

function isSameList(a: readonly string[] | null, b: readonly string[] | null): boolean {
  const left = a ?? [];
  const right = b ?? [];
  return left.length === right.length && left.every((item, at) => item === right[at]);
}

/** The time at which a maintenance check ends. A check with a definition gets its output from outside, whatever its ID. */
export function endOf(record: CheckRecord | undefined): string | undefined {
  return record?.definition === undefined ? maintenanceEndOf(record?.check) : undefined;
}
