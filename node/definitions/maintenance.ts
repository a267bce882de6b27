/** The checks that represent service and node maintenance mode. */

import { BLANK_CHECK, type HealthCheck, NO_INDEXES, type Service } from '../../shared/model/catalog.ts';

export const NODE_MAINTENANCE_ID = '_node_maintenance';

export function serviceMaintenanceId(serviceId: string): string {
  return `_service_maintenance:${serviceId}`;
}

/** @param service undefined for the node @param reason '' gives Consul's default text */
export function maintenanceCheck(
  nodeName: string,
  service: Pick<Service, 'ID' | 'Service' | 'Tags'> | undefined,
  reason: string,
): HealthCheck {
  const subject = service === undefined ? 'node' : 'service';
  return {
    ...BLANK_CHECK,
    ...NO_INDEXES,
    Node: nodeName,
    CheckID: service === undefined ? NODE_MAINTENANCE_ID : serviceMaintenanceId(service.ID),
    Name: service === undefined ? 'Node Maintenance Mode' : 'Service Maintenance Mode',
    Notes:
      reason === ''
        ? `Maintenance mode is enabled for this ${subject}, but no reason was provided. This is a default message.`
        : reason,
    ServiceID: service?.ID ?? '',
    ServiceName: service?.Service ?? '',
    ServiceTags: service?.Tags ?? null,
    Type: 'maintenance',
  };
}
