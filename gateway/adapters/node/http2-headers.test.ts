import { expect, test } from 'vitest';
import { endToEndHeaders, sendableHeaders } from './http2-exchange.ts';

test('strips pseudo-headers and joins cookies in requests', () => {
  const headers = [':method', 'GET', 'cookie', 'a=1', 'x', 'y', ':path', '/', 'cookie', 'b=2', 'x', 'z'];
  expect(endToEndHeaders(headers)).toEqual(['cookie', 'a=1; b=2', 'x', 'y', 'x', 'z']);
});

test('strips hop-by-hop headers and preserves repeated names in responses', () => {
  const headers = ['X-Consul-Index', '7', 'Connection', 'x', 'Keep-Alive', 'y', 'Vary', 'a', 'Vary', 'b'];
  expect(sendableHeaders(headers)).toEqual(['x-consul-index', '7', 'vary', 'a', 'vary', 'b']);
});
