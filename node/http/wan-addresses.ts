/** `translate_wan_addrs`: substitutes WAN addresses in responses from other datacenters. */

import { isEmptyJson } from '../../shared/formats/json.ts';
import type { Backend, JsonReply, ReadOptions } from '../rpc/backend.ts';
import { jsonBodyOf } from '../rpc/chunked-body.ts';
import type { ReadEndpoint } from '../rpc/endpoint.ts';
import type { HttpConfig } from './options.ts';

/** Whether results from this datacenter ('' for the local one) need translation. */
export function translatesWan(config: HttpConfig, datacenter: string): boolean {
  return config.translateWanAddrs && datacenter !== '' && datacenter !== config.datacenter;
}

/** Like `Backend.readJson`, with addresses translated. The body is rendered per call and is not shared. */
export async function readWanJson<Args, Result>(
  backend: Backend,
  endpoint: ReadEndpoint<Args, Result>,
  args: Args,
  options: ReadOptions & { readonly pretty: boolean },
): Promise<JsonReply> {
  const { meta, value } = await backend.read(endpoint, args, options);
  const body = jsonBodyOf(withWanAddresses(value), options.pretty);
  return { meta, body, isEmpty: isEmptyJson(value) };
}

/**
 * Returns a copy in which every node, service and catalog row with tagged addresses has its address
 * translated. Services also get their WAN port.
 */
export function withWanAddresses(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(withWanAddresses);
  if (typeof value !== 'object' || value === null) return value;
  const copy: Record<string, unknown> = {};
  for (const [key, item] of Object.entries(value)) copy[key] = insideOf(key, item);
  if ('TaggedAddresses' in copy && 'Address' in copy) translate(copy, '', 'TaggedAddresses');
  if ('ServiceTaggedAddresses' in copy) translate(copy, 'Service', 'ServiceTaggedAddresses');
  return copy;
}

/** Recurses into fields that hold a node or service, or a list or map of them. */
function insideOf(key: string, item: unknown): unknown {
  if (key === 'Node' || key === 'Service') return withWanAddresses(item);
  if (key !== 'Nodes' && key !== 'Services') return item;
  if (Array.isArray(item) || typeof item !== 'object' || item === null) return withWanAddresses(item);
  return Object.fromEntries(Object.entries(item).map(([id, entry]) => [id, withWanAddresses(entry)]));
}

/**
 * Uses Consul's order of preference: IPv6, IPv4, then `wan`, with the WAN tag before the LAN tag in each
 * family.
 */
function translate(row: Record<string, unknown>, prefix: '' | 'Service', taggedKey: string): void {
  const tagged = row[taggedKey];
  if (typeof tagged !== 'object' || tagged === null) return;
  const addressOf = (tag: string) => addressText(Reflect.get(tagged, tag));
  const found =
    addressOf('wan_ipv6') ||
    addressOf('lan_ipv6') ||
    addressOf('wan_ipv4') ||
    addressOf('lan_ipv4') ||
    addressOf('wan');
  if (found !== '') row[`${prefix}Address`] = found;
  const wan: unknown = Reflect.get(tagged, 'wan');
  const port: unknown = typeof wan === 'object' && wan !== null ? Reflect.get(wan, 'Port') : 0;
  if (typeof port === 'number' && port !== 0 && `${prefix}Port` in row) row[`${prefix}Port`] = port;
}

/** Tagged addresses are strings on nodes and address/port objects on services. */
function addressText(tagged: unknown): string {
  if (typeof tagged === 'string') return tagged;
  if (typeof tagged !== 'object' || tagged === null) return '';
  const address: unknown = Reflect.get(tagged, 'Address');
  return typeof address === 'string' ? address : '';
}
