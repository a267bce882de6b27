/** Single sign-on against the `oidc-provider` package on a secured cluster: the API, the CLI and Consul's Go client. */

import { spawn } from 'node:child_process';
import { existsSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { afterAll, beforeAll, beforeEach, describe, expect, onTestFinished, test } from 'vitest';
import { CURRENT, type Member } from '../../../launch/member.ts';
import { startProcess } from '../../../launch/process.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { freePorts } from '../../../shared/testing/ports.ts';
import { methodFor, OidcCluster } from '../oidc-cluster.ts';
import { ADA, CLIENT, signIn, startProvider, type TestProvider } from '../oidc-provider.ts';

const GO_CLIENT = join(import.meta.dirname, '../../../.cache/programs/oidc-login');
const [cliPort] = await freePorts(1);
const REDIRECT = `http://127.0.0.1:${cliPort}/oidc/callback`;

const cluster = new OidcCluster();
let [client, gateway]: Member[] = [];
let provider: TestProvider;
/** A token that has written a key. It lasts the minimum of one minute, which passes during the other tests. */
let brief: { AccessorID: string; SecretID: string };

beforeAll(async () => {
  provider = await startProvider([REDIRECT]);
  ({ client, gateway } = await cluster.setUp());
  await cluster.addMethod(gateway, {
    ...methodFor('sso', provider.issuer, [REDIRECT]),
    DisplayName: 'Company',
  });
  await cluster.addMethod(gateway, { ...methodFor('brief', provider.issuer, [REDIRECT]), MaxTokenTTL: '1m' });
  await cluster.cli(gateway, ['kv', 'versioning', 'enable', 'app/']);
  await cluster.call(gateway, 'kv/app/limit', 1);
  brief = await login('ada', { AuthMethod: 'brief' });
  await send(brief.SecretID, 'PUT', 'kv/app/limit', 2, client);
});
beforeEach(() => {
  provider.tamper = {};
});
afterAll(() => Promise.all([cluster, provider].map((each) => each?.[Symbol.asyncDispose]())));

async function send(
  token: string,
  method: string,
  path: string,
  body?: unknown,
  via = gateway,
  headers = {},
) {
  const init = { method, headers: { 'X-Consul-Token': token, ...headers }, body: JSON.stringify(body) };
  const response = await cluster.fetch(via, path, init);
  const text = await response.text();
  if (!response.ok) throw new Error(`${response.status} ${text}`);
  return JSON.parse(text);
}

const begin = async (fields = {}, via = gateway) => {
  const body = { AuthMethod: 'sso', RedirectURI: REDIRECT, ClientNonce: 'n', ...fields };
  return (await send('', 'POST', 'acl/oidc/auth-url', body, via)).AuthURL;
};
const finish = ({ searchParams }: URL, fields = {}, via = gateway, headers = {}) => {
  const body = { AuthMethod: 'sso', State: searchParams.get('state'), Code: searchParams.get('code') };
  return send('', 'POST', 'acl/oidc/callback', { ...body, ClientNonce: 'n', ...fields }, via, headers);
};
const login = async (account: string, fields = {}, via = gateway) =>
  finish(await signIn(await begin(fields, via), account), fields, via);

function startCli() {
  const sink = join(cluster.folder, `token-${crypto.randomUUID()}`);
  const flags = [`-token-sink-file=${sink}`, `-oidc-callback-listen-addr=127.0.0.1:${cliPort}`];
  const cli = startProcess({
    name: 'login',
    args: [CURRENT.agent, 'login', '-type=oidc', '-method=sso', `-http-addr=${gateway.url}`, ...flags],
    env: { BROWSER: 'true' },
  });
  onTestFinished(() => cli.stop('SIGKILL'));
  return { cli, sink, url: eventually(() => /(http:\S+)\n/.exec(cli.output())?.[1], 'the URL') };
}

test('groups become roles, through a gateway and through an agent', async () => {
  const token = await login('ada', { Meta: { host: 'h1' } });
  expect(token).toMatchObject({ Description: 'token created via OIDC login: {"host":"h1"}', User: ADA });
  expect(token.Roles.map(({ Name }) => Name).sort()).toEqual(['operators', 'staff']);
  expect(Date.parse(token.ExpirationTime) - Date.parse(token.CreateTime)).toBe(8 * 3_600_000);
  expect(await send(token.SecretID, 'PUT', 'kv/app/a', 1)).toBe(true);
  const subjects = [token, await login('ada'), await login('namesake')].map(({ Subject }) => Subject);
  expect(subjects.map((subject) => subject === token.Subject)).toEqual([true, true, false]);
  // An unverified address does not name a person.
  expect(await login('reader', {}, client)).toMatchObject({ User: 'reader', Roles: [{ Name: 'staff' }] });
  await expect(login('guest')).rejects.toThrow(
    /^403 .*no binding rule grants a permission to Guest \[31m \(guest\)$/,
  );
  expect(await cluster.call(gateway, `acl/token/${token.AccessorID}`, token)).toMatchObject({ User: ADA });
});

test("the CLI and Consul's Go client log in although the leader is killed between their two calls", async () => {
  const { cli, sink, url } = startCli();
  const env = { CONSUL_HTTP_ADDR: gateway.url };
  const go = spawn(GO_CLIENT, ['sso', REDIRECT], { env, stdio: ['pipe', 'pipe', 'inherit'] });
  onTestFinished(() => void go.kill());
  const lines = createInterface(go.stdout)[Symbol.asyncIterator]();
  const [forCli, forGo] = [await signIn(await url, 'ada'), await signIn((await lines.next()).value, 'ada')];
  expect((await fetch(`${REDIRECT}?state=other&code=x`)).status).toBe(400);
  await cluster.withLeaderKilled(async () => {
    go.stdin.write(`${forGo}\n`);
    expect(await (await fetch(forCli)).text()).toContain(`Signed in as ${ADA}.`);
    expect((await cli.exited).code).toBe(0);
    const fromGo = JSON.parse((await lines.next()).value);
    expect(fromGo.Description).toBe('token created via OIDC login: {"client":"go"}');
    for (const secret of [fromGo.SecretID, readFileSync(sink, 'utf8')])
      expect(await send(secret, 'PUT', 'kv/app/b', 1)).toBe(true);
  });
  expect(statSync(sink).mode & 0o777).toBe(0o600);
});

test("the CLI reports the provider's refusal, and can be interrupted", async () => {
  const declined = startCli();
  await fetch(await signIn(await declined.url, ''));
  expect([(await declined.cli.exited).code, existsSync(declined.sink)]).toEqual([1, false]);
  expect(declined.cli.output()).toContain('the identity provider responded with access_denied: No account');
  const waiting = startCli();
  await waiting.url;
  waiting.cli.kill('SIGINT');
  expect(await waiting.cli.exited).toEqual({ code: 1, signal: null });
});

describe('a login fails, and stores no token, with', () => {
  const tokens = async () => (await cluster.call(gateway, 'acl/tokens?authmethod=sso')).length;
  const expectRefusal = async (attempt: () => Promise<unknown>, reason: string | RegExp) => {
    const before = await tokens();
    await expect(attempt()).rejects.toThrow(reason);
    expect(await tokens()).toBe(before);
  };

  test('a reused code', async () => {
    const redirect = await signIn(await begin(), 'ada');
    await finish(redirect);
    await expectRefusal(() => finish(redirect), 'Error exchanging oidc code: 400 Bad Request: invalid_grant');
  });

  test('a wrong nonce', async () => {
    const url = new URL(await begin());
    url.searchParams.set('nonce', 'other');
    const redirect = await signIn(url.href, 'ada');
    await expectRefusal(() => finish(redirect, { ClientNonce: 'other' }), 'ClientNonce differs');
    await expectRefusal(() => finish(redirect), 'Invalid ID token nonce.');
  });

  test('a changed state', async () => {
    const redirect = await signIn(await begin(), 'ada');
    const State = redirect.searchParams
      .get('state')
      .replace(/(?<=^.{50})./, (old) => (old === 'A' ? 'B' : 'A'));
    await expectRefusal(() => finish(redirect, { State }), 'Expired or missing OAuth state.');
    // PKCE ties the code to the login that requested it.
    const another = new URL(await begin()).searchParams.get('state');
    await expectRefusal(() => finish(redirect, { State: another }), 'invalid_grant');
  });

  test("another issuer's token, even with the right key, audience and nonce", async () => {
    await using other = await startProvider([REDIRECT]);
    await cluster.addMethod(gateway, methodFor('other', other.issuer, [REDIRECT]));
    const [own, foreign] = [new URL(await begin()), new URL(await begin({ AuthMethod: 'other' }))];
    foreign.searchParams.set('nonce', own.searchParams.get('nonce'));
    await expect(finish(await signIn(foreign.href, 'ada'), { AuthMethod: 'other' })).rejects.toThrow('nonce');
    provider.tamper['/token'] = ({ body }) => Object.assign(body, { id_token: other.idTokens[0] });
    await expectRefusal(async () => finish(await signIn(own.href, 'ada')), 'issued by a different provider');
  });

  test('an unlisted redirect', () =>
    expectRefusal(() => begin({ RedirectURI: `${REDIRECT}/x` }), /^400 .*unauthorized redirect_uri/));

  test('userinfo about somebody else, or without the groups', async () => {
    provider.tamper['/me'] = ({ body }) => Object.assign(body, { sub: 'ada' });
    await expectRefusal(() => login('reader'), 'userinfo describes another subject');
    provider.tamper['/me'] = (response) => Object.assign(response, { status: 503 });
    await expectRefusal(() => login('ada'), 'lacks the claim "groups" and userinfo failed: 503');
    provider.tamper['/me'] = ({ body }) =>
      Object.assign(body, { groups: undefined, _claim_names: { groups: 'src1' } });
    await expectRefusal(() => login('ada'), 'the provider left out the claim "groups"');
  });
});

test('a retried callback returns the same token, and a refused idempotency key does not waste the code', async () => {
  const open = async () => (await cluster.call(client, 'internal/proconsul/write-session', '')).ID;
  const key = (session: string, sequence: number) => ({
    'X-Proconsul-Request-ID': `${session}.${sequence}.1`,
  });
  const [closed, shared] = [await open(), await open()];
  await send(cluster.token, 'PUT', 'kv/own', 1, client, key(closed, 1));
  const redirect = await signIn(await begin(), 'ada');
  await expect(finish(redirect, {}, client, key(closed, 2))).rejects.toThrow(/^409/);
  const token = await finish(redirect, {}, client, key(shared, 1));
  expect(await finish(redirect, {}, client, key(shared, 1))).toEqual(token);
  await expect(finish(redirect, {}, client, key(shared, 2))).rejects.toThrow('invalid_grant');
  const next = await signIn(await begin(), 'ada');
  const [first, overlapping] = await Promise.all([1, 2].map(() => finish(next, {}, client, key(shared, 3))));
  expect(overlapping).toEqual(first);
});

test('a provider that is down or misconfigured gives its cause, and affects nothing else', async () => {
  await using other = await startProvider([REDIRECT], { token_endpoint_auth_method: 'client_secret_post' });
  const save = (settings: object) =>
    cluster.call(gateway, 'acl/auth-method', methodFor('flaky', other.issuer, [REDIRECT], settings));
  const flaky = { AuthMethod: 'flaky' };
  await cluster.addMethod(gateway, methodFor('flaky', other.issuer, [REDIRECT]));
  expect((await login('ada', flaky)).User).toBe(ADA);
  await expect(save({ OIDCDiscoveryURL: `${other.issuer}/` })).rejects.toThrow('issuer did not match');
  other.tamper['/.well-known/openid-configuration'] = ({ body }) =>
    Object.assign(body, { id_token_signing_alg_values_supported: ['HS256'] });
  await expect(save({})).rejects.toThrow('signs ID tokens with HS256, but JWTSupportedAlgs allows RS256');
  other.tamper = {};
  await save({ OIDCClientSecret: 'wrong' });
  await expect(login('ada', flaky)).rejects.toThrow('401 Unauthorized: invalid_client');
  await save({ BoundAudiences: ['billing'] });
  await expect(login('ada', flaky)).rejects.toThrow('aud claim does not match any bound audience');
  await save({ OIDCClientUsePKCE: false });
  expect(await begin(flaky)).not.toContain('code_challenge');
  await save({});
  const redirect = await signIn(await begin(flaky), 'ada');
  await other[Symbol.asyncDispose]();
  await expect(finish(redirect, flaky)).rejects.toThrow(/Error exchanging oidc code: .*ECONNREFUSED/);
  await expect(save({})).rejects.toThrow(/error checking OIDCDiscoveryURL: .*ECONNREFUSED/);
  expect((await login('ada')).User).toBe(ADA);
});

test('only acl:write sees the client secret, and no log has it or an ID token', async () => {
  await cluster.addMethod(
    gateway,
    methodFor('verbose', provider.issuer, [REDIRECT], { VerboseOIDCLogging: true }),
  );
  const { SecretID } = await login('ada', { AuthMethod: 'verbose' });
  const secretFor = async (token: string) =>
    (await send(token, 'GET', 'acl/auth-method/sso')).Config.OIDCClientSecret;
  expect([await secretFor(cluster.token), await secretFor(SecretID)]).toEqual([
    CLIENT.OIDCClientSecret,
    '<hidden>',
  ]);
  expect(await send('', 'GET', 'internal/ui/oidc-auth-methods')).toContainEqual({
    Name: 'sso',
    DisplayName: 'Company',
  });
  const echo = { error: 'invalid_request', error_description: `got ${CLIENT.OIDCClientSecret}` };
  provider.tamper['/token'] = (response) => Object.assign(response, { status: 400, body: echo });
  await expect(login('ada')).rejects.toThrow('got <hidden>');
  const logs = () =>
    cluster
      .processes()
      .map((each) => each.output())
      .join() + readFileSync(cluster.auditLog);
  await expect.poll(logs).toMatch(/OIDC provider response.*operators/);
  for (const secret of [CLIENT.OIDCClientSecret, ...provider.idTokens]) expect(logs()).not.toContain(secret);
});

test('the history, key versions and audit log name the person after expiry and after a restore', async () => {
  const [lasting, reader] = [await login('ada'), await login('reader')];
  const { AccessorID } = brief;
  await eventually(
    async () => !(await cluster.fetch(gateway, `acl/token/${AccessorID}`)).ok,
    'the token to expire',
    1000,
  );
  const output = async (...args: string[]) => (await cluster.cli(gateway, args)).output;
  const archive = join(cluster.folder, 'backup.snap');
  await output('snapshot', 'save', archive);
  await output('kv', 'purge', 'app/limit');
  expect(await output('snapshot', 'restore', archive)).toContain('Restored');

  expect(await output('history', '-key=app/limit')).toContain(ADA);
  expect(await output('history', '-kind=acl')).toContain(ADA);
  expect(await output('kv', 'versions', 'app/limit')).toContain(ADA);
  const [version] = (await send(reader.SecretID, 'GET', 'kv-versions/app/limit')).Versions;
  expect(Object.keys(version)).toEqual(['Version', 'Time', 'Deleted', 'Flags', 'Value']);
  expect(readFileSync(cluster.auditLog, 'utf8')).toContain(
    JSON.stringify({ accessor_id: AccessorID, user: ADA }),
  );
  await send(lasting.SecretID, 'DELETE', 'kv/app/limit');
  expect((await cluster.call(gateway, 'kv-versions/app/limit')).Versions).toMatchObject([
    { By: ADA },
    { By: ADA },
  ]);
});
