/**
 * Services and checks in the responses that Consul does not normalize: transactions, prepared queries and the
 * UI endpoints. There, an empty tag list is null.
 */

import type { HealthCheck, HealthEntry, Service } from '../../shared/model/catalog.ts';

export function serviceAsStored(service: Service): Service {
  return (service.Tags?.length ?? 0) > 0 ? service : { ...service, Tags: null };
}

export function checkAsStored(check: HealthCheck): HealthCheck {
  return (check.ServiceTags?.length ?? 0) > 0 ? check : { ...check, ServiceTags: null };
}

export function entryAsStored({ Node, Service, Checks }: HealthEntry): HealthEntry {
  return { Node, Service: serviceAsStored(Service), Checks: Checks.map(checkAsStored) };
}
