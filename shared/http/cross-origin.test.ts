import { expect, test } from 'vitest';
import { isForeignBrowserRequest, type OriginPolicy } from './cross-origin.ts';

function isForeign(headers: Record<string, string>, policy: Partial<OriginPolicy> = {}): boolean {
  const all: Record<string, string> = { host: '127.0.0.1:8500', ...headers };
  return isForeignBrowserRequest('GET', (name) => all[name], {
    allowedOrigin: undefined,
    isLoopback: true,
    ...policy,
  });
}

const NAMED_HOST = { host: 'app.example:8500', origin: 'http://app.example:8500' };

test.each([
  ['another site', { origin: 'https://app.example' }],
  ['another loopback port', { origin: 'http://127.0.0.1:3000' }],
  ['an opaque origin', { origin: 'null' }],
  ['a no-cors GET', { 'sec-fetch-site': 'same-site', 'sec-fetch-dest': 'empty' }],
  ['a rebound name', NAMED_HOST],
  ['a rebound name that claims a proxy', { ...NAMED_HOST, 'x-forwarded-for': '127.0.0.1' }],
  ['a GET to a rebound name', { host: 'localhost.app.example', 'user-agent': 'Mozilla/5.0 (X11)' }],
])('refuses %s', (_, headers) => expect(isForeign(headers)).toBe(true));

test.each([
  ['curl with any host name', { host: 'consul:8500', 'user-agent': 'curl/8.0' }],
  ["Node's fetch", { host: 'consul:8500', 'sec-fetch-mode': 'cors', 'user-agent': 'node' }],
  ['PowerShell', { host: 'consul:8500', 'user-agent': 'Mozilla/5.0 (Windows NT 10.0) PowerShell/7.4' }],
  ['the UI', { host: '[::1]:8500', origin: 'http://[::1]:8500' }],
  ['the UI behind a gateway', { origin: 'https://gateway.example', 'x-forwarded-for': '192.0.2.1' }],
  ['a link to the UI', { 'sec-fetch-site': 'cross-site', 'sec-fetch-dest': 'document' }],
])('allows %s', (_, headers) => expect(isForeign(headers)).toBe(false));

test('allows any host name on a listener that other machines can reach', () => {
  expect(isForeign(NAMED_HOST, { isLoopback: false })).toBe(false);
  expect(isForeign({ origin: 'https://app.example' }, { isLoopback: false })).toBe(true);
});

test('allows only the origins that CORS allows', () => {
  const results = ['*', NAMED_HOST.origin, 'https://other.example'].map((allowedOrigin) =>
    isForeign(NAMED_HOST, { allowedOrigin }),
  );
  expect(results).toEqual([false, false, true]);
});
