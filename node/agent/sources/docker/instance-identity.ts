/**
 * Records in each registration which container port it belongs to, so that an instance keeps its state when a rename
 * changes its ID. The record is the `Notes` of the mirror check, which the agent persists.
 */

import { idOf } from '../../../../shared/instances/canonical-definition.ts';
import type { HealthCheck } from '../../../../shared/model/catalog.ts';
import type { CheckDefinition, ServiceDefinition } from '../../../../shared/model/definitions.ts';
import type { InstanceDefinition } from '../../../../shared/model/instance-definition.ts';
import { type ContainerInstance, type Identity, labelCheckId, mirrorCheckId } from './container-instances.ts';

/** The state that an instance takes over from its former ID. */
export interface Handover {
  /** The reason, or '' if it is not in maintenance mode. */
  readonly maintenance: string;
  readonly maintenanceEnd?: string | undefined;
  /** The check that a label declares. */
  readonly check: HealthCheck | undefined;
}

const notesOf = ({ containerId, port }: Identity) => `Port ${port} of container ${containerId}`;

export function withIdentity(definition: ServiceDefinition, identity: Identity): ServiceDefinition {
  return withCheck(definition, mirrorCheckId, (check) => ({ ...check, Notes: notesOf(identity) }));
}

export function withoutIdentity(definition: ServiceDefinition): ServiceDefinition {
  return withCheck(definition, mirrorCheckId, ({ Notes: _, ...check }) => check);
}

/** @returns undefined for a registration of an earlier release */
export function identityOf({ Definition }: InstanceDefinition): Identity | undefined {
  const mirrorId = mirrorCheckId(idOf(Definition));
  const notes = Definition.Checks?.find(({ CheckID }) => CheckID === mirrorId)?.Notes ?? '';
  const [, port, containerId] = /^Port (\S+) of container (\w+)$/.exec(notes) ?? [];
  return port === undefined || containerId === undefined ? undefined : { containerId, port };
}

export function isSameIdentity(a: Identity, b: Identity | undefined): boolean {
  return a.containerId === b?.containerId && a.port === b.port;
}

/**
 * Call before any of the instances is registered, because two containers can swap their names.
 *
 * @returns by ID, the state of each renamed instance, and a blank one for an instance that takes over a vacated ID
 */
export function handovers(
  instances: readonly ContainerInstance[],
  registered: readonly InstanceDefinition[],
  checks: ReadonlyMap<string, HealthCheck>,
): Map<string, Handover> {
  const byIdentity = Map.groupBy(registered, (own) => {
    const identity = identityOf(own);
    return identity && notesOf(identity);
  });
  const renamed = new Map<string, Handover>();
  const vacated = new Set<string>();
  for (const { id, identity } of instances) {
    const former = byIdentity.get(notesOf(identity))?.find(({ Definition }) => idOf(Definition) !== id);
    if (former === undefined) continue;
    const formerId = idOf(former.Definition);
    renamed.set(id, {
      maintenance: former.Maintenance,
      maintenanceEnd: former.MaintenanceEnd,
      check: checks.get(labelCheckId(formerId)),
    });
    vacated.add(formerId);
  }
  for (const id of vacated) if (!renamed.has(id)) renamed.set(id, { maintenance: '', check: undefined });
  return renamed;
}

/** The definition whose checks start in the state that was handed over. */
export function resumed({ definition, health }: ContainerInstance, handover: Handover): ServiceDefinition {
  const starting = (Status: string | undefined) => (check: CheckDefinition) =>
    Status === undefined ? check : { ...check, Status };
  // The instance must not pass before its maintenance check has been added.
  const mirrored = handover.maintenance === '' ? health.status : 'critical';
  return withCheck(
    withCheck(definition, mirrorCheckId, starting(mirrored)),
    labelCheckId,
    starting(handover.check?.Status),
  );
}

function withCheck(
  definition: ServiceDefinition,
  checkIdOf: (serviceId: string) => string,
  change: (check: CheckDefinition) => CheckDefinition,
): ServiceDefinition {
  const { Checks = [] } = definition;
  const checkId = checkIdOf(idOf(definition));
  return {
    ...definition,
    Checks: Checks.map((check) => (check.CheckID === checkId ? change(check) : check)),
  };
}
