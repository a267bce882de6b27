import { expect, test } from 'vitest';
import { isLocalAddress, probesLocalhost } from './local-checks.ts';

test.each([
  [{ HTTP: 'http://localhost/health' }, true],
  [{ HTTP: 'HTTPS://user:pass@127.0.0.2:8443' }, true],
  [{ TCP: '[::1]:22' }, true],
  [{ UDP: ':53' }, true],
  [{ GRPC: '0.0.0.0:9000/api' }, true],
  [{ HTTP: 'http://localhost.example/' }, false],
  [{ HTTP: 'http://10.0.0.1/user@localhost' }, false],
  [{ TCP: '127.example:80' }, false],
  [{}, false],
])('%j probes localhost: %s', (check, expected) => {
  expect(probesLocalhost(check)).toBe(expected);
});

test.each([
  ...[
    'localhost.localdomain',
    'LOCALHOST.localdomain.',
    'localhost4',
    'localhost6.localdomain6',
    'a.b.localhost',
  ],
  ...['ip6-localhost', 'ip6-loopback', 'ipv6-localhost', 'loopback'],
  ...['0:0:0:0:0:0:0:1', '::0001', '::', '0::0', '::1%lo', '::ffff:127.0.0.1', '::FFFF:7f00:2'],
  ...['0', '0.0', '127.1', '127.0.0.1.', '2130706433', '0x7f000001', '0x7F.1', '0177.0.0.1'],
])('%s is every machine, as an address and in any check', (address) => {
  const host = address.includes(':') ? `[${address}]` : address;
  const checks = [{ HTTP: `http://u@${host}/x` }, { TCP: `${host}:80` }, { GRPC: `${host}:80/api` }];
  expect([isLocalAddress(address), ...checks.map(probesLocalhost)]).toEqual([true, true, true, true]);
});

test.each([
  ...['', 'localhost1', 'mylocalhost', 'web.localdomain', 'loopback.example', 'ip6-allnodes'],
  ...['::2', '::1:1', '1::', '::ffff:10.0.0.1', '128.0.0.1', '10.127.0.1', '127', '0.0.0.1', '0127.0.0.1'],
])('%j is not', (address) => {
  expect(isLocalAddress(address)).toBe(false);
});
