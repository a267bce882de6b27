/** Applies an agent's report of check results, which changes no definition. */

import { isSameData } from '../../../shared/collections/same-data.ts';
import { BLANK_CHECK, type HealthCheck, NO_INDEXES } from '../../../shared/model/catalog.ts';
import type { CheckReport, CheckReportOutcome } from '../../../shared/model/check-report.ts';
import { isMaintenanceCheck } from '../../../shared/model/instance-state.ts';
import { withoutEndField } from '../../../shared/model/timed-maintenance.ts';
import type { Steps } from '../../lib/steps.ts';
import { BULK_THRESHOLD, type Change } from '../change.ts';
import { clusterLevel } from '../cluster-level.ts';
import { compoundKey, nameKey } from '../collections/byte-text.ts';
import type { InstanceRecord } from '../records.ts';
import type { Tables } from '../tables.ts';
import {
  type CheckRegistration,
  checkRecord,
  type ServiceRegistration,
  serviceRecord,
} from './catalog-records.ts';
import { isBulkCheckChange } from './catalog-writes.ts';
import { CRITICAL, ensureCheck, PASSING, SERF_HEALTH } from './checks.ts';
import { placedHere } from './floating-records.ts';

type Result = Pick<HealthCheck, 'Status' | 'Output' | 'MaintenanceEnd'>;

const NOT_APPLIED: CheckReportOutcome = { IsInSync: false, StandIn: null };

/**
 * Updates the reported checks that the catalog has for the same node and service. If it lacks some of an instance's
 * checks, another one shows their worst result, so that the instance is never healthier than at its agent.
 */
export function* reportChecks(change: Change, report: CheckReport): Steps<CheckReportOutcome> {
  const { tables } = change;
  const nodeKey = nameKey(report.Node);
  const instance = report.Service === null ? undefined : reportedInstance(tables, nodeKey, report.Service);
  if (report.Service !== null && instance === undefined) return NOT_APPLIED;
  const results = new Map<HealthCheck, Result>();
  const missing: CheckRegistration[] = [];
  let isInSync = report.Service === null || (instance !== undefined && hasService(instance, report.Service));
  for (const check of report.Checks) {
    const held = tables.checks.get(compoundKey(nodeKey, nameKey(check.CheckID)));
    if (held === undefined || held.ServiceID !== (instance?.service.ID ?? '')) {
      missing.push(check);
      continue;
    }
    const wanted = checkRecord(check, instance?.service, held.Node, held);
    const { Status, Output, MaintenanceEnd } = wanted;
    const result = { Status, Output, ...(MaintenanceEnd && { MaintenanceEnd }) };
    results.set(held, result);
    isInSync &&= isSameData({ ...withoutEndField(held), ...result, ServiceTags: wanted.ServiceTags }, wanted);
  }
  const standIn =
    missing.length === 0
      ? undefined
      : (standInOf(instance, results) ?? (instance && newStandIn(tables, report.Node, instance, missing)));
  const shown = standIn && worstResult(results.get(standIn), missing);
  if (standIn !== undefined && shown !== undefined) results.set(standIn, shown);
  for (const [held, result] of results) {
    yield* ensureCheck(change, { ...withoutEndField(held), ...result });
    yield;
  }
  return {
    IsInSync: isInSync && missing.length === 0,
    StandIn: standIn === undefined || shown === undefined ? null : { CheckID: standIn.CheckID, ...shown },
  };
}

/** Whether the report affects enough records to need incremental apply. */
export function isBulkReport(tables: Tables, { Checks, Node, Service }: CheckReport): boolean {
  const nodeKey = nameKey(Node);
  const held = (Service && reportedInstance(tables, nodeKey, Service)?.checks) ?? [];
  return (
    Checks.length > BULK_THRESHOLD ||
    (Service === null ? Checks : held).some((check) => isBulkCheckChange(tables, nodeKey, check, true))
  );
}

/**
 * The name must match too, because the agent has authorized its callers for that name only. A floating service takes
 * only updates that are fenced by its placement.
 */
function reportedInstance(
  tables: Tables,
  nodeKey: string,
  { ID, Service }: ServiceRegistration,
): InstanceRecord | undefined {
  const instance = tables.instances.get(compoundKey(nodeKey, nameKey(ID)));
  return instance?.service.Service === Service && placedHere(tables, nodeKey, ID) === undefined
    ? instance
    : undefined;
}

function hasService({ service }: InstanceRecord, reported: ServiceRegistration): boolean {
  const { Tags } = service.EnableTagOverride ? service : reported;
  return isSameData(serviceRecord({ ...reported, Tags }, NO_INDEXES), { ...service, ...NO_INDEXES });
}

/** Prefers a check that the agent still has, so that it can deregister the others. */
function standInOf(
  instance: InstanceRecord | undefined,
  reported: ReadonlyMap<HealthCheck, Result>,
): HealthCheck | undefined {
  const candidates = instance?.checks.filter((check) => !isMaintenanceCheck(check)) ?? [];
  return candidates.find((check) => reported.has(check)) ?? candidates[0];
}

/** Borrows a missing check's ID, so that the agent neither removes it nor needs another token to update it. */
function newStandIn(
  tables: Tables,
  Node: string,
  { nodeKey, service }: InstanceRecord,
  missing: readonly CheckRegistration[],
): HealthCheck | undefined {
  if (clusterLevel(tables) < 7 || missing.every(({ Status }) => Status === PASSING)) return undefined;
  const isFree = (key: string) =>
    !['', SERF_HEALTH].includes(key) &&
    !tables.checks.get(compoundKey(nodeKey, key)) &&
    !tables.floatingByCheck.get(key);
  const CheckID = missing.find(
    (check) =>
      !isMaintenanceCheck({ CheckID: check.CheckID.toLowerCase() }) && isFree(nameKey(check.CheckID)),
  )?.CheckID;
  return CheckID === undefined
    ? undefined
    : checkRecord({ ...BLANK_CHECK, CheckID, Name: CheckID }, service, Node, NO_INDEXES);
}

/** The stand-in's own result wins a tie. */
function worstResult(own: Result | undefined, missing: readonly CheckRegistration[]): Result | undefined {
  const results = missing.map(({ CheckID, Notes, Output, Status }) => ({
    Status: Status || CRITICAL,
    Output: `Result of check ${JSON.stringify(CheckID)}, which the agent cannot register: ${Output || Notes || 'no output'}`,
  }));
  const rank = ({ Status }: Result): number => (Status === PASSING ? 0 : Status === 'warning' ? 1 : 2);
  return (own === undefined ? results : [own, ...results]).toSorted((a, b) => rank(b) - rank(a))[0];
}
