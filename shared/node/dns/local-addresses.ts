/** Finds this host's IP addresses, and the address to which a local UDP client is connected. */

import { createReadStream } from 'node:fs';
import { endianness, networkInterfaces } from 'node:os';
import { text } from 'node:stream/consumers';
import { formatIp } from '../../formats/ip.ts';

/** A router's routing table can take hundreds of megabytes. */
export const MAX_TABLE_BYTES = 4 << 20;

/**
 * Lists the addresses of all interfaces. Link-local IPv6 addresses come last, as `address%interface`.
 *
 * Node omits interfaces that are down or have no carrier, although their addresses receive packets. On Linux,
 * the kernel's tables supply them.
 */
export async function listLocalAddresses(): Promise<string[]> {
  const [routes, ipv6] = await Promise.all([readTable('fib_trie'), readTable('if_inet6')]);
  const all = new Set([
    ...runningInterfaceAddresses(),
    ...localIpv4Addresses(routes),
    // `if_inet6` has the address, interface index, prefix length, scope, flags and interface name:
    //   fe800000000000000000000000000001 04 40 20 80     eth0
    ...Array.from(ipv6.matchAll(/^([\da-f]{32}) .* (\S+)$/gm), ([, hex = '', name = '']) =>
      withScope(formatIp(Buffer.from(hex, 'hex')), name),
    ),
  ]);
  return [...all].sort((a, b) => Number(a.includes('%')) - Number(b.includes('%')));
}

export function localIpv4Addresses(routes: string): string[] {
  // `fib_trie` lists each address above its routes. A local address has this one, possibly after others:
  //   |-- 192.0.2.2
  //      /32 host LOCAL
  return Array.from(routes.matchAll(/-- ([\d.]+)\n(?: +\/.*\n)*? +\/32 host LOCAL/g), ([, ip = '']) => ip);
}

/** Returns the loopback addresses to which local UDP sockets are connected on `port`, by their own port. */
export async function listLoopbackDestinations(port: number): Promise<ReadonlyMap<number, string>> {
  const tables = await Promise.all([readTable('udp'), readTable('udp6')]);
  // A row starts with its slot and the local and remote address, in hexadecimal words of the host's byte order.
  // On a little-endian host, this socket on port 18902 is connected to 127.0.0.2:8600:
  //   1483: 0100007F:49D6 0200007F:2198 01 …
  // In `udp6`, the remote address is IPv4-mapped: 0000000000000000FFFF00000200007F.
  const sockets = tables.join('').matchAll(/: \w+:(\w{4}) (?:0{16}(?:FFFF0000|0000FFFF))?(\w{8}):(\w{4}) /g);
  const destinations = new Map<number, string>();
  for (const [, ownPort = '', word = '', remotePort = ''] of sockets) {
    if (Number.parseInt(remotePort, 16) !== port) continue;
    const bytes = Buffer.from(word, 'hex');
    const address = formatIp(endianness() === 'LE' ? bytes.reverse() : bytes);
    if (address.startsWith('127.')) destinations.set(Number.parseInt(ownPort, 16), address);
  }
  return destinations;
}

function runningInterfaceAddresses(): string[] {
  try {
    return Object.entries(networkInterfaces()).flatMap(([name, list = []]) =>
      list.map(({ address }) => withScope(address, name)),
    );
  } catch {
    // A sandbox may forbid listing interfaces.
    return [];
  }
}

function withScope(address: string, interfaceName: string): string {
  return address.startsWith('fe80:') ? `${address}%${interfaceName}` : address;
}

function readTable(name: string): Promise<string> {
  // Only Linux has these files, and only with the protocol enabled.
  return text(createReadStream(`/proc/net/${name}`, { end: MAX_TABLE_BYTES })).catch(() => '');
}
