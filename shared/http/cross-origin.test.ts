import { expect, test } from 'vitest';
import { browserRefusal, type OriginPolicy } from './cross-origin.ts';

const isForeign = (...args: Parameters<typeof refusalOf>) => refusalOf(...args) !== undefined;

function refusalOf(headers: Record<string, string>, policy: Partial<OriginPolicy> = {}) {
  const all: Record<string, string> = { host: '127.0.0.1:8500', ...headers };
  return browserRefusal('GET', (name) => all[name], {
    allowedOrigins: [],
    remedy: 'list it',
    localAddress: '::ffff:127.0.0.1',
    hostName: 'MyHost',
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
  ['a rebound name that claims a gateway', { ...NAMED_HOST, 'x-proconsul-cluster': 'a' }],
  ["a name that starts with the machine's", { host: 'myhost.app.example', 'user-agent': 'Mozilla/5.0' }],
  [
    'another site through a proxy',
    { origin: 'https://app.example', 'sec-fetch-site': 'cross-site', 'x-forwarded-for': '192.0.2.1' },
  ],
  ['a GET to a rebound name', { host: 'localhost.app.example', 'user-agent': 'Mozilla/5.0 (X11)' }],
])('refuses %s', (_, headers) => expect(isForeign(headers)).toBe(true));

test.each([
  ['curl with any host name', { host: 'consul:8500', 'user-agent': 'curl/8.0' }],
  ["Node's fetch", { host: 'consul:8500', 'sec-fetch-mode': 'cors', 'user-agent': 'node' }],
  ['PowerShell', { host: 'consul:8500', 'user-agent': 'Mozilla/5.0 (Windows NT 10.0) PowerShell/7.4' }],
  ['the UI', { host: '[::1]:8500', origin: 'http://[::1]:8500' }],
  ['the UI behind a gateway', { origin: 'https://gateway.example', 'x-forwarded-for': '192.0.2.1' }],
  ["the UI under the machine's name", { host: 'myhost:8500', origin: 'http://myhost:8500' }],
  [
    'a page that a gateway has admitted',
    { origin: 'https://app.example', 'sec-fetch-site': 'cross-site', 'x-proconsul-cluster': 'a' },
  ],
  ['a link to the UI', { 'sec-fetch-site': 'cross-site', 'sec-fetch-dest': 'document' }],
])('allows %s', (_, headers) => expect(isForeign(headers)).toBe(false));

test('allows any host name at an address that other machines can reach', () => {
  expect(isForeign(NAMED_HOST, { localAddress: '192.0.2.1' })).toBe(false);
  expect(isForeign({ origin: 'https://app.example' }, { localAddress: '192.0.2.1' })).toBe(true);
});

test('allows only the origins that CORS allows', () => {
  const results = ['*', NAMED_HOST.origin, 'https://other.example'].map((allowedOrigin) =>
    isForeign(NAMED_HOST, { allowedOrigins: [allowedOrigin] }),
  );
  expect(results).toEqual([false, false, true]);
});

test('an allowed origin admits its own GETs, which have no Origin', () => {
  const allowedOrigins = ['https://other.example', NAMED_HOST.origin];
  expect(isForeign({ host: NAMED_HOST.host, 'user-agent': 'Mozilla/5.0' }, { allowedOrigins })).toBe(false);
});

test('only a proxy that has rewritten Host is told to pass it on', () => {
  expect(refusalOf({ origin: NAMED_HOST.origin })).toMatch(/another origin.*list it.*proxy_set_header/);
  const passedOn = refusalOf(NAMED_HOST);
  expect(passedOn).toMatch(/host name "app.example:8500".*list it/);
  expect(passedOn).not.toContain('proxy_set_header');
});
