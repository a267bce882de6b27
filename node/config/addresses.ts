/** Advertise address detection by Consul's rules, and CIDR matching. */

import { readFileSync } from 'node:fs';
import { BlockList, isIP, isIPv6 } from 'node:net';
import type { NetworkInterfaceInfo } from 'node:os';
import { parseIp } from '../../shared/formats/ip.ts';
import { SchemaError } from '../../shared/model/read-tree.ts';

/** The interfaces that are up, as returned by `os.networkInterfaces()`. */
export type Interfaces = Readonly<Record<string, readonly NetworkInterfaceInfo[] | undefined>>;

/**
 * Returns the default advertise address: the bind address, or the host's only private IPv4 address for
 * `0.0.0.0`, or its only public IPv6 address for `::`.
 * @throws ShapeError with Consul's message unless there is exactly one candidate
 */
export function detectAdvertiseAddress(bindAddress: string, interfaces: Interfaces): string {
  if (bindAddress === '0.0.0.0') {
    const found = privateV4(interfaces);
    if (found.length > 1) {
      throw new SchemaError(
        "Multiple private IPv4 addresses found. Please configure one with 'bind' and/or 'advertise'.",
        ['bind_addr'],
      );
    }
    if (found[0] === undefined) throw new SchemaError('No private IPv4 address found', ['bind_addr']);
    return found[0];
  }
  if (bindAddress === '::') {
    const found = external(interfaces).filter(isPublicV6);
    if (found.length > 1) {
      throw new SchemaError(
        "Multiple public IPv6 addresses found. Please configure one with 'bind' and/or 'advertise'.",
        ['bind_addr'],
      );
    }
    if (found[0] === undefined) throw new SchemaError('No public IPv6 address found', ['bind_addr']);
    return found[0];
  }
  return bindAddress;
}

/**
 * Returns a predicate that matches IP addresses in any of the networks.
 * @throws Error see `networkList`
 */
export function inNetworks(networks: readonly string[]): (address: string) => boolean {
  const list = networkList(networks);
  return (address) => isIP(address) !== 0 && list.check(address, address.includes(':') ? 'ipv6' : 'ipv4');
}

/** @throws Error `invalid CIDR address: x` for the first invalid network */
export function networkList(networks: readonly string[]): BlockList {
  const list = new BlockList();
  for (const network of networks) {
    const [, address = '', bits = ''] = /^([^/]+)\/(\d{1,3})$/.exec(network) ?? [];
    const isV6 = address.includes(':');
    // `isIP` also accepts a zone, but its IPv6 pattern is slow to compile.
    const isKnown =
      (parseIp(address) !== undefined || isIP(address) !== 0) && Number(bits) <= (isV6 ? 128 : 32);
    if (!isKnown) throw new Error(`invalid CIDR address: ${network}`);
    list.addSubnet(address, Number(bits), isV6 ? 'ipv6' : 'ipv4');
  }
  return list;
}

/**
 * Returns the interface of the IPv4 default route, or undefined if there is none or the host is not Linux.
 */
export function defaultInterface(): string | undefined {
  let table = '';
  try {
    table = readFileSync('/proc/net/route', 'utf8');
  } catch {
    // Not Linux.
  }
  const routes = table.split('\n').map((line) => line.split('\t'));
  const defaults = routes.filter(
    ([, network, , , , , , mask]) => network === ZERO_ADDRESS && mask === ZERO_ADDRESS,
  );
  return defaults.toSorted((a, b) => Number(a[6]) - Number(b[6]))[0]?.[0];
}

const ZERO_ADDRESS = '00000000';

/** Wildcard addresses can be bound but not advertised. */
export function isAnyAddress(address: string): boolean {
  return address === '0.0.0.0' || address === '::' || address === '[::]';
}

function privateV4(interfaces: Interfaces): string[] {
  return external(interfaces).filter((ip) => isPrivateV4(ip));
}

/**
 * Non-loopback addresses. Falls back to loopback, since a host without other addresses has no remote peers.
 */
function external(interfaces: Interfaces): string[] {
  const all = Object.values(interfaces).flatMap((list) => list ?? []);
  const outside = all.filter((entry) => !entry.internal);
  return (outside.length === 0 ? all : outside).map((entry) => entry.address);
}

/** Networks that Consul treats as private when it detects the advertise address. */
const isPrivateV4 = inNetworks([
  ...['10.0.0.0/8', '172.16.0.0/12', '192.168.0.0/16', '100.64.0.0/10'],
  ...['127.0.0.0/8', '169.254.0.0/16', '192.0.0.0/24', '192.0.2.0/24'],
]);
const isPublicV6 = (ip: string) => isIPv6(ip) && !isLocalV6(ip);
const isLocalV6 = inNetworks(['::1/128', 'fc00::/7', 'fe80::/9', '2001:db8::/32']);
