import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { withSlashes } from '../shared/testing/platform.ts';
import { type Deployment, settingWarnings } from './setting-warnings.ts';
import { parseSettings, type Variables } from './settings.ts';

const NODES = { GATEWAY_NODES: 'http://127.0.0.1:8500' };
const DNS = { GATEWAY_DNS_LISTEN: '127.0.0.1:8600' };
const dnsConfig = (config: object) => ({ GATEWAY_DNS_CONFIG: JSON.stringify(config) });

function warnedAbout(deployment: Deployment, given: Variables, args: readonly string[] = []): string[] {
  const variables = { ...NODES, ...given };
  const warnings = settingWarnings(parseSettings(variables, args), deployment, variables, args);
  return warnings.map((text) => text.split(' ')[0] ?? '');
}

test('every setting is read', () => {
  const code = globSync('**/*.ts', { cwd: import.meta.dirname })
    .map(withSlashes)
    .filter((file) => !/^(?:setting|ui\/|testing\/)|\.test\.ts$/.test(file))
    .map((file) =>
      readFileSync(join(import.meta.dirname, file), 'utf8').replace(/^\s*(?:\/?\*|\/\/).*$/gm, ''),
    )
    .join('\n');
  const isRead = (name: string) =>
    new RegExp(`(?:settings|options)\\.${name}\\b|[{,]\\s*${name}(?:: \\w+)?\\s*[,}]`).test(code);
  // `configFilePath` reads it before the others are parsed.
  expect(Object.keys(parseSettings(NODES)).filter((key) => !isRead(key))).toEqual(['configFile']);
});

test.each<[Deployment, Variables, string[]]>([
  ['standalone', {}, []],
  ['worker', {}, []],
  ['standalone', { GATEWAY_NODES_CA: 'ca.pem' }, ['GATEWAY_NODES_CA']],
  ['standalone', { GATEWAY_NODES_CA: 'ca.pem', GATEWAY_NODES: 'https://a' }, []],
  ['standalone', { GATEWAY_LOCAL_ONLY: 'true', GATEWAY_TOKN: '' }, ['GATEWAY_LOCAL_ONLY']],
  ['standalone', { GATEWAY_DNS_TOKEN: 't' }, ['GATEWAY_DNS_TOKEN']],
  ['standalone', { GATEWAY_DNS_TOKEN: 't', ...DNS }, []],
  ['standalone', { GATEWAY_ACCESS_LOG_FILE: 'log' }, ['GATEWAY_ACCESS_LOG_FILE']],
  ['standalone', { GATEWAY_ACCESS_LOG_FILE: 'log', GATEWAY_ACCESS_LOG: 'json' }, []],
  ['standalone', { ...DNS, ...dnsConfig({ use_cache: true, max_stale: '5s' }) }, ['use_cache']],
  ['standalone', { ...DNS, ...dnsConfig({ recursor_timeout: '1s' }) }, ['recursor_timeout']],
  [
    'standalone',
    { ...DNS, ...dnsConfig({ recursor_timeout: '1s' }), GATEWAY_DNS_RECURSORS: '192.0.2.1' },
    [],
  ],
  ['library', dnsConfig({ udp_answer_limit: 1 }), ['udp_answer_limit']],
  [
    'library',
    { ...dnsConfig({ locality_aware_lookup: 'off' }), GATEWAY_LOCALITY_ZONE: 'a' },
    ['locality_aware_lookup'],
  ],
  ['library', { GATEWAY_LOCALITY_ZONE: 'a', GATEWAY_VIEWS: '9', GATEWAY_DRAIN: '1s' }, []],
  ['workers library', { GATEWAY_VIEWS: '9', GATEWAY_DRAIN: '1s' }, ['GATEWAY_VIEWS']],
  [
    'worker',
    { GATEWAY_MUX: 'true', GATEWAY_DRAIN: '1s', GATEWAY_STATE_DIR: 'a' },
    ['GATEWAY_MUX', 'GATEWAY_STATE_DIR', 'GATEWAY_DRAIN'],
  ],
])('the %s gateway with %j warns about %j', (deployment, variables, expected) => {
  expect(warnedAbout(deployment, variables)).toEqual(expected);
});

test('a warning names the flag that was used', () => {
  expect(warnedAbout('standalone', {}, ['-dns-recursors=192.0.2.1'])).toEqual(['-dns-recursors']);
});

test.each([
  ['GATEWAY_TOKN', ' Did you mean GATEWAY_TOKEN?'],
  ['GATEWAY_log_level', ' Did you mean GATEWAY_LOG_LEVEL?'],
  ['GATEWAY_REDIS_URL', ' Did you mean REDIS_URL?'],
  ['GATEWAY_STALE_KEEP', ' Did you mean GATEWAY_STALE_IF_ERROR?'],
  ['GATEWAY_PORT', ''],
  ['GATEWAY_COLOUR', ''],
])('the unknown variable %s is reported without its value', (name, suggestion) => {
  const variables = { ...NODES, [name]: 'secret' };
  expect(settingWarnings(parseSettings(variables), 'standalone', variables)).toEqual([
    `${name} has no effect: there is no such setting.${suggestion}`,
  ]);
});

test.each(['GATEWAY', 'GATEWAY_DNS', 'GATEWAY_1'])(
  'the variables of a Service or link %s are not reported',
  (link) => {
    const injected = Object.entries({
      SERVICE_HOST: '10.0.0.1',
      SERVICE_PORT: '8500',
      SERVICE_PORT_HTTP: '8500',
      PORT: 'tcp://10.0.0.1:8500',
      PORT_8500_TCP: 'tcp://10.0.0.1:8500',
      PORT_53_UDP_ADDR: '10.0.0.1',
      NAME: '/web/gateway',
      ENV_GATEWAY_NODES: 'http://a',
    }).map(([name, value]) => [`${link}_${name}`, value]);
    expect(warnedAbout('standalone', Object.fromEntries(injected))).toEqual([]);
  },
);

test('a Worker starts despite such settings, and logs them once', async () => {
  const log = vi.spyOn(console, 'log').mockImplementation(() => undefined);
  vi.stubGlobal('navigator', { userAgent: 'Cloudflare-Workers' });
  onTestFinished(() => void [vi.restoreAllMocks(), vi.unstubAllGlobals()]);
  const { default: worker } = await import('./adapters/workers/worker.ts');
  const bindings = {
    ...NODES,
    GATEWAY_VIEWS: 10,
    GATEWAY_TOKN: 't',
    REDIS_URL: 'redis+sentinel://user:secret@host',
  };
  for (let i = 0; i < 2; i++)
    expect((await worker.fetch(new Request('http://gateway/health'), bindings)).status).toBe(200);
  expect(log.mock.calls.flat()).toEqual([
    expect.stringMatching(/WARN.* GATEWAY_TOKN has no effect: .* GATEWAY_TOKEN\?$/),
    expect.stringMatching(/WARN.* REDIS_URL has no effect: it applies only on Node.js$/),
    expect.stringMatching(/WARN.* GATEWAY_VIEWS has no effect: on Workers/),
  ]);
});
