/** Signing in to the web UI in Chromium, against the `oidc-provider` package and a secured cluster. */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import axe from 'axe-core';
import { afterAll, afterEach, beforeAll, beforeEach, expect, test } from 'vitest';
import type { Member } from '../../../launch/member.ts';
import type { LocalProcess } from '../../../launch/process.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { freePorts } from '../../../shared/testing/ports.ts';
import { GREEN_COUNT, layoutProblems } from '../../e2e/appearance.ts';
import { type Browser, type BrowserPage, startBrowser } from '../../e2e/browser.ts';
import { installPackage, RUNTIMES } from '../gateway-runtimes.ts';
import { methodFor, OidcCluster } from '../oidc-cluster.ts';
import { ADA, startProvider, type TestProvider } from '../oidc-provider.ts';

const cluster = new OidcCluster();
let [client, gateway]: Member[] = [];
let provider: TestProvider;
let worker: LocalProcess;
let workerUrl: string;
let browser: Browser;
let page: BrowserPage;

beforeAll(async () => {
  ({ client, gateway } = await cluster.setUp());
  const project = join(cluster.folder, 'project');
  installPackage(project);
  const [port] = await freePorts(1);
  const { prefix, start } = RUNTIMES.find(({ name }) => name === 'workerd, mounted');
  worker = await start({ project, port, agentUrl: client.url, settings: { GATEWAY_TOKEN: cluster.token } });
  workerUrl = `http://127.0.0.1:${port}${prefix}`;
  const redirects = [client.url, gateway.url, workerUrl].map((url) => `${url}/ui/oidc/callback`);
  provider = await startProvider(redirects);
  await cluster.addMethod(gateway, {
    ...methodFor('sso', provider.issuer, redirects),
    DisplayName: 'Company',
  });
  await cluster.call(gateway, 'kv-versioning/app/', '');
  for (const value of [1, 2]) await cluster.call(gateway, 'kv/app/limit', value);
  // The Worker reaches only this agent.
  await cluster.call(client, 'agent/service/register', { Name: 'web', Port: 80 });
  await eventually(async () => (await fetch(`${workerUrl}/ready`)).ok, 'the Worker');
  browser = await startBrowser();
  page = browser.page;
});
beforeEach(async () => {
  await page.send('Network.clearBrowserCookies');
  for (const url of [client.url, gateway.url, workerUrl])
    await page.send('Storage.clearDataForOrigin', {
      origin: new URL(url).origin,
      storageTypes: 'local_storage',
    });
});
afterEach(() => page.open('about:blank'));
afterAll(async () => {
  await Promise.all([browser?.close(), worker?.stop('SIGKILL'), provider?.[Symbol.asyncDispose]()]);
});

const shows = (text: string, tab = page) =>
  tab.until(text, `document.body?.innerText.includes(${JSON.stringify(text)})`);
const press = (label: string, tab = page, within = '') =>
  tab.until(
    label,
    `[...document.querySelectorAll('${within} button')].some((b) => b.innerText === ${JSON.stringify(label)} && !b.disabled && !b.click())`,
  );
const address = () => page.evaluate('location.href');
const tokensOfSso = async () =>
  (await cluster.call(gateway, 'acl/tokens?authmethod=sso')) as {
    AccessorID: string;
    SecretID: string;
    User: string;
  }[];

async function expectAccessible() {
  await page.evaluate(axe.source);
  const violations = `axe.run().then(({ violations }) => violations.map(({ help, nodes }) => help + ': ' + nodes[0].html))`;
  expect(await page.evaluate(violations)).toEqual([]);
}

async function enterAccount(account: string, tab = page) {
  await tab.type('[name=account]', account);
  await press('Go', tab);
}

async function signInAt(url: string, account: string, name: string) {
  await page.open(url);
  await press('Sign in with Company');
  await enterAccount(account);
  await shows(name);
}

async function useToken(token: string) {
  await page.type('#token', token);
  await press('Use token');
}

test('a visitor signs in across an election, reaches the requested page, and signs out of every tab', async () => {
  const wanted = `${gateway.url}/ui/dc1/kv/app/limit/edit?filter=li`;
  await page.send('Fetch.enable', { patterns: [{ urlPattern: '*/oidc-auth-methods' }] });
  await page.open(wanted);
  await shows('Sign in to Proconsul');
  expect(await page.evaluate('document.body.textContent')).toContain('Loading single sign-on methods');
  await page.send('Fetch.disable');
  await shows('Sign in with Company');
  await expectAccessible();
  await useToken('wrong');
  await shows('Token not found');
  await press('Sign in with Company');
  await page.until('the provider', `document.title === 'Provider'`);
  await cluster.withLeaderKilled(async () => {
    await enterAccount('ada');
    await shows(ADA);
  });
  expect(await address()).toBe(wanted);
  await page.type('#value', '3');
  await press('Save');
  await shows(`Replaced by ${ADA}`);
  await shows(`ago by ${ADA}`);
  expect(
    await page.evaluate('JSON.stringify([localStorage, sessionStorage, document.cookie])'),
  ).not.toContain((await tokensOfSso())[0].SecretID);

  const tab = await browser.openWindow();
  await tab.open(`${gateway.url}/ui/dc1/services`);
  await shows(ADA, tab);
  await press(ADA);
  await shows('Sign in with Company');
  await expectAccessible();
  await press('Sign out');
  for (const each of [page, tab]) await shows('Sign in to Proconsul', each);
  await expect.poll(tokensOfSso).toEqual([]);
  await tab.open('about:blank');
});

test('only "stay signed in" outlasts the session cookies, which a browser drops when it closes', async () => {
  const reopen = async () => {
    await page.open('about:blank');
    await page.send('Network.clearBrowserCookies');
    await page.open(`${client.url}/ui/dc1/services`);
  };
  await signInAt(`${client.url}/ui/dc1/services`, 'ada', ADA);
  const { cookies } = await page.send('Network.getCookies');
  expect(cookies.filter(({ name }) => name.startsWith('proconsul'))).toMatchObject([{ session: true }]);
  await expect.poll(() => readFileSync(cluster.auditLog, 'utf8')).toContain('/v1/acl/oidc/callback');
  expect(readFileSync(cluster.auditLog, 'utf8')).not.toContain('code=');
  await reopen();
  await page.click('.choice input');
  await useToken(cluster.token);
  await shows('Initial Management Token');
  await reopen();
  await shows('Initial Management Token');
});

test('a token that ends asks again and keeps an unsaved form, on Workers under a path prefix', async () => {
  await signInAt(`${workerUrl}/ui/dc1/instances/edit/web/client`, 'ada', ADA);
  expect(await address()).toBe(`${workerUrl}/ui/dc1/instances/edit/web/client`);
  await page.type('main form [name=port]', '8081');
  for (const { AccessorID } of await tokensOfSso())
    await cluster.call(gateway, `acl/token/${AccessorID}`, '', 'DELETE');
  await shows('Your sign-in has expired');
  await expectAccessible();
  // The provider remembers the person, so its window closes without input.
  await shows('Sign in with Company');
  await page.send('Runtime.evaluate', {
    expression: `document.querySelector('.sign-in .primary').click()`,
    userGesture: true,
  });
  await page.until('the form', `document.querySelector('[name=port]')`);
  expect(await page.evaluate(`document.querySelector('[name=port]').value`)).toBe('8081');
  await page.click('main form .primary');
  await expect
    .poll(() => cluster.call(gateway, 'catalog/service/web'))
    .toMatchObject([{ ServicePort: 8081 }]);
});

test('a person switches accounts, is named in the history, and sees no green once the token is gone', async () => {
  const earlier = (await tokensOfSso()).map(({ AccessorID }) => AccessorID);
  const tokens = async () => (await tokensOfSso()).filter(({ AccessorID }) => !earlier.includes(AccessorID));
  const hasTokensOf = (...users: string[]) =>
    expect.poll(async () => (await tokens()).map(({ User }) => User)).toEqual(users);
  const lastAuthor = async (query: string) =>
    ((await cluster.call(gateway, `history?limit=1&${query}`)) as { By?: string }[])[0].By;
  await signInAt(`${gateway.url}/ui/dc1/`, 'guest', 'no binding rule grants a permission');
  await press('Sign in with Company');
  await enterAccount('reader');
  await press('reader');
  await hasTokensOf('reader');
  await press('Sign in with Company');
  await enterAccount('ada');
  await shows(ADA);
  await hasTokensOf(ADA);
  expect(await lastAuthor('kind=acl')).toBe('reader');

  const headers = { 'X-Consul-Token': (await tokens())[0].SecretID };
  const asAda = async (path: string) =>
    expect((await cluster.fetch(gateway, `agent/service/${path}`, { method: 'PUT', headers })).status).toBe(
      200,
    );
  for (const ID of ['web-2', 'web-3'])
    await cluster.call(client, 'agent/service/register', {
      ID,
      Name: 'web',
      Check: { TTL: '1h', Status: 'passing' },
    });
  await cluster.call(client, 'agent/service/maintenance/web-2?enable=true', '');
  await asAda('maintenance/web-2?enable=false');
  expect(await lastAuthor('service=web&kind=health')).toBe(ADA);
  await asAda('deregister/web-2');
  expect(await lastAuthor('service=web&kind=service')).toBe(ADA);

  // A partial view is never green.
  const [{ AccessorID }] = await tokens();
  const token = await cluster.call(gateway, `acl/token/${AccessorID}`);
  await cluster.call(gateway, `acl/token/${AccessorID}`, {
    ...token,
    Policies: [{ Name: 'global-management' }],
  });
  await page.open('about:blank');
  await page.open(`${gateway.url}/ui/dc1/`);
  await page.until('green', `${GREEN_COUNT} > 0`);
  await cluster.call(gateway, `acl/token/${(await tokens())[0].AccessorID}`, '', 'DELETE');
  await shows('Your sign-in has expired.');
  expect(await page.evaluate(GREEN_COUNT)).toBe(0);

  await page.open('about:blank');
  await page.open(`${gateway.url}/ui/dc1/`);
  await press('Use another Company account');
  await enterAccount('reader');
  await press('reader');
  await useToken(cluster.token);
  await hasTokensOf();
});

test('a read-only token is offered no write', async () => {
  // Records every action that a page ever offers, however briefly.
  const source = `window.offered = new Set();
    new MutationObserver(() => {
      for (const each of document.querySelectorAll('main button:enabled, main a')) offered.add(each.textContent);
    }).observe(document, { childList: true, subtree: true });`;
  await page.send('Page.addScriptToEvaluateOnNewDocument', { source });
  const hides = async (...labels: string[]) => {
    await page.until(
      'the permissions',
      `performance.getEntriesByType('resource').some(({ name }) => name.endsWith('/acl/authorize'))`,
    );
    const offered = await page.evaluate<string[]>('[...offered]');
    expect(labels.filter((label) => offered.includes(label))).toEqual([]);
  };
  await cluster.call(client, 'kv/plain', 1);
  await cluster.call(client, 'session/create', { Name: 'job' });
  await signInAt(
    `${gateway.url}/ui/dc1/kv/app/limit/edit`,
    'reader',
    'The token lacks key:write on “app/limit”.',
  );
  await shows('Previous versions');
  await hides('Save', 'Delete key', 'New key', 'Restore');
  await expectAccessible();
  for (const [path, text, ...labels] of [
    ['kv/app/', 'limit', 'Delete folder', 'New key'],
    ['kv/plain/edit', 'are not kept', 'Turn on versioning'],
    ['instances', 'Select all', 'Import', 'Add instance'],
    ['instances/new', 'The token lacks service:write.'],
    ['sessions', 'job', 'Release'],
    ['acls', 'Permission denied', 'New token'],
  ]) {
    await page.open(`${gateway.url}/ui/dc1/${path}`);
    await shows(text);
    await hides(...labels);
  }
});

test('a failed sign-in says why, and a callback never leads to another site', async () => {
  await signInAt(`${gateway.url}/ui/dc1/nodes`, 'guest', 'no binding rule grants a permission to Guest');
  expect(await address()).toBe(`${gateway.url}/ui/dc1/nodes`);
  await page.open(`${gateway.url}/ui/oidc/callback?code=a&state=b`);
  await shows('This sign-in did not begin in this tab.');
  await page.evaluate(
    `sessionStorage.setItem('proconsul.oidc', JSON.stringify({ returnTo: '//localhost/ui/' }))`,
  );
  await page.open(`${gateway.url}/ui/oidc/callback?error=access_denied`);
  await shows('responded with access_denied');
  expect(await address()).toBe(`${gateway.url}/ui/`);
});

test('no column is clipped or overlaps another, on any page', async () => {
  const problems: string[] = [];
  const inspect = async (name: string) =>
    problems.push(...(await layoutProblems(page)).map((problem) => `${name}, ${problem}`));
  await cluster.call(client, 'agent/check/fail/service:web-3?note=HTTP+GET+503:+the+disk+is+full', '');
  await page.open(`${gateway.url}/ui/dc1/instances/import`);
  await useToken(cluster.token);
  const rows = [
    ['Service', 'Mgmt IP', 'Exporter Port', 'Tags', 'Asset tag', 'Responsible team', 'Rack'],
    ...[1, 2, 203].map((i) => [
      'node-exporter',
      `127.0.62.${i}`,
      9100,
      'metrics',
      `INV-2024-00${i}`,
      'storage',
      'B12',
    ]),
  ];
  await page.type('#cells', rows.map((cells) => cells.join('\t')).join('\n'));
  await press('Preview');
  await shows('3 to add');
  await inspect('import');
  await press('Apply 3 changes');
  await shows('Applied 3 of 3');
  for (const [path, text] of [
    ['', 'web'],
    ['services', 'node-exporter'],
    ['services/web', 'the disk is full'],
    ['instances', 'node-exporter-127.0.62.203-9100'],
    ['instances/edit/web/client', ADA],
    ['instances/prometheus', 'scrape_configs'],
    ['nodes', 'server3'],
    ['nodes/client', 'web-3'],
    ['kv/app/', ADA],
    ['kv/app/?export', 'Download'],
    ['kv/app/?import', 'Prefix'],
    ['kv/app/limit/edit', `Replaced by ${ADA}`],
    ['sessions', 'job'],
    ['timeline', ADA],
    ['cluster', 'Gossip address'],
    ['acls', ADA],
    ['acls/policies', 'operators'],
    ['acls/roles', 'operators'],
    ['acls/auth-methods', 'Company'],
    ['acls/binding-rules', '"staff" in list.groups'],
  ]) {
    await page.evaluate(
      `history.pushState(null, '', '/ui/dc1/${path}'); dispatchEvent(new Event('popstate'))`,
    );
    await shows(text);
    await page.until('the content', `!document.querySelector('.loading, .outdated')`);
    await inspect(path);
  }
  expect(problems).toEqual([]);
});
