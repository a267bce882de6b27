/** The parts of the `oidc` auth method that need no provider. `test/acceptance/security/oidc.test.ts` runs whole logins. */

import { expect, test } from 'vitest';
import { createAuthorizer } from '../../acl/authorizer.ts';
import { AclFilter } from '../../acl/caller.ts';
import { visibleMethod } from '../../rpc/visible.ts';
import { Harness } from '../testing/harness.ts';
import { OidcValidator } from './oidc.ts';
import { isAllowedRedirect, readOidcConfig } from './oidc-config.ts';
import { openState, sealState } from './oidc-state.ts';

const PUBLIC = {
  OIDCDiscoveryURL: 'https://id.example',
  OIDCClientID: 'proconsul',
  AllowedRedirectURIs: ['https://ui.example/ui/oidc/callback', 'http://localhost:8550/oidc/callback'],
};
const Config = { ...PUBLIC, OIDCClientSecret: 's3cret' };
const KEY = { method: 'sso', clientSecret: 's3cret' };
const EMPTY_NONCE_HASH = '47DEQpj8HBSa-_TImW-5JCeuQeRkm5NMpJWZG3hSuFU';

test.each([
  [{ OIDCClientSecret: '' }, `'OIDCClientSecret' must be set for type "oidc"`],
  [{ OIDCClientSecret: '<hidden>' }, 'is redacted'],
  [{ AllowedRedirectURIs: [] }, `'AllowedRedirectURIs' must be set`],
  [{ AllowedRedirectURIs: ['/ui'] }, 'Invalid AllowedRedirectURIs provided: [/ui]'],
  [{ JWKSURL: 'https://id.example/keys' }, `'JWKSURL' must not be set for type "oidc"`],
  [{ ClockSkewLeeway: '1m' }, `'ClockSkewLeeway' must not be set`],
  [{ OIDCLogoutURL: 'https://id.example/out' }, `'OIDCLogoutURL' is not supported`],
  [{ OIDCClientAssertion: { Audience: [] } }, `'OIDCClientAssertion' is not supported`],
  [{ JWTSupportedAlgs: ['HS256'] }, 'Invalid supported algorithm: HS256'],
  [{ Scopes: ['email'] }, 'invalid keys: Scopes'],
])('the configuration %j is refused', (fields, message) => {
  expect(() => readOidcConfig({ ...Config, ...fields })).toThrow(message);
});

test.each([
  ['https://ui.example/ui/oidc/callback', true],
  ['http://localhost:9000/oidc/callback', true],
  ['http://localhost/oidc/callback', true],
  ['https://ui.example:8443/ui/oidc/callback', false],
  ['https://ui.example/ui/oidc/callback?next=x', false],
  ['http://127.0.0.1:8550/oidc/callback', false],
  ['http://localhost:1@other.example/oidc/callback', false],
  ['http://localhost:8550/oidc/callback/..', false],
])('the redirect %s is allowed: %s', (uri, isAllowed) => {
  expect(isAllowedRedirect(readOidcConfig(Config), uri)).toBe(isAllowed);
});

test('a state opens only unchanged, for its method and secret, and for ten minutes', () => {
  const { env } = new Harness();
  const sealed = (expiresMs: number) =>
    sealState(
      { redirectUri: 'r', clientNonceHash: EMPTY_NONCE_HASH, meta: { a: 'b' }, expiresMs },
      KEY,
      env.random,
    );
  const { state, ...secrets } = sealed(env.clock.nowMs() + 1);
  expect(openState(state, KEY)).toMatchObject({ ...secrets, redirectUri: 'r' });
  const changed = [...state].map(
    (old, i) => state.slice(0, i) + (old === 'A' ? 'B' : 'A') + state.slice(i + 1),
  );
  expect([...changed, `${state} `, state.slice(0, -2), ''].filter((each) => openState(each, KEY))).toEqual(
    [],
  );
  expect([
    openState(state, { ...KEY, method: 'x' }),
    openState(state, { ...KEY, clientSecret: 'x' }),
  ]).toEqual([undefined, undefined]);
  const validator = new OidcValidator({ Name: 'SSO', Config }, env);
  const callback = { state, code: 'c', clientNonce: '', meta: { c: 'd' } };
  expect(validator.pendingLogin(callback).meta).toEqual({ a: 'b', c: 'd' });
  expect(() => validator.pendingLogin({ ...callback, meta: { c: 'x'.repeat(512) } })).toThrow('512 bytes');
  expect(() => validator.pendingLogin({ ...callback, state: sealed(env.clock.nowMs()).state })).toThrow(
    'Expired',
  );
});

test.each(['OIDCClientSecret', 'oidcclientsecret', 'oidc_client_secret', 'OIDC.Client.Secret'])(
  'the secret is hidden when it is spelled %s',
  (name) => {
    const method = {
      Name: 'sso',
      Type: 'oidc',
      Config: { ...PUBLIC, [name]: 's3cret' },
      CreateIndex: 1,
      ModifyIndex: 1,
    };
    const shown = visibleMethod(method, new AclFilter(createAuthorizer([], 'deny')));
    expect(shown.Config).toEqual({ ...PUBLIC, [name]: '<hidden>' });
  },
);
