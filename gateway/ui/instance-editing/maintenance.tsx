/** Shows why an instance is in maintenance and who started it. */

import { idOf } from '../../../shared/instances/canonical-definition.ts';
import type { InstanceDefinition } from '../../../shared/model/instance-definition.ts';
import { NODE_MAINTENANCE_ID, SERVICE_MAINTENANCE_PREFIX } from '../../../shared/model/instance-state.ts';
import { Note, Since, Until } from '../components/parts.tsx';
import { type CheckName, useHealthChanges } from '../history/health-changes.ts';
import type { Onset } from '../model.ts';
import { endOfMaintenance, maintenanceOf } from './cells.ts';

/** Returns a function that tells when an instance's maintenance began, and who started it. */
export function useMaintenanceOnsets(
  instances: readonly InstanceDefinition[],
): (instance: InstanceDefinition) => Onset | undefined {
  const checks = instances.filter(maintenanceOf).map(maintenanceCheckOf);
  const changes = useHealthChanges(checks.map(({ id, node }) => node + id).join(), checks);
  return (instance) => changes?.ofCheck(maintenanceCheckOf(instance));
}

function maintenanceCheckOf({ Definition, Maintenance, Node: node }: InstanceDefinition): CheckName {
  if (Maintenance === '') return { node, id: NODE_MAINTENANCE_ID, service: '', serviceId: '' };
  const serviceId = idOf(Definition);
  return { node, id: SERVICE_MAINTENANCE_PREFIX + serviceId, service: Definition.Name, serviceId };
}

export function MaintenanceNote({ instance }: { instance: InstanceDefinition }) {
  const onset = useMaintenanceOnsets([instance])(instance);
  return (
    <Note
      status="maintenance"
      title={instance.Maintenance === '' ? 'Its node is in maintenance' : 'In maintenance'}
    >
      {maintenanceOf(instance)}
      <Until end={endOfMaintenance(instance)} />
      {onset !== undefined && ' · '}
      <Since onset={onset} />
    </Note>
  );
}
