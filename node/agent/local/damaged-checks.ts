/** Replaces each check whose file is damaged or missing with a critical one. Without it, the instance would count as healthy. */

import { basename } from 'node:path';
import { BLANK_CHECK, type HealthCheck, NO_INDEXES } from '../../../shared/model/catalog.ts';
import { NODE_MAINTENANCE_ID, serviceMaintenanceId } from '../../definitions/maintenance.ts';
import { fileNameOf } from '../../definitions/registration.ts';
import type { Label } from '../manifest/format.ts';
import type { CheckRecord, LocalState, ServiceRecord } from './local-state.ts';

const PLACEHOLDER_TYPE = 'damaged';
const MAX_NUMBERED_CHECKS = 16;

export interface DamagedCheck {
  readonly file: string;
  /** Undefined if the manifest does not list the file. */
  readonly label: Label | undefined;
  /** The file was deleted. */
  readonly isLost?: boolean;
}

/** A placeholder has the lost check's ID, so registering or deregistering that check ends it. */
export function placeholdersFor(
  damaged: readonly DamagedCheck[],
  services: ReadonlyMap<string, ServiceRecord>,
): CheckRecord[] {
  const derived = damaged.some(({ label }) => label === undefined)
    ? derivedLabels(services.keys())
    : undefined;
  return damaged.flatMap(({ file, isLost, label }): CheckRecord[] => {
    const [id, serviceId = ''] = label ?? derived?.get(basename(file)) ?? [];
    if (id === undefined) return [];
    const check: CheckRecord['check'] = {
      ...BLANK_CHECK,
      ...NO_INDEXES,
      CheckID: id,
      Name: isLost ? 'Lost check' : 'Damaged check',
      Status: 'critical',
      Output: `The file ${file} is ${isLost ? 'missing' : 'damaged'}. Register this check again, or deregister it.`,
      ServiceID: serviceId,
      Type: PLACEHOLDER_TYPE,
    };
    const token = services.get(serviceId)?.token ?? '';
    return [{ check, definition: undefined, token, source: 'api', criticalSinceMs: undefined }];
  });
}

export function isPlaceholder(record: CheckRecord | undefined): boolean {
  return record?.check.Type === PLACEHOLDER_TYPE;
}

export function filesWithoutPlaceholder(
  damaged: readonly DamagedCheck[],
  placeholders: readonly CheckRecord[],
): string[] {
  const replaced = new Set(placeholders.map(({ check }) => fileNameOf(check.CheckID)));
  return damaged.flatMap(({ file }) => (replaced.has(basename(file)) ? [] : file));
}

/** Without the manifest, only the catalog knows to which check a damaged file belonged. Anti-entropy would remove that check. */
export function identifyDamagedChecks(state: LocalState, catalog: ReadonlyMap<string, HealthCheck>): void {
  if (state.unlabelledCheckFiles.length === 0) return;
  const files = new Map(state.unlabelledCheckFiles.splice(0).map((file) => [basename(file), file]));
  const damaged = [...catalog.values()].flatMap(({ CheckID, ServiceID }): DamagedCheck[] => {
    const file = files.get(fileNameOf(CheckID));
    const isOrphaned = ServiceID !== '' && state.service(ServiceID) === undefined;
    return file === undefined || isOrphaned || state.check(CheckID)
      ? []
      : [{ file, label: [CheckID, ServiceID] }];
  });
  for (const record of placeholdersFor(damaged, new Map(state.serviceRecords()))) {
    const { Node = '', ServiceName = '', ServiceTags = [] } = catalog.get(record.check.CheckID) ?? {};
    state.setCheck({ ...record, check: { ...record.check, Node, ServiceName, ServiceTags } });
  }
}

/** The labels of the checks whose IDs the agent generates, by file name. */
function derivedLabels(serviceIds: Iterable<string>): Map<string, Label> {
  const labels = new Map([[fileNameOf(NODE_MAINTENANCE_ID), [NODE_MAINTENANCE_ID, '']]]);
  for (const serviceId of serviceIds) {
    const numbered = Array.from({ length: MAX_NUMBERED_CHECKS }, (_, at) => `service:${serviceId}:${at + 1}`);
    for (const id of [`service:${serviceId}`, serviceMaintenanceId(serviceId), ...numbered])
      labels.set(fileNameOf(id), [id, serviceId]);
  }
  return labels;
}
