/** Applies a placement to the agent's local state and running checks. */

import { isDeepStrictEqual } from 'node:util';
import { messageOf } from '../../../shared/errors.ts';
import { waitOf } from '../../../shared/floating/ttl-waits.ts';
import {
  absentMachineOutput,
  isHomeBound,
  isMachineCheck,
  machineAt,
} from '../../../shared/instances/machine-checks.ts';
import { upgradedCheck } from '../../../shared/instances/stored-definition.ts';
import type { Logger } from '../../../shared/log.ts';
import type { HealthCheck, Service } from '../../../shared/model/catalog.ts';
import type { CheckDefinition } from '../../../shared/model/definitions.ts';
import type { FloatingCheck, FloatingPart, PlacedService, TtlWait } from '../../../shared/model/floating.ts';
import { requirePermitted } from '../../definitions/prepare.ts';
import { isSameRemoval } from '../checks/redefinition.ts';
import { type CheckRecord, type LocalPlacement, sharingOf } from '../local/local-state.ts';
import type { Registry } from '../local/registry.ts';

export interface PlacementOptions {
  readonly registry: Registry;
  readonly nodeName: string;
  readonly advertiseAddress: string;
  readonly enableScriptChecks: boolean;
  readonly enableLocalScriptChecks: boolean;
  readonly log: Logger;
}

/**
 * The generation of an orphan, a floating service of a lost cluster. No placement has this index, so the servers accept
 * no update for an orphan, and every placement supersedes it.
 */
export const ORPHANED = 1;

export function isOrphan(placement: LocalPlacement | undefined): boolean {
  return placement?.generation === ORPHANED;
}

/**
 * Adds or updates a floating service. A newly placed check starts with its catalog status. A check that has
 * run here without interruption keeps its local status, which is more recent.
 */
export function applyPlacement(options: PlacementOptions, placed: PlacedService): void {
  const { registry } = options;
  const { id, generation, since } = placed;
  const floating: LocalPlacement = { id, generation, since, ...sharingOf(placed) };
  const applied = registry.state.placement(id)?.generation ?? generation;
  for (const { checkId, index } of placed.renewals ?? [])
    if (index > applied) registry.renewFloatingCheck(checkId);
  for (const serviceId of registry.state.placedIds(id))
    if (!placed.parts.some(({ service }) => service.ID === serviceId))
      registry.removeFloatingService(serviceId);
  for (const part of placed.parts) {
    const before = registry.state.service(part.service.ID)?.floating;
    applyPart(options, part, floating, before?.id === id && before.since === since, placed.waits);
  }
}

/** Removes a floating service and its sidecar from local state. */
export function removePlacement(registry: Registry, id: string): void {
  for (const serviceId of registry.state.placedIds(id)) registry.removeFloatingService(serviceId);
}

/** @param isContinued the service has been placed on this agent without interruption */
function applyPart(
  options: PlacementOptions,
  part: FloatingPart,
  floating: LocalPlacement,
  isContinued: boolean,
  waits: PlacedService['waits'],
): void {
  const { registry } = options;
  const service = { ...part.service, CreateIndex: 0, ModifyIndex: 0 };
  registry.setFloatingService({
    service,
    token: part.token,
    source: 'api',
    isSidecar: part.isSidecar,
    floating,
  });
  const wanted = new Set(part.checks.map(({ check }) => check.CheckID));
  for (const checkId of registry.state.checkIdsOf(service.ID))
    if (!wanted.has(checkId)) registry.removeFloatingCheck(checkId);
  for (const check of part.checks)
    applyCheck(options, check, service, part.token, isContinued, waitOf(check.check, waits));
}

function applyCheck(
  options: PlacementOptions,
  { check, definition }: FloatingCheck,
  service: Service,
  token: string,
  isContinued: boolean,
  stored: TtlWait,
): void {
  const { registry, nodeName } = options;
  const here = registry.state.check(check.CheckID);
  const before = isContinued && here?.check.ServiceID === service.ID ? here : undefined;
  const current = definition === null ? undefined : upgradedCheck(definition);
  const awaitsMachine =
    isMachineCheck(definition) &&
    // 0.10.0 stored only the output.
    (isHomeBound(definition) ||
      (stored.awaitsMachine ?? check.Output === absentMachineOutput(service.Address))) &&
    machineAt(service.Address) !== machineAt(options.advertiseAddress);
  const problem = awaitsMachine
    ? absentMachineOutput(service.Address)
    : current && unrunnableReason(options, current, check.CheckID);
  const runs = problem === undefined ? current : undefined;
  const wanted: HealthCheck = {
    ...check,
    Node: nodeName,
    Status: before?.check.Status ?? check.Status,
    // The servers set the end of maintenance.
    Output: definition === null ? check.Output : (before?.check.Output ?? check.Output),
    ...(problem !== undefined && { Status: 'critical', Output: problem }),
    ServiceID: service.ID,
    ServiceName: service.Service,
    ServiceTags: service.Tags,
    CreateIndex: 0,
    ModifyIndex: 0,
  };
  const record: CheckRecord = {
    check: wanted,
    definition: runs,
    ...(problem !== undefined && { forbidden: current, awaitsMachine }),
    token: runs?.Token || token,
    source: 'api',
    criticalSinceMs:
      before && isSameRemoval(before.definition ?? {}, runs ?? {}) ? before.criticalSinceMs : undefined,
    awaitedGateway: (before ?? stored).awaitedGateway,
    suspendedStatus: (before ?? stored).suspendedStatus,
    isInterrupted: before?.isInterrupted,
  };
  const restarts = before === undefined || !isDeepStrictEqual(probeOf(before.definition), probeOf(runs));
  const isKnown = wanted.Status === check.Status && wanted.Output === check.Output;
  registry.setFloatingCheck(record, restarts, isKnown);
}

/** Only a remote alias check uses its token. The servers send that of any other only to the caller who has it. */
function probeOf(definition: CheckDefinition | undefined): CheckDefinition | undefined {
  if (definition === undefined || definition.AliasNode) return definition;
  const { Token: _token, ...probe } = definition;
  return probe;
}

/** The output for a check that this agent may not run, or undefined. */
function unrunnableReason(
  options: PlacementOptions,
  definition: CheckDefinition,
  check: string,
): string | undefined {
  try {
    requirePermitted(definition, 'api', options);
    return undefined;
  } catch (error) {
    options.log.warn('cannot run check of a floating service', { check, error: messageOf(error) });
    return `Check cannot run on node ${options.nodeName}: ${messageOf(error)}`;
  }
}
