/** Finds the addresses of interfaces that are up but have no carrier, such as an unused bridge. Node omits them. */

import { closeSync, openSync, readSync } from 'node:fs';
import { endianness } from 'node:os';
import { formatIp } from '../../shared/formats/ip.ts';
import { localIpv4Addresses, MAX_TABLE_BYTES } from '../../shared/node/dns/local-addresses.ts';
import { type Interfaces, inNetworks } from './addresses.ts';

export interface NamedAddress {
  readonly name: string;
  readonly address: string;
  readonly prefixBits: number;
}

const IFA_F_TENTATIVE = 0x40;

/** Empty except on Linux. @param running the interfaces that Node lists */
export function carrierlessAddresses(running: Interfaces): NamedAddress[] {
  const isOmitted = ({ name }: NamedAddress): boolean => !Object.hasOwn(running, name);
  const listed = new Set(Object.values(running).flatMap((list = []) => list.map(({ address }) => address)));
  const networks = attachedNetworks().filter(isOmitted);
  // No table names the interface of an IPv4 address, but each address comes with a route to its network.
  const ipv4 = [...new Set(localIpv4Addresses(readTable('fib_trie')))].flatMap((address) => {
    const network = networks.find((each) => inNetworks([`${each.address}/${each.prefixBits}`])(address));
    return network === undefined || listed.has(address) ? [] : { ...network, address };
  });
  return [...ipv4, ...bindableIpv6Addresses().filter(isOmitted)];
}

/** The routes without a gateway, most specific first. */
function attachedNetworks(): NamedAddress[] {
  // Interface, destination, gateway, four numbers and the mask, with addresses in the host's byte order.
  const rows = readTable('route').matchAll(/^(\S+)\t(\w{8})\t0{8}\t(?:\S+\t){4}(?!0{8})(\w{8})\t/gm);
  return Array.from(rows, ([, name = '', destination = '', mask = '']) => {
    const bytes = Buffer.from(destination, 'hex');
    const prefixBits = Number.parseInt(mask, 16).toString(2).replaceAll('0', '').length;
    return { name, address: formatIp(endianness() === 'LE' ? bytes.reverse() : bytes), prefixBits };
  }).sort((a, b) => b.prefixBits - a.prefixBits);
}

/** Duplicate address detection needs a carrier, and nothing can listen on an address that still awaits it. */
function bindableIpv6Addresses(): NamedAddress[] {
  // Address, interface index, prefix length, scope (0 is global), flags and interface.
  const rows = readTable('if_inet6').matchAll(/^(\w{32}) \w+ (\w+) 00 (\w+) +(\S+)$/gm);
  return [...rows].flatMap(([, hex = '', bits = '', flags = '', name = '']) =>
    Number.parseInt(flags, 16) & IFA_F_TENTATIVE
      ? []
      : { name, address: formatIp(Buffer.from(hex, 'hex')), prefixBits: Number.parseInt(bits, 16) },
  );
}

function readTable(name: string): string {
  const buffer = Buffer.allocUnsafe(MAX_TABLE_BYTES);
  let length = 0;
  try {
    const file = openSync(`/proc/net/${name}`, 'r');
    try {
      for (let count = -1; count !== 0; length += count)
        count = readSync(file, buffer, length, buffer.length - length, null);
    } finally {
      closeSync(file);
    }
  } catch {
    // Only Linux has these files. The caller warns about a template without a match.
  }
  return buffer.toString('utf8', 0, length);
}
