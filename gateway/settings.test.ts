import { describe, expect, test } from 'vitest';
import { STALE_PASS_MS } from '../shared/floating/floating-timing.ts';
import { ALL_SETTINGS, describeSettings, parseSettings } from './settings.ts';

const NODES = { GATEWAY_NODES: 'http://10.0.0.1:8500' };

test('crash detection defers a heartbeat for as long as a gateway retries it', () => {
  expect(parseSettings(NODES).retryDeadlineMs).toBeLessThanOrEqual(STALE_PASS_MS);
});

test('defaults', () => {
  const settings = parseSettings(NODES);
  expect(settings).toMatchObject({
    listen: { host: '127.0.0.1', port: 8500 },
    nodes: ['http://10.0.0.1:8500'],
    pollMs: 1000,
    retryDeadlineMs: 30_000,
    logLevel: 'INFO',
    domain: 'consul.',
  });
  expect(Object.isFrozen(settings)).toBe(true);
});

test('a certificate requires a key', () => {
  const settings = parseSettings({ ...NODES, GATEWAY_TLS_CERT: 'cert.pem' }, ['-tls-key=key.pem']);
  expect([settings.tlsCertPath, settings.tlsKeyPath]).toEqual(['cert.pem', 'key.pem']);
});

test('flags win over variables', () => {
  const settings = parseSettings({ ...NODES, GATEWAY_LISTEN: ':1', GATEWAY_DOMAIN: 'Example.Org' }, [
    '-listen=[::1]:8600',
    '--nodes',
    'a:1, https://b:2/',
    '-log-level',
    'err',
  ]);
  expect(settings.listen).toEqual({ host: '::1', port: 8600 });
  expect(settings.nodes).toEqual(['http://a:1', 'https://b:2']);
  expect(settings.logLevel).toBe('ERROR');
  expect(settings.domain).toBe('example.org.');
});

test("DNS settings use the agents' format", () => {
  const given = '{"service_ttl": {"*": "5s"}, "only_passing": true}';
  const { altDomain, dns } = parseSettings(NODES, ['-alt-domain=alt', `-dns-config=${given}`]);
  expect([altDomain, dns.serviceTtlMs, dns.onlyPassing]).toEqual(['alt.', { '*': 5000 }, true]);
  for (const bad of ['{', '{"only_pasing": true}', '{"node_ttl": "soon"}'])
    expect(() => parseSettings(NODES, [`-dns-config=${bad}`])).toThrow(
      /must be the dns_config of the agents/,
    );
});

test('parses rate limits and trusted proxy blocks', () => {
  const { tokenLimit, addressLimit, trustedProxies } = parseSettings(NODES, [
    '-rate-limit-token=100/250',
    '-rate-limit-address=0.5',
    '-trusted-proxies=10.0.0.0/8, ::1',
  ]);
  expect([tokenLimit, addressLimit]).toEqual([
    { perSecond: 100, burst: 250 },
    { perSecond: 0.5, burst: 1 },
  ]);
  expect(['10.9.9.9', '::1', '11.0.0.1'].map((address) => trustedProxies.has(address))).toEqual([
    true,
    true,
    false,
  ]);
  const off = parseSettings(NODES, ['-rate-limit-token=0']);
  expect([off.tokenLimit, off.addressLimit, off.trustedProxies.isEmpty]).toEqual(['none', 'none', true]);
});

describe('invalid settings are reported with a remedy', () => {
  test.each<[Record<string, string>, string[], RegExp]>([
    [{}, [], /No agents are configured\. Set -nodes or GATEWAY_NODES/],
    [{ GATEWAY_NODES: 'ftp://x' }, [], /GATEWAY_NODES must list base URLs/],
    [{ GATEWAY_NODES: 'http://x/v1' }, [], /base URLs/],
    [NODES, ['-listen=8500'], /-listen must be HOST:PORT/],
    [NODES, ['-listen=a:70000'], /HOST:PORT/],
    [{ ...NODES, GATEWAY_POLL_INTERVAL: '5' }, [], /GATEWAY_POLL_INTERVAL must be a duration/],
    [{ ...NODES, GATEWAY_POLL_INTERVAL: '1ms' }, [], /between 50ms and 60000ms/],
    [{ ...NODES, GATEWAY_BODY_LIMIT: '-1' }, [], /whole number/],
    [{ ...NODES, GATEWAY_UI: 'maybe' }, [], /true or false/],
    [{ ...NODES, REDIS_URL: 'redis+sentinel://a:26379/main' }, [], /Sentinel and Redis Cluster/],
    [
      { ...NODES, REDIS_URL: 'redis://:secret@a:7000,b:7001' },
      [],
      /^(?!.*secret).*Sentinel and Redis Cluster/,
    ],
    [{ ...NODES, REDIS_URL: 'localhost' }, [], /redis:\/\//],
    [{ ...NODES, GATEWAY_TLS_CERT: 'a.pem' }, [], /set -tls-key or GATEWAY_TLS_KEY too/],
    [NODES, ['-tls-key=a.pem'], /set -tls-cert or GATEWAY_TLS_CERT too/],
    [NODES, ['-rate-limit-token=fast'], /requests per second and a burst size, such as 100\/200/],
    [NODES, ['-rate-limit-address=1/0'], /requests per second/],
    [NODES, ['-trusted-proxies=10.0.0.0/99'], /addresses or blocks such as/],
    [NODES, ['-cors-origins=https://a.example/'], /without a path/],
    [NODES, ['-dns-listen=8600'], /HOST:PORT/],
    [NODES, ['-dns-recursors=a.example'], /IP or IP:PORT/],
    [NODES, ['-bogus=1'], /Unknown argument "-bogus=1"/],
    [NODES, ['-nodes'], /-nodes needs a value/],
    [NODES, ['-log-level=loud'], /trace, debug, info, warn, err/],
    [NODES, ['-domain=a..b'], /DNS zone/],
  ])('%j %j', (variables, args, message) => {
    expect(() => parseSettings(variables, args)).toThrow(message);
  });
});

test('the help names every setting', () => {
  for (const name of [
    '-listen, GATEWAY_LISTEN',
    '(required)',
    'REDIS_URL',
    'GATEWAY_RATE_LIMIT_ADDRESS default',
    'default 30s',
  ])
    expect(describeSettings()).toContain(name);
});

test('the help explains every setting', () => {
  const text = describeSettings().replace(/\s+/g, ' ');
  for (const { help } of ALL_SETTINGS) expect(text).toContain(help);
});

test.each([
  ['True', true],
  ['FALSE', false],
  ['0', false],
])('a boolean may be written as %s', (GATEWAY_UI, ui) => {
  expect(parseSettings({ ...NODES, GATEWAY_UI })).toMatchObject({ ui });
});
