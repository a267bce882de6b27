/** Health without the registering token, on a secured cluster. */

import { readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { LocalCluster } from '../../../launch/local-cluster.ts';
import { CURRENT, type Member } from '../../../launch/member.ts';
import { fileNameOf } from '../../../node/definitions/registration.ts';
import { eventually, eventuallyHolds } from '../../../shared/testing/eventually.ts';
import { freePorts } from '../../../shared/testing/ports.ts';
import { type Browser, type BrowserPage, startBrowser, violations } from '../../e2e/browser.ts';
import { methodFor } from '../oidc-cluster.ts';
import { ADA, startProvider, type TestProvider } from '../oidc-provider.ts';

const EDITOR = 'node_prefix "" { policy = "read" } service_prefix "" { policy = "write" }';
const cluster = new LocalCluster();
const failing = new Set<string>();
const application = createServer(({ url = '' }, response) =>
  response.writeHead(failing.has(url.slice(1)) ? 503 : 200).end(),
);
let [server, client, gateway]: Member[] = [];
let applicationPort: number;
let provider: TestProvider;
let browser: Browser;
let page: BrowserPage;

beforeAll(async () => {
  await cluster.init(CURRENT, 1);
  server = await cluster.agent('server1');
  client = await cluster.agent('client', { ui_config: { enabled: true } });
  gateway = await cluster.gateway('gateway');
  await Promise.all([server.run(CURRENT), client.run(CURRENT)]);
  await gateway.run(CURRENT);
  [applicationPort] = await freePorts(1);
  application.listen(applicationPort, '127.0.0.1');
  const redirects = [client, gateway].map(({ url }) => `${url}/ui/oidc/callback`);
  [provider, browser] = await Promise.all([startProvider(redirects), startBrowser()]);
  page = browser.page;
  await eventually(() => cluster.call(gateway, 'acl/policy', { Name: 'editor', Rules: EDITOR }));
  await eventually(() =>
    cluster.call(server, 'acl/auth-method', {
      ...methodFor('sso', provider.issuer, redirects),
      DisplayName: 'Company',
    }),
  );
  await cluster.call(server, 'acl/binding-rule', {
    AuthMethod: 'sso',
    BindType: 'policy',
    BindName: 'editor',
  });
});
afterAll(async () => {
  application.close().closeAllConnections();
  await Promise.all([browser?.close(), provider?.[Symbol.asyncDispose](), cluster.stop()]);
});

/** Registers a passing instance at the client agent with a new service identity, and returns that token. */
async function register(
  Name: string,
  check: object = { HTTP: `http://127.0.0.1:${applicationPort}/${Name}`, Interval: '1s' },
) {
  const token = await cluster.call(server, 'acl/token', { ServiceIdentities: [{ ServiceName: Name }] });
  const body = JSON.stringify({
    Name,
    Address: '192.0.2.1',
    Port: 80,
    Check: { ...check, Status: 'passing' },
  });
  const headers = { 'X-Consul-Token': token.SecretID };
  await eventually(
    async () => (await cluster.fetch(client, 'agent/service/register', { method: 'PUT', body, headers })).ok,
  );
  return token;
}

const revoke = ({ AccessorID }) => cluster.call(server, `acl/token/${AccessorID}`, {}, 'DELETE');
const statusIn = async (name: string) => (await cluster.call(server, `health/checks/${name}`))[0]?.Status;
const tagsOf = async (name: string) =>
  (await cluster.call(server, `catalog/service/${name}`))[0]?.ServiceTags;
const storedToken = (id: string) =>
  JSON.parse(readFileSync(join(cluster.folder, 'client/services', fileNameOf(id)), 'utf8')).Token;
const shows = (text: string) =>
  page.until(text, `document.body?.innerText.includes(${JSON.stringify(text)})`);

/** Waits until the catalog has the status, and DNS answers accordingly. */
const becomes = (name: string, status: 'passing' | 'critical') =>
  eventuallyHolds(async () => {
    expect(await statusIn(name)).toBe(status);
    const headers = { 'X-Consul-Token': cluster.token };
    const { Answer = [] } = await (
      await fetch(`${gateway.url}/resolve?name=${name}.service.consul`, { headers })
    ).json();
    expect(Answer).toHaveLength(status === 'passing' ? 1 : 0);
  });

async function signIn({ url }: Member, path: string) {
  await page.open('about:blank');
  await page.send('Network.clearBrowserCookies');
  await page.send('Storage.clearDataForOrigin', { origin: url, storageTypes: 'local_storage' });
  await page.open(`${url}/ui/dc1/${path}`);
  await page.press('Sign in with Company');
  await page.type('[name=account]', 'ada');
  await page.press('Go');
  await shows(ADA);
}

test('the history names the caller of a deregistration', async () => {
  const { AccessorID, SecretID } = await register('gone');
  const init = { method: 'PUT', headers: { 'X-Consul-Token': SecretID } };
  expect((await cluster.fetch(client, 'agent/service/deregister/gone', init)).status).toBe(200);
  expect(await cluster.call(server, 'history?service=gone&kind=service&limit=1')).toMatchObject([
    { Action: 'deleted', Accessor: AccessorID },
  ]);
});

test('without a valid agent token either, the UI says that the agent cannot sync', async () => {
  await revoke(await register('old'));
  await cluster.call(client, 'agent/token/agent', { Token: 'lost-in-a-restore' });
  failing.add('old');
  for (const [front, path] of [
    [client, 'instances'],
    [gateway, 'services/old'],
  ] as const) {
    await signIn(front, path);
    await shows('Agent cannot sync');
    expect(await violations(page)).toEqual([]);
  }
  expect(await statusIn('old')).toBe('passing');
  await cluster.call(client, 'agent/token/agent', { Token: client.settings.acl.tokens.agent });
  await becomes('old', 'critical');
  await page.until('the warning to end', `!/sync/i.test(document.querySelector('main').innerText)`);
});

test('a TTL check expires after its token is deleted, and health survives a restart of the agent', async () => {
  await revoke(await register('job', { TTL: '2s' }));
  await becomes('job', 'critical');
  await client.process.stop('SIGKILL');
  failing.delete('old');
  await client.run(CURRENT);
  await becomes('old', 'passing');
});

test.each(['client', 'gateway'])('an edit in the UI of the %s outlasts the sign-in', async (name) => {
  const { SecretID } = await register(name);
  await signIn(name === 'client' ? client : gateway, `instances/edit/${name}/client`);
  await page.type('[name=tags]', 'edited');
  await page.press('Save');
  await shows(`Saved ${name}`);
  await page.press(ADA);
  await page.press('Sign out');
  await shows('Sign in to Proconsul');
  failing.add(name);
  await becomes(name, 'critical');
  expect([await tagsOf(name), storedToken(name)]).toEqual([['edited'], SecretID]);
});

test("`apply` keeps an instance's token, and replaces one that is gone", async () => {
  const [kept, lost] = [await register('kept'), await register('lost')];
  await revoke(lost);
  const file = join(cluster.folder, 'services.csv');
  writeFileSync(
    file,
    'name,id,address,port,tags\nkept,kept,192.0.2.1,80,applied\nlost,lost,192.0.2.1,80,applied\n',
  );
  expect(await cluster.cli(gateway, ['apply', '-yes', '-owner=test', '-f', file])).toMatchObject({ code: 0 });
  expect([await tagsOf('kept'), await tagsOf('lost')]).toEqual([['applied'], ['applied']]);
  expect([storedToken('kept'), storedToken('lost')]).toEqual([kept.SecretID, cluster.token]);
});
