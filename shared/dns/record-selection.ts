/** Applies a resolver's choice of instances where a prepared query runs, so that the others need not be sent. */

import type { InstanceSummary } from '../catalog/instance-lists.ts';
import type { Random } from '../env.ts';
import type { RecordSelection } from '../model/prepared-query.ts';
import { DEFAULT_DNS_CONFIG, type DnsConfig } from './config.ts';
import { InstanceSampler } from './instance-sampler.ts';
import { isLocalityAware } from './locality.ts';
import { zoneNames } from './records.ts';

/** The query parameter that carries a `RecordSelection` as JSON. */
export const SELECTION_PARAMETER = 'dns-records';
/** Marks a response that was selected by that parameter, instead of by `limit`. Consul and 0.10.0 ignore the parameter. */
export const SELECTED_HEADER = 'X-Proconsul-Selected';

const ZONE = zoneNames(DEFAULT_DNS_CONFIG.domain);

export function selectionOf(type: number, count: number, config: DnsConfig): RecordSelection {
  const { region, zone } = isLocalityAware(config) ? config.locality : { region: '', zone: '' };
  return { type, count, region, zone, wanFrom: config.translateWanAddrs ? config.datacenter : '' };
}

/** @param datacenter that of the instances */
export function samplerFor(
  entries: readonly InstanceSummary[],
  { type, region, zone, wanFrom }: RecordSelection,
  datacenter: string,
): InstanceSampler {
  const config: DnsConfig = {
    ...DEFAULT_DNS_CONFIG,
    datacenter: wanFrom,
    translateWanAddrs: wanFrom !== '',
    locality: { region, zone },
    localityAwareLookup: 'always',
  };
  return new InstanceSampler(entries, { type, datacenter, ttl: 0, config, zone: ZONE, ownName: '' });
}

/** Draws one instance more than the answer holds, which tells the resolver that it is truncated. */
export function drawSelection(sampler: InstanceSampler, { count }: RecordSelection, random?: Random) {
  return sampler.draw(count + 1, Number.POSITIVE_INFINITY, random);
}
