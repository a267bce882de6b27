/** Zone-aware lookups: groups instances by their distance from the resolver. */

import type { HealthEntry, Locality } from '../model/catalog.ts';
import type { DnsConfig } from './config.ts';

/** Whether answers depend on the resolver's zone or region. */
export function isLocalityAware({ localityAwareLookup, locality }: DnsConfig): boolean {
  return localityAwareLookup === 'always' && (locality.zone !== '' || locality.region !== '');
}

/** Returns a warning if zone-aware lookups are enabled but cannot take effect. @param remedy the settings to set */
export function missingLocalityWarning(config: DnsConfig, remedy: string): string | undefined {
  if (config.localityAwareLookup === 'off' || isLocalityAware(config)) return undefined;
  return `locality_aware_lookup has no effect without ${remedy}`;
}

/** Returns the instances in the resolver's zone, then those in its region, each in the given order. */
export function nearbyInstances(entries: readonly HealthEntry[], config: DnsConfig): HealthEntry[][] {
  if (!isLocalityAware(config)) return [];
  const { region, zone } = config.locality;
  // Some clouds use the same zone names in every region.
  const isInZone = ({ Region = '', Zone }: Locality) =>
    zone !== '' && Zone === zone && (Region === region || Region === '' || region === '');
  const isInRegion = ({ Region }: Locality) => region !== '' && Region === region;
  return [isInZone, isInRegion].map((isNear) => entries.filter((entry) => isNear(localityOf(entry))));
}

function localityOf({ Node, Service }: HealthEntry): Locality {
  return (Service.Locality?.Zone || Service.Locality?.Region ? Service.Locality : Node.Locality) ?? {};
}
