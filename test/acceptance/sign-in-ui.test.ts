/** Signing in to the web UI in Chromium, against the `oidc-provider` package and a secured cluster. */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import axe from 'axe-core';
import { afterAll, afterEach, beforeAll, beforeEach, expect, test } from 'vitest';
import type { Member } from '../../launch/member.ts';
import type { LocalProcess } from '../../launch/process.ts';
import { eventually } from '../../shared/testing/eventually.ts';
import { freePorts } from '../../shared/testing/ports.ts';
import { type Browser, type BrowserPage, startBrowser } from '../e2e/browser.ts';
import { installPackage, RUNTIMES } from './gateway-runtimes.ts';
import { methodFor, OidcCluster } from './oidc-cluster.ts';
import { ADA, startProvider, type TestProvider } from './oidc-provider.ts';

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
  (await cluster.call(gateway, 'acl/tokens?authmethod=sso')) as { AccessorID: string }[];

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
  await page.until('the author', `document.querySelector('.versions option')?.text.endsWith('by ${ADA}')`);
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
    expression: `document.querySelector('dialog .primary').click()`,
    userGesture: true,
  });
  await page.until('the dialog to close', `!document.querySelector('dialog')`);
  expect(await page.evaluate(`document.querySelector('[name=port]').value`)).toBe('8081');
  await page.click('main form .primary');
  await expect
    .poll(() => cluster.call(gateway, 'catalog/service/web'))
    .toMatchObject([{ ServicePort: 8081 }]);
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
