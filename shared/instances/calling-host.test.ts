import { expect, test } from 'vitest';
import { callingHost } from './calling-host.ts';

test.each([
  ['192.0.2.1', '192.0.2.1'],
  ['192.0.2.1 via 192.0.2.9', '192.0.2.1'],
  ['127.0.0.1 via 192.0.2.9', '192.0.2.9'],
  ['::1 via 127.0.0.22', '::1'],
  ['127.0.0.1', '127.0.0.1'],
])('%s is at %s', (caller, host) => {
  expect(callingHost(caller)).toBe(host);
});
