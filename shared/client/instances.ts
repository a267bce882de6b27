/** Turns the registry's health entries into the instances that a client can call. */

import type { HealthEntry } from '../model/catalog.ts';
import type { InstanceSelection } from './discovery.ts';

/**
 * A healthy instance with the details of its registration.
 *
 * @example
 * const instances = await client.service('db').instances();
 * const primary = instances.find(({ meta }) => meta.role === 'primary');
 */
export interface ServiceInstance {
  readonly id: string;
  /** The origin, such as `http://10.0.0.5:8080`. */
  readonly url: string;
  readonly weight: number;
  readonly node: string;
  /** The service's address, or else its node's. */
  readonly address: string;
  /** 0 if the instance has none. */
  readonly port: number;
  readonly tags: readonly string[];
  readonly meta: Readonly<Record<string, string>>;
}

export interface PoolOptions extends Omit<InstanceSelection, 'near'> {
  readonly datacenter?: string;
  readonly protocol?: 'http' | 'https';
  readonly port?: string | number;
}

/** The instances without a critical check, weighted as in DNS. */
export function healthyInstances(
  entries: readonly HealthEntry[],
  { protocol = 'http', port: wanted }: PoolOptions,
): ServiceInstance[] {
  return entries.flatMap(({ Node, Service, Checks }) => {
    const has = (status: string) => Checks.some(({ Status }) => Status === status);
    const weight = Service.Weights?.[has('warning') ? 'Warning' : 'Passing'] ?? 1;
    const address = Service.Address || Node.Address;
    const port =
      typeof wanted === 'string'
        ? Service.Ports?.find(({ Name }) => Name.toLowerCase() === wanted.toLowerCase())?.Port
        : (wanted ?? Service.Port ?? 0);
    const url = `${protocol}://${/^[^[]*:/.test(address) ? `[${address}]` : address}${port ? `:${port}` : ''}`;
    if (has('critical') || weight === 0 || port === undefined || !URL.canParse(url)) return [];
    const [tags, meta] = [Service.Tags ?? [], Service.Meta ?? {}];
    return [{ id: Service.ID, url, weight, node: Node.Node, address, port, tags, meta }];
  });
}
