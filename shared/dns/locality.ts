/** Zone-aware lookups: groups instances by their distance from the resolver. */

import type { InstanceSummary } from '../catalog/instance-lists.ts';
import type { Locality } from '../model/catalog.ts';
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

/** Returns tests for the resolver's zone, its region and any place, in order of preference. */
export function vicinities(config: DnsConfig): ((entry: InstanceSummary) => boolean)[] {
  if (!isLocalityAware(config)) return [() => true];
  const { region, zone } = config.locality;
  // Some clouds use the same zone names in every region.
  const isInZone = ({ Region = '', Zone }: Locality) =>
    Zone === zone && (Region === region || Region === '' || region === '');
  const isInRegion = ({ Region }: Locality) => Region === region;
  const tests = [...(zone === '' ? [] : [isInZone]), ...(region === '' ? [] : [isInRegion]), () => true];
  return tests.map((isNear) => (entry) => isNear(localityOf(entry)));
}

function localityOf({ Node, Service }: InstanceSummary): Locality {
  return (Service.Locality?.Zone || Service.Locality?.Region ? Service.Locality : Node.Locality) ?? {};
}
