import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { SAVED_FORMS } from '../testing/saved-forms.ts';
import { createClient, optionsFromEnv } from './client.ts';
import { fakeServer } from './testing/fake-server.ts';

test.each([
  [{ CONSUL_HTTP_ADDR: '', CONSUL_HTTP_TOKEN: '' }, { address: ['http://127.0.0.1:8500'] }],
  [
    { CONSUL_HTTP_ADDR: 'a, [::1]:1', CONSUL_HTTP_TOKEN: 't' },
    { address: ['http://a', 'http://[::1]:1'], token: 't' },
  ],
  [{ CONSUL_HTTP_ADDR: 'a:1,http://b', CONSUL_HTTP_SSL: '1' }, { address: ['https://a:1', 'https://b'] }],
  [{ CONSUL_HTTP_ADDR: 'https://a/base', CONSUL_HTTP_SSL: 'false' }, { address: ['https://a/base'] }],
])('%j gives %j', (env, expected) => {
  expect(optionsFromEnv(env)).toStrictEqual(expected);
});

test.each([
  [{ CONSUL_HTTP_SSL: 'yes' }, 'CONSUL_HTTP_SSL must be true or false'],
  [{ CONSUL_HTTP_ADDR: 'a,' }, 'empty address'],
  [{ CONSUL_HTTP_TOKEN_FILE: `${import.meta.filename}.missing` }, 'cannot read CONSUL_HTTP_TOKEN_FILE'],
  [{ CONSUL_HTTP_SSL: 'true', CONSUL_CACERT: import.meta.filename }, 'no PEM certificate'],
  [{ CONSUL_HTTP_SSL: 'true', CONSUL_CLIENT_KEY: import.meta.filename }, 'set both'],
  [{ CONSUL_NAMESPACE: 'team' }, 'not supported'],
])('%j is rejected', (env, message) => {
  expect(() => optionsFromEnv(env)).toThrow(message);
});

test.each(SAVED_FORMS)('reads a token file in %s', (_, save) => {
  const folder = mkdtempSync(join(tmpdir(), 'token-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  writeFileSync(join(folder, 'token'), save('secret\n'));
  expect(optionsFromEnv({ CONSUL_HTTP_TOKEN_FILE: join(folder, 'token') }).token()).toBe('secret');
});

test('CONSUL_HTTP_AUTH is sent beside the token', async () => {
  const { fetch, requests } = fakeServer();
  vi.stubGlobal('fetch', fetch);
  onTestFinished(() => vi.unstubAllGlobals());
  await createClient(optionsFromEnv({ CONSUL_HTTP_AUTH: 'test:123£', CONSUL_HTTP_TOKEN: 't' })).kv.get('k');
  // The example of RFC 7617, section 2.1.
  expect(Object.fromEntries(requests[0].headers)).toEqual({
    authorization: 'Basic dGVzdDoxMjPCow==',
    'x-consul-token': 't',
  });
});
