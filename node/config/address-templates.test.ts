/** Address templates. The expected results match Consul's on a host with the same addresses. */

import type { networkInterfaces } from 'node:os';
import { expect, test } from 'vitest';
import { expandTemplates, type HostNetwork } from './address-templates.ts';

const on = (...cidrs: string[]) =>
  cidrs.map((cidr) => {
    const [address = ''] = cidr.split('/');
    const family = address.includes(':') ? ('IPv6' as const) : ('IPv4' as const);
    return { address, cidr, family, netmask: '', mac: '', internal: /^(127|::1)/.test(address), scopeid: 0 };
  }) as NonNullable<ReturnType<typeof networkInterfaces>[string]>;

const HOST: HostNetwork = {
  interfaces: {
    lo: on('127.0.0.1/8', '::1/128'),
    eth0: on('10.1.2.3/24', '192.168.7.9/16', 'fd00::5/64'),
    eth1: on('100.70.1.1/10', '203.1.114.5/28', '2600::5/64'),
  },
  defaultInterface: 'eth1',
};

test.each([
  ['10.0.0.1', '10.0.0.1'],
  ['{{ GetPrivateIP }}', '100.70.1.1'],
  ['{{GetPrivateIP}}:8301', '100.70.1.1:8301'],
  ['a {{- GetPublicIP }} b', 'a203.1.114.5 b'],
  ['{{ GetPrivateIPs }}', '100.70.1.1 192.168.7.9 10.1.2.3 fd00::5'],
  ['{{ GetPublicIP }}', '203.1.114.5'],
  ['{{ GetPublicIPs }}', '203.1.114.5 2600::5'],
  ['{{ GetInterfaceIP "eth0" }}', '192.168.7.9'],
  ['{{ GetInterfaceIP "eth[01]" }}', '100.70.1.1'],
  ['{{ GetInterfaceIP "lo" }}', ''],
  ['{{ GetInterfaceIPs "eth1" }}', '100.70.1.1 203.1.114.5 2600::5'],
  ['{{ GetInterfaceIP "none" }}', ''],
  ['{{ GetPrivateInterfaces | include "network" "10.0.0.0/8" | attr "address" }}', '10.1.2.3'],
  ['{{ GetPrivateInterfaces | include "network" "1.0.0.0/8" | attr "address" }}', ''],
  ['{{ GetDefaultInterfaces | join "address" " " }}', '100.70.1.1 203.1.114.5 2600::5'],
  ['{{ . | attr "address" }}', '127.0.0.1'],
  ['{{ attr "address" (GetPrivateInterfaces) }}', '100.70.1.1'],
])('%s', (template, found) => {
  expect(expandTemplates(template, HOST)).toBe(found);
});

test.each([
  ['include "flags" "forwardable|up" | join "name" ","', 'lo,lo,eth0,eth0,eth0,eth1,eth1,eth1'],
  ['include "flags" "forwardable" | join "name" ","', 'eth0,eth0,eth0,eth1,eth1,eth1'],
  ['exclude "flags" "loopback" | exclude "type" "IPv6" | limit 1 | attr "string"', '10.1.2.3/24'],
  ['include "type" "ipv4|ipv6" | offset "-2" | join `address` " "', '203.1.114.5 2600::5'],
  [
    'include "type" "IPv4" | sort "private,-address" | join "address" " "',
    '192.168.7.9 127.0.0.1 100.70.1.1 10.1.2.3 203.1.114.5',
  ],
  ['include "rfc" "1918|6598" | join "address" " "', '10.1.2.3 192.168.7.9 100.70.1.1'],
  ['include "size" "24" | join "network" " "', '10.1.2.0'],
  ['include "address" "^10\\\\." | attr "netmask"', '255.255.255.0'],
  [
    'exclude "name" "eth0" | sort "size,address" | join "address" " "',
    '127.0.0.1 100.70.1.1 203.1.114.5 2600::5 ::1',
  ],
  ['sort "-type,name" | unique "name" | join "name" ","', 'eth0,eth1,lo,eth0,eth1,lo'],
  ['include "name" "eth1" | math "address" "+256" | attr "address"', '100.70.2.1'],
  ['include "name" "eth1" | math "network" "+2" | attr "address"', '100.64.0.2'],
  ['include "name" "eth1" | math "network" "-2" | attr "address"', '100.127.255.254'],
  ['include "name" "eth1" | math "mask" "16" | attr "string"', '100.70.0.0/10'],
  [
    'include "type" "IPv4" | join "broadcast" " "',
    '127.255.255.255 10.1.2.255 192.168.255.255 100.127.255.255 203.1.114.15',
  ],
  ['include "name" "eth0" | join "size" " "', '256 65536 18446744073709551616'],
  ['include "name" "eth0" | join "last_usable" " "', '10.1.2.254 192.168.255.254 fd00::ffff:ffff:ffff:ffff'],
])('GetAllInterfaces | %s', (filters, found) => {
  expect(expandTemplates(`{{ GetAllInterfaces | ${filters} }}`, HOST)).toBe(found);
});

test.each([
  ['{{ GetAllInterfaces }}', 'the result is a list: end it with attr "address" or join "address" " "'],
  ['{{ GetPrivateIP', '}} is missing'],
  [
    '{{ GetPrivatIP }}',
    /^address template {{ GetPrivatIP }}: unknown function GetPrivatIP: use GetAllInterfaces, /,
  ],
  ['{{ GetAllInterfaces | attr "nix" }}', /unknown attribute nix: use address, /],
  ['{{ GetAllInterfaces | include "constructor" "x" | attr "name" }}', /unknown selector constructor/],
  ['{{ GetAllInterfaces | include "network" "10" | attr "name" }}', 'invalid CIDR address: 10'],
  ['{{ GetAllInterfaces | offset 9 | attr "name" }}', 'offset 9 is past the 8 addresses'],
  ['{{ GetInterfaceIP }}', 'GetInterfaceIP takes 1 argument'],
  ['{{ attr "name" }}', 'attr takes 1 argument and a list'],
  ['{{ }}', 'missing function or value'],
  ['{{ (GetPrivateIP }}', 'a ) is missing'],
  ['{{ GetPrivateIP ; }}', 'unexpected ;'],
])('rejects %s', (template, reason) => {
  expect(() => expandTemplates(template, HOST)).toThrow(reason);
});

test('a loopback-only host has no private or public address', () => {
  const alone = { interfaces: { lo: on('127.0.0.1/8', '::1/128') } };
  expect(expandTemplates('{{ GetPrivateIP }}{{ GetPublicIPs }}', alone)).toBe('');
  expect(() => expandTemplates('{{ GetDefaultInterfaces | attr "address" }}', alone)).toThrow(
    'No default interface found',
  );
});

test.each([
  ['{{ GetInterfaceIP "docker0" }}', false, '172.17.0.1', 0],
  ['{{ GetInterfaceIP "docker0" }}:8301', false, '172.17.0.1:8301', 0],
  ['{{ GetPublicIP }} {{ GetInterfaceIP "docker0" }}', true, '203.1.114.5 172.17.0.1', 0],
  ['{{ GetPrivateIPs }}', true, '100.70.1.1 192.168.7.9 10.1.2.3 fd00::5', 0],
  ['{{ GetInterfaceIP "docker0" }}{{ GetPublicIP }}', true, '203.1.114.5', 0],
  ['{{ GetInterfaceIP "docker0" }} {{- GetPublicIP }}', true, '203.1.114.5', 0],
  ['{{ GetInterfaceIP "docker0" }} {{ GetPublicIP }}', false, ' 203.1.114.5', 0],
  ['{{ GetPrivateInterfaces | exclude "name" "eth" | attr "address" }}', true, '172.17.0.1', 1],
  ['{{ GetPrivateInterfaces | exclude "name" "eth" | attr "address" }}', false, '', 1],
  ['{{ GetPrivateInterfaces | include "network" "172.16.0.0/12" | attr "address" }}', false, '', 1],
  ['{{ GetPrivateInterfaces | include "network" "172.16.0.0/12" | attr "address" }}', true, '172.17.0.1', 0],
  ['{{ GetAllInterfaces | include "name" "docker0" | attr "address" }}', false, '172.17.0.1', 0],
  [
    '{{ GetInterfaceIP "eth9" }}{{ GetPrivateInterfaces | exclude "name" "eth" | attr "address" }}',
    false,
    '',
    1,
  ],
  ['127.0.0.1 {{ GetInterfaceIP "eth9" }}', true, '127.0.0.1 ', 1],
])('beside an interface without a carrier, %s (list: %s) is %j', (text, isList, expected, warnings) => {
  const unmatched = [];
  const host = {
    ...HOST,
    carrierless: () => [{ name: 'docker0', address: '172.17.0.1', prefixBits: 16 }],
    warn: (template) => unmatched.push(template),
  };
  expect(expandTemplates(text, host, isList)).toBe(expected);
  expect(unmatched).toHaveLength(warnings);
});
