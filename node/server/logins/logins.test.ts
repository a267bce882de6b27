/** Logins with locally signed JWTs and a test HTTPS server for keys and token reviews. */

import { createServer, type Server } from 'node:https';
import type { AddressInfo } from 'node:net';
import { exportJWK, exportSPKI, generateKeyPair, type JWTPayload, SignJWT } from 'jose';
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { silentLogger } from '../../../shared/log.ts';
import { AclRoleRequest, AuthMethodRequest, BindingRuleRequest } from '../../../shared/model/acl.ts';
import { emptyJson } from '../../lib/go-json.ts';
import { aclAuthMethodDelete, aclBindingRuleSet, aclLogout, aclRoleSet } from '../../rpc/endpoints.ts';
import { testCa } from '../../tls/testing/certificates.ts';
import { Harness } from '../testing/harness.ts';
import { Logins, storedMethod } from './logins.ts';

const keys = await generateKeyPair('RS256');
const untrustedKeys = await generateKeyPair('RS256');
const PUBLIC_KEY = await exportSPKI(keys.publicKey);
const authority = testCa();

let server: Server;
let url: string;
/** Response bodies by path. Other paths return 404. */
let pages: Record<string, unknown>;
/** Path, authorization and body of every request. */
let requests: string[][];

beforeAll(async () => {
  server = createServer(await authority.issue('localhost'), (request, response) => {
    const chunks: Buffer[] = [];
    request.on('data', (chunk: Buffer) => chunks.push(chunk));
    request.on('end', () => {
      const path = request.url ?? '';
      requests.push([path, request.headers.authorization ?? '', Buffer.concat(chunks).toString()]);
      response.statusCode = path in pages ? 200 : 404;
      response.end(JSON.stringify(pages[path] ?? null));
    });
  });
  await new Promise<void>((listening) => server.listen(0, '127.0.0.1', listening));
  url = `https://127.0.0.1:${(server.address() as AddressInfo).port}`;
});
afterAll(() => server.close());

let harness: Harness;
let logins: Logins;
let options: ConstructorParameters<typeof Logins>[0] & { primaryDatacenter: string };
beforeEach(() => {
  harness = new Harness();
  options = {
    env: harness.env,
    log: silentLogger,
    datacenter: 'dc1',
    primaryDatacenter: 'dc1',
    tables: () => harness.store.tables,
    propose: async (command) => harness.apply(command),
  };
  logins = new Logins(options);
  pages = {};
  requests = [];
});

const nowS = () => Math.floor(harness.env.clock.nowMs() / 1000);
const signed = (claims: JWTPayload, key = keys.privateKey) =>
  new SignJWT({ iat: nowS(), ...claims }).setProtectedHeader({ alg: 'RS256', kid: 'k1' }).sign(key);
const setMethod = (given: Partial<AuthMethodRequest>) =>
  logins.setMethod(
    storedMethod({ ...emptyJson(AuthMethodRequest), Name: 'ci', Type: 'jwt', ...given }, options),
  );
const bind = (given: Partial<BindingRuleRequest>) =>
  harness.write(aclBindingRuleSet, {
    rule: { ...emptyJson(BindingRuleRequest), AuthMethod: 'ci', BindType: 'service', ...given },
    isNew: true,
  });
const login = (credential: string, meta: Record<string, string> = {}) =>
  logins.login({ method: 'CI', credential, meta });

const STATIC = {
  JWTValidationPubKeys: [PUBLIC_KEY],
  BoundIssuer: 'https://ci',
  BoundAudiences: ['consul'],
  ClaimMappings: { name: 'name', '/team/x': 'team' },
  ListClaimMappings: { groups: 'groups' },
};
const GOOD = { iss: 'https://ci', aud: 'consul', name: 'Web', team: { x: 7 }, groups: 'dev' };

describe('a JWT', () => {
  it("gets the grants of all matching rules and the method's TTL", async () => {
    await setMethod({ Config: STATIC, MaxTokenTTL: 3600e9 });
    const role = harness.write(aclRoleSet, {
      role: { ...emptyJson(AclRoleRequest), Name: 'team-7' },
      isNew: true,
    });
    // biome-ignore-start lint/suspicious/noTemplateCurlyInString: the language of binding rules.
    bind({ BindName: 'svc-${value.name}', Selector: 'value.team == "7" and "dev" in list.groups' });
    bind({ BindName: 'other', Selector: 'value.name == "db"' });
    bind({ BindName: 'team-${value.team}', BindType: 'role' });
    bind({ BindName: 'no-${value.team}', BindType: 'role' });
    bind({ BindName: 'n-${value.name}', BindType: 'node' });
    // biome-ignore-end lint/suspicious/noTemplateCurlyInString: the language of binding rules.
    const token = await login(await signed(GOOD), { pod: 'p1', a: 'b' });
    expect(token).toMatchObject({
      Description: 'token created via login: {"a":"b","pod":"p1"}',
      ServiceIdentities: [{ ServiceName: 'svc-web' }],
      NodeIdentities: [{ NodeName: 'n-web', Datacenter: 'dc1' }],
      Roles: [{ ID: role.ID, Name: 'team-7' }],
      Local: true,
      AuthMethod: 'ci',
      ExpirationTime: new Date(harness.env.clock.nowMs() + 3_600_000).toISOString(),
    });
    expect(harness.write(aclLogout, { secret: token.SecretID })).toBe(true);
    expect(harness.refusal(aclLogout, { secret: token.SecretID })).toBe('403 ACL not found');
  });

  it.each<[string, () => Promise<string>, string]>([
    ['nothing', async () => '', '500 missing jwt'],
    ['nonsense', async () => 'x', '500 error parsing token: '],
    [
      'an untrusted signature',
      () => signed(GOOD, untrustedKeys.privateKey),
      '500 no known key successfully validated the token signature',
    ],
    ['no time', () => signed({ ...GOOD, iat: 0 }), '500 no issue time, notbefore, or expiration time'],
    [
      'a past expiration time',
      () => signed({ ...GOOD, exp: nowS() - 61 }),
      'validation failed, token is expired (exp)',
    ],
    [
      'no expiration and an old issue time',
      () => signed({ ...GOOD, iat: nowS() - 211 }),
      'token is expired (exp)',
    ],
    ['a later beginning', () => signed({ ...GOOD, nbf: nowS() + 61 }), 'token not valid yet (nbf)'],
    ['another issuer', () => signed({ ...GOOD, iss: 'x' }), 'validation failed, invalid issuer claim (iss)'],
    [
      'another audience',
      () => signed({ ...GOOD, aud: ['x'] }),
      'aud claim does not match any bound audience',
    ],
    [
      'an invalid name',
      () => signed({ ...GOOD, name: 'a b' }),
      'bind name for bind target is invalid: "s-a b"',
    ],
  ])('with %s is rejected', async (_, credential, text) => {
    await setMethod({ Config: STATIC });
    // biome-ignore lint/suspicious/noTemplateCurlyInString: the language of binding rules.
    bind({ BindName: 's-${value.name}' });
    const failure = await login(await credential()).catch((error) => `${error.status} ${error.message}`);
    expect(failure).toContain(text);
  });

  it('is denied if no rule matches or the method was deleted', async () => {
    await setMethod({ Config: STATIC });
    await expect(login(await signed(GOOD))).rejects.toMatchObject({
      status: 403,
      message: 'Permission denied',
    });
    harness.write(aclAuthMethodDelete, { name: 'ci' });
    await expect(login('x')).rejects.toMatchObject({ message: 'ACL not found: auth method "CI" not found' });
  });
});

describe('JWKS keys', () => {
  const published = async () => ({
    keys: [{ ...(await exportJWK(keys.publicKey)), kid: 'k1', alg: 'RS256' }],
  });

  it('are fetched from the configured URL and cached', async () => {
    pages = { '/keys': await published() };
    await setMethod({ Config: { JWKSURL: `${url}/keys`, JWKSCACert: authority.cert } });
    bind({ BindName: 'web' });
    await login(await signed({}));
    await login(await signed({}));
    // One of the requests is the probe when the method is created.
    expect(requests).toHaveLength(2);
    await expect(login(await signed({}, untrustedKeys.privateKey))).rejects.toThrow(
      'error verifying token: ',
    );
  });

  it('are found by discovery', async () => {
    pages = {
      '/.well-known/openid-configuration': { issuer: url, jwks_uri: `${url}/certs` },
      '/certs': await published(),
    };
    await setMethod({ Config: { OIDCDiscoveryURL: url, OIDCDiscoveryCACert: authority.cert } });
    bind({ BindName: 'web' });
    expect(await login(await signed({ iss: url }))).toMatchObject({ AuthMethod: 'ci' });
    await expect(login(await signed({ iss: 'x' }))).rejects.toThrow('issued by a different provider');
  });

  it('from an unavailable or untrusted server make the method invalid', async () => {
    const refusal = (Config: object) => setMethod({ Config: { ...Config } }).catch(({ message }) => message);
    const missing = await refusal({ JWKSURL: `${url}/none`, JWKSCACert: authority.cert });
    expect(missing).toContain('Invalid Auth Method: error checking JWKSURL: 404');
    expect(await refusal({ JWKSURL: `${url}/keys` })).toContain('error checking JWKSURL: ');
    expect(await refusal({ OIDCDiscoveryURL: url, OIDCDiscoveryCACert: authority.cert })).toContain(
      'error checking OIDCDiscoveryURL: 404',
    );
    expect(requests.map(([path]) => path)).toEqual(['/none', '/.well-known/openid-configuration']);
  });
});

describe('a Kubernetes service account', () => {
  const ACCOUNT = '/api/v1/namespaces/shop/serviceaccounts/web';
  const REVIEWS = '/apis/authentication.k8s.io/v1/tokenreviews';
  const review = (status: object) => ({ [REVIEWS]: { status }, [ACCOUNT]: { metadata: {} } });
  const user = { username: 'system:serviceaccount:shop:web', uid: 'u1' };
  beforeEach(async () => {
    await setMethod({
      Type: 'kubernetes',
      Config: { Host: url, CACert: authority.cert, ServiceAccountJWT: 'a.b.c' },
    });
    // biome-ignore lint/suspicious/noTemplateCurlyInString: the language of binding rules.
    bind({ BindName: '${serviceaccount.name}', Selector: 'serviceaccount.namespace == shop' });
  });

  it('is verified by TokenReview and can override its service name', async () => {
    pages = review({ authenticated: true, user });
    expect(await login('d.e.f')).toMatchObject({ ServiceIdentities: [{ ServiceName: 'web' }] });
    const spec = { token: 'd.e.f' };
    const sent = JSON.stringify({ kind: 'TokenReview', apiVersion: 'authentication.k8s.io/v1', spec });
    expect(requests).toEqual([
      [REVIEWS, 'Bearer a.b.c', sent],
      [ACCOUNT, 'Bearer a.b.c', ''],
    ]);
    pages[ACCOUNT] = { metadata: { annotations: { 'consul.hashicorp.com/service-name': 'shop-web' } } };
    expect(await login('d.e.f')).toMatchObject({ ServiceIdentities: [{ ServiceName: 'shop-web' }] });
  });

  it.each([
    [{ authenticated: false }, 'lookup failed: service account jwt not valid'],
    [{ error: 'bad' }, 'lookup failed: bad'],
    [{ authenticated: true, user: { username: 'admin' } }, 'lookup failed: unexpected username format'],
    [{ authenticated: true, user: { username: 'a:b:c:d' } }, 'username returned is not a service account'],
  ])('with review status %j is rejected', async (status, text) => {
    pages = review(status);
    await expect(login('d.e.f')).rejects.toThrow(text);
  });
});

it.each<[Partial<AuthMethodRequest>, string]>([
  [{ Name: '' }, 'Invalid Auth Method: no Name is set'],
  [{ Name: 'a b' }, "invalid Name. Only alphanumeric characters, '-' and '_' are allowed"],
  [{ Type: 'aws-iam' }, 'Invalid Auth Method: Type should be one of: ['],
  [{ MaxTokenTTL: 1e9 }, 'MaxTokenTTL 1s cannot be less than 1m0s'],
  [{ TokenLocality: 'x' }, "TokenLocality should be one of 'local' or 'global'"],
  [{ Config: {} }, "exactly one of 'JWTValidationPubKeys', 'JWKSURL', or 'OIDCDiscoveryURL' must be set"],
  [
    { Config: { ...STATIC, Foo: 1 } },
    "error decoding config: 1 error(s) decoding:\n\n* '' has invalid keys: Foo",
  ],
  [{ Config: { JWTValidationPubKeys: ['x'] } }, 'error parsing public key JWTValidationPubKeys[0]: '],
  [{ Config: { ...STATIC, JWTSupportedAlgs: ['HS256'] } }, 'Invalid supported algorithm: HS256'],
  [{ Type: 'kubernetes', Config: {} }, 'Invalid Auth Method: Config.Host is required'],
])('a method is rejected with %j', async (given, text) => {
  await expect((async () => setMethod({ Config: STATIC, ...given }))()).rejects.toThrow(text);
});

it.each<[Partial<BindingRuleRequest>, string]>([
  [{ AuthMethod: '' }, 'Invalid Binding Rule: no AuthMethod is set'],
  [{ AuthMethod: 'zz' }, 'cannot find auth method with name "zz"'],
  [{ BindType: 'x' }, 'Invalid Binding Rule: unknown BindType "x"'],
  [{ BindName: 'Bad Name' }, 'Invalid Binding Rule: invalid BindName'],
  // biome-ignore lint/suspicious/noTemplateCurlyInString: the language of binding rules.
  [{ BindName: '${value.nope}' }, 'invalid BindName: unknown variable accessed: value.nope'],
  [{ Selector: '==' }, 'invalid Binding Rule: Selector is invalid: 1:1 (0): no match found, expected: '],
])('a binding rule is rejected with %j', async (given, text) => {
  await setMethod({ Config: STATIC });
  expect(() => bind({ BindName: 'a', ...given })).toThrow(text);
});
