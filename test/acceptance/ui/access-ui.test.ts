/** Visits, the Access pages and a second datacenter in Chromium, with default-deny ACLs. */

import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';
import { type LocalCluster, startCluster } from '../../../launch/local-cluster.ts';
import { CURRENT } from '../../../launch/member.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { inspectScreen } from '../../e2e/appearance.ts';
import { type Browser, type BrowserPage, startBrowser } from '../../e2e/browser.ts';
import { methodFor, OidcCluster } from '../oidc-cluster.ts';
import { ADA, startProvider, type TestProvider } from '../oidc-provider.ts';

const ADMIN = '5d0c7e0a-3a55-4d0e-9f55-0c8a3f0d7a11';
const MANAGEMENT = [{ Name: 'global-management' }];
const EXPIRED = 'Your sign-in has expired';
const TEXT = `(document.body?.innerText ?? '').replace(/\\s+/g, ' ')`;
/** Lets a test intercept the page's requests with `window.intercept = (send, url, init) => …`. */
const INTERCEPT = `{
  const send = fetch;
  fetch = (url, init) => window.intercept?.(() => send(url, init), String(url), init) ?? send(url, init);
}`;
const LOSE_RESPONSE = `window.intercept = (send, url, { method }) => method === 'PUT'
  ? send().then(() => { window.intercept = undefined; throw new TypeError('Failed to fetch'); }) : undefined`;

const dc1 = new OidcCluster({ token: ADMIN });
let dc2: LocalCluster;
let provider: TestProvider;
let browser: Browser;
let page: BrowserPage;
let origin: string;

const call = (path: string, body?: unknown, method?: string) =>
  dc1.call(dc1.firstGateway, path, body, method);
const remove = (path: string) => call(path, '', 'DELETE');
const policy = (Name: string, Rules: string, more = {}) => call('acl/policy', { Name, Rules, ...more });
const token = (Description: string, Policies: object[], more = {}) =>
  call('acl/token', { Description, Policies, ...more });
const replicated = ({ AccessorID }) =>
  eventually(async () => {
    const found = await dc2.call(dc2.servers[0], `acl/token/${AccessorID}?expanded`);
    const original = await call(`acl/token/${AccessorID}?expanded`);
    return found.ExpandedPolicies.length === original.ExpandedPolicies.length;
  }, 'replication');

beforeAll(async () => {
  const settings = (acl: object) => ({
    primary_datacenter: 'dc1',
    undo_window: '1h',
    performance: { raft_multiplier: 1 },
    acl: { enabled: true, default_policy: 'deny', ...acl },
  });
  await dc1.add({ servers: 1, settings: settings({ tokens: { initial_management: ADMIN, agent: ADMIN } }) });
  await dc1.start();
  origin = dc1.firstGateway.url;
  const [{ address, ports }] = dc1.servers;
  [dc2, provider, browser] = await Promise.all([
    startCluster({
      servers: 1,
      hasGateway: false,
      token: ADMIN,
      settings: {
        ...settings({
          enable_token_replication: true,
          tokens: { replication: ADMIN, agent: ADMIN },
        }),
        datacenter: 'dc2',
        retry_join_wan: [`${address}:${ports.serfWan}`],
      },
    }),
    startProvider([`${origin}/ui/oidc/callback`]),
    startBrowser(),
  ]);
  page = browser.page;
  await page.send('Page.addScriptToEvaluateOnNewDocument', { source: INTERCEPT });
  await policy('staff', 'key_prefix "" { policy = "write" } key_prefix "vault/" { policy = "deny" }');
  await call('acl/role', { Name: 'staff', Policies: [{ Name: 'staff' }] });
  await call('acl/role', { Name: 'operators', Policies: MANAGEMENT });
  await dc1.addMethod(dc1.firstGateway, methodFor('sso', provider.issuer, [`${origin}/ui/oidc/callback`]));
  await call('kv/vault/root', 'ROOT-SECRET');
  for (const Service of ['web', 'payments'])
    await call('catalog/register', { Node: 'host', Address: '10.0.0.1', Service: { Service } });
  await eventually(() => call('catalog/nodes?dc=dc2'), 'a path to dc2');
});
// A failed test may leave a draft, whose prompt would block the next navigation.
afterEach(() => page.evaluate(`Event.prototype.preventDefault = () => {}`));
afterAll(() => Promise.all([browser?.close(), provider?.[Symbol.asyncDispose](), dc1.stop(), dc2?.stop()]));

const text = () => page.evaluate<string>(TEXT);
const shows = (part: string) => page.until(part, `${TEXT}.includes(${JSON.stringify(part)})`);
const hides = (part: string) => page.until(`no ${part}`, `!${TEXT}.includes(${JSON.stringify(part)})`);
const fieldValue = (selector: string) => page.evaluate(`document.querySelector('${selector}')?.value`);
const go = (path: string) =>
  page.evaluate(`history.pushState(null, '', '/ui/${path}'); dispatchEvent(new Event('popstate'))`);
const FIRST_FIELD = '.acl-form label input';

/** Starts a visit in a browser that remembers nobody. */
async function open(path: string, secret = ADMIN) {
  await page.open(`${origin}/ui/robots.txt`);
  await page.until('the origin', `location.href === '${origin}/ui/robots.txt'`);
  await page.send('Network.clearBrowserCookies');
  await page.evaluate(`localStorage.clear(); sessionStorage.setItem('proconsul.token', '${secret}')`);
  await page.open(`${origin}/ui/${path}`);
}

async function useToken(secret: string) {
  await page.type('#token', secret);
  await page.press('Use token');
}

async function openWithSso(path: string, account: string) {
  await open(path, '');
  await page.press('Sign in with sso');
  await page.type('[name=account]', account);
  await page.press('Go');
  await shows(ADA);
}

/** Ends the token, and signs in through the provider's window, which this stands in for. */
async function renewAs(account: string) {
  for (const { AccessorID } of await call('acl/tokens?authmethod=sso'))
    await remove(`acl/token/${AccessorID}`);
  await shows(EXPIRED);
  const expired = await text();
  const other = await browser.openWindow();
  await other.open(`${origin}/ui/dc1/nodes`);
  await other.press('Use another sso account');
  await other.type('[name=account]', account);
  await other.press('Go');
  await hides(EXPIRED);
  await other.send('Page.close');
  return expired;
}

const inspect = (name: string) => inspectScreen(page, name);

describe('a visit', () => {
  test('keeps its drafts hidden for the same person, and ends for another with the same name', async () => {
    await openWithSso('dc1/kv/vault/create', 'ada');
    await page.type('#value', 'ADA-SECRET');
    const expired = await renewAs('ada');
    await page.until('the draft', `document.querySelector('#value')?.value === 'ADA-SECRET'`);
    await renewAs('namesake');
    await page.until('the form', `document.querySelector('#value')`);
    expect(await fieldValue('#value')).toBe('');
    await shows('unsaved changes of the previous sign-in were discarded');
    expect(expired).toContain(`Unsaved changes are kept for ${ADA}`);
  });

  test('stays signed in after a renewal, whose window closes although its first attempt failed', async () => {
    await open('dc1/nodes', '');
    await page.click('.choice input');
    await page.press('Sign in with sso');
    await page.type('[name=account]', 'ada');
    await page.press('Go');
    await shows(ADA);
    for (const { AccessorID } of await call('acl/tokens?authmethod=sso'))
      await remove(`acl/token/${AccessorID}`);
    await shows(EXPIRED);
    expect.soft(await page.evaluate(`document.querySelector('.choice input').checked`)).toBe(true);
    // Stands in for the pop-up, to which the provider returns with a refusal.
    const popup = await browser.openWindow();
    await popup.send('Page.addScriptToEvaluateOnNewDocument', {
      source: `close = () => { window.isClosed = true; }`,
    });
    await popup.open(`${origin}/ui/robots.txt`);
    await popup.until('the origin', `location.origin === '${origin}'`);
    await popup.evaluate(`sessionStorage.setItem('proconsul.oidc', '{"isPopup":true,"returnTo":"/ui/"}')`);
    await popup.open(`${origin}/ui/oidc/callback?error=access_denied`);
    await popup.press('Sign in with sso');
    await popup.type('[name=account]', 'ada');
    await popup.press('Go');
    await popup.until('the sign-in', `document.querySelector('.who')`);
    await popup.until('the window to close', 'window.isClosed');
    await popup.send('Page.close');
  });

  test('begins with the focus on the content', async () => {
    await open('dc1/nodes', '');
    await useToken(ADMIN);
    await page.until('the focus', `document.activeElement.id === 'main'`);
  });

  test('does not pass its waiting write to a pasted token', async () => {
    const ada = await token('Ada', MANAGEMENT);
    await call('kv/doomed', 1);
    await open('dc1/kv/doomed/edit', ada.SecretID);
    await page.press('Delete key');
    await page.evaluate(`window.intercept = (send, url, { method }) => method === 'DELETE'
      ? new Promise((resolve) => { window.release = resolve; window.intercept = undefined; }).then(send) : undefined`);
    await page.press('Delete key');
    await page.until('the write', 'window.release');
    await remove(`acl/token/${ada.AccessorID}`);
    await page.evaluate('release()');
    await shows(EXPIRED);
    await useToken((await token('Carl', MANAGEMENT)).SecretID);
    await shows('Carl');
    await shows('ModifyIndex');
    expect(await call('kv/doomed?raw')).toBe(1);
  });

  test("shows nothing once its token is gone, and leaves nothing in the next one's cache", async () => {
    const [ada, team] = [await token('Ada', MANAGEMENT), await token('Team', [{ Name: 'staff' }])];
    await open('dc1/kv/vault/root/edit', ada.SecretID);
    await shows('ROOT-SECRET');
    await page.type('#value', 'ROOT-SECRET, edited');
    await remove(`acl/token/${ada.AccessorID}`);
    await shows(EXPIRED);
    expect.soft(await page.evaluate('document.body.innerHTML')).not.toContain('ROOT-SECRET');
    await inspect('expired');
    await page.evaluate(`new MutationObserver(() => { window.leaked ||= document.body.innerHTML.includes('ROOT-SECRET'); })
      .observe(document, { childList: true, subtree: true, characterData: true })`);
    await useToken(team.SecretID);
    await shows('Permission denied');
    expect(await page.evaluate('window.leaked')).toBe(false);
  });

  test('hands its drafts to another token only on request', async () => {
    await open('dc1/kv/create', (await token('Team', [{ Name: 'staff' }])).SecretID);
    await page.type('#value', 'typed');
    await page.press('Team');
    await page.click('[name=drafts]');
    await inspect('account');
    await useToken(ADMIN);
    await page.press('Initial Management Token');
    expect(await fieldValue('#value')).toBe('typed');
    await useToken((await token('Carl', MANAGEMENT)).SecretID);
    await page.until('an empty form', `document.querySelector('#value')?.value === ''`);
  });

  test('takes its jobs and notices with it, and the next sign-in asks for the account', async () => {
    await openWithSso('dc1/kv/?import', 'ada');
    const file = join(dc1.folder, 'import.json');
    writeFileSync(file, JSON.stringify([{ key: 'acquisition', flags: 0, value: 'eA==' }]));
    await page.choose('[type=file]', file);
    await page.press('Preview');
    await shows('Apply 1 change');
    await page.evaluate(`window.intercept = (send, url, { method }) => method === 'PUT'
      ? new Promise((resolve) => { window.fail = () => resolve(new Response('too large', { status: 413 })); }) : undefined`);
    await page.press('Apply 1 change');
    await page.until('the write', 'window.fail');
    await go('dc1/nodes');
    await page.until('the job', `document.querySelector('.background-writes')`);
    await page.evaluate('fail()');
    await shows('acquisition');
    await page.press(ADA);
    await page.press('Sign out');
    await shows('Signed out');
    expect.soft(await text()).not.toMatch(/acquisition|Applied/);
    await page.press('Sign in with sso');
    await page.until('the provider to ask', `document.title === 'Provider'`);
  });

  test('sees a narrowed policy without a change of the data', async () => {
    const rules = (name: string) =>
      `node_prefix "" { policy = "read" } service_prefix "${name}" { policy = "read" }`;
    const { ID, Name } = await policy('narrowed', rules(''));
    await open('dc1/nodes', (await token('Team', [{ ID }])).SecretID);
    await shows('host');
    // A blocking query that timed out would also bring the change.
    await page.evaluate(`window.intercept = (send, url, { signal }) => url.includes('index=')
      ? new Promise((_, reject) => signal.addEventListener('abort', reject)) : undefined`);
    await go('dc1/services');
    await shows('payments');
    await page.until(
      'the first check',
      `performance.getEntriesByType('resource').filter(({ name }) => name.includes('/token/self')).length > 1`,
    );
    await call(`acl/policy/${ID}`, { Name, Rules: rules('web') });
    await hides('payments');
    await shows('Partial view');
  });

  test.each([
    ['a key', 'dc1/kv/narrow/kept/edit', 'KEPT-SECRET'],
    ['a key in another datacenter', 'dc2/kv/narrow/kept/edit', 'KEPT-SECRET'],
    ['a folder', 'dc1/kv/narrow/', 'kept'],
    ['an export', 'dc1/kv/narrow/?export', 'Download 1 key'],
    ['an undo', 'dc1/timeline?key=narrow/gone', 'GONE-SECRET'],
  ])('loses sight of %s when its policy is narrowed', async (name, path, secret) => {
    const { ID, Name } = await policy(
      `sight-of-${name.replaceAll(' ', '-')}`,
      'key_prefix "" { policy = "write" }',
    );
    const team = await token('Team', [{ ID }]);
    await replicated(team);
    for (const dc of ['dc1', 'dc2']) await call(`kv/narrow/kept?dc=${dc}`, 'KEPT-SECRET');
    await call('kv/narrow/gone', 'GONE-SECRET');
    await remove('kv/narrow/gone');
    await open(path, team.SecretID);
    if (name === 'an undo') await page.press('Review or undo');
    await shows(secret);
    await page.until(
      'the first check',
      `performance.getEntriesByType('resource').filter(({ name }) => name.includes('/token/self')).length > 2`,
    );
    expect(await text()).toContain(secret);
    await call(`acl/policy/${ID}`, { Name, Rules: 'key_prefix "other/" { policy = "write" }' });
    await hides(secret);
  });
});

describe('an ACL form', () => {
  test.each(['dc1', 'dc2'])('in %s restores no access that was revoked meanwhile', async (dc) => {
    const created = await token('before', MANAGEMENT, {
      NodeIdentities: [{ NodeName: 'n1', Datacenter: dc }],
    });
    const path = `acl/token/${created.AccessorID}`;
    await replicated(created);
    await open(`${dc}/acls/tokens/${created.AccessorID}`);
    await page.press('Edit');
    await page.type(FIRST_FIELD, 'after');
    await call(path, { ...created, Policies: [] });
    await page.press('Save');
    await shows('Policies: global-management → (none) Your changes Description: before → after');
    await inspect('conflict');
    await page.press('Merge changes');
    await page.press('Save');
    await shows('Saved after');
    const saved = await call(path);
    expect([saved.Description, saved.Policies, saved.NodeIdentities]).toEqual([
      'after',
      undefined,
      created.NodeIdentities,
    ]);
    expect(await page.evaluate('document.activeElement.tagName')).toBe('H1');
  });

  test('is refused by the servers if the token changes after it was read again', async () => {
    const created = await token('before', MANAGEMENT);
    await open(`dc1/acls/tokens/${created.AccessorID}`);
    await page.press('Edit');
    await page.type(FIRST_FIELD, 'after');
    await page.evaluate(`window.intercept = (send, url, { method }) => method === 'PUT'
      ? new Promise((resolve) => { window.release = resolve; }).then(send) : undefined`);
    await page.press('Save');
    await page.until('the write', 'window.release');
    await call(`acl/token/${created.AccessorID}`, { ...created, Policies: [] });
    await page.evaluate('release()');
    await shows('the token was changed while you were editing');
    expect(await call(`acl/token/${created.AccessorID}`)).not.toHaveProperty('Policies');
  });

  test('leaves a merge that would drop their rule as a conflict', async () => {
    const rule = (level) => `key_prefix "vault/" { policy = "${level}" }`;
    const { ID, Name } = await policy('contested', rule('read'));
    await open(`dc1/acls/policies/${ID}`);
    await page.press('Edit');
    await page.type('#rules', rule('write'));
    await call(`acl/policy/${ID}`, { Name, Rules: rule('deny') });
    await page.press('Save');
    await shows('Rules cannot be merged');
    await inspect('failed-merge');
    await page.press('Cancel');
  });

  test('grants nothing that the keyboard only passes, and creates one token although a response is lost', async () => {
    const renamed = await policy('a-policy-with-a-name-that-is-much-longer-than-a-phone-screen-is-wide', '');
    await open('dc1/acls/tokens/create');
    await page.type(FIRST_FIELD, 'once');
    await page.until(
      'the policies',
      `document.querySelector('.acl-form').innerHTML.includes('global-management')`,
    );
    await inspect('token-form');
    const keys = { Tab: 9, ArrowDown: 40, g: 71, ' ': 32 };
    for (const key of ['Tab', 'ArrowDown', 'ArrowDown', 'g', ' '])
      for (const type of ['keyDown', 'keyUp'])
        await page.send('Input.dispatchKeyEvent', {
          type,
          key,
          windowsVirtualKeyCode: keys[key],
          text: key.length === 1 ? key : '',
        });
    await call(`acl/policy/${renamed.ID}`, { Name: 'renamed' });
    await page.type('[name=ExpirationTTL]', '7d');
    await page.evaluate(LOSE_RESPONSE);
    await page.press('Create token');
    await shows('may or may not have been made');
    await page.press('Create token');
    await shows('Saved once');
    const created = (await call('acl/tokens')).filter(({ Description }) => Description === 'once');
    expect(created).toMatchObject([{ Policies: [{ Name: 'renamed' }] }]);
    expect(Date.parse(created[0].ExpirationTime) - Date.parse(created[0].CreateTime)).toBe(7 * 86_400_000);
    await page.until('the focus', `document.activeElement.innerText === 'once'`);
  });

  test.each([
    ['policy', 'policies'],
    ['role', 'roles'],
  ])('recognizes the %s that it has created although the response was lost', async (kind, list) => {
    await open(`dc1/acls/${list}/create`);
    await page.type(FIRST_FIELD, 'retried');
    await page.evaluate(LOSE_RESPONSE);
    await page.press(`Create ${kind}`);
    await shows('may or may not have been made');
    await page.press(`Create ${kind}`);
    await shows('Saved retried');
  });

  test('keeps a half-written policy, and warns of a misspelt rule', async () => {
    const rules = 'key_prefx "vault/" { policy = "read" }';
    await open('dc1/acls/policies/create');
    await page.type('#rules', rules);
    await page.press('Nodes');
    await hides('New policy');
    await page.evaluate('history.back()');
    await shows('New policy');
    expect.soft(await fieldValue('#rules')).toBe(rules);
    await page.type('#rules', rules);
    await shows('"key_prefx" is not an ACL resource');
    await inspect('policy-form');
    await page.press('Cancel');
  });
});

describe('a second datacenter', () => {
  test('is the one in which permissions are checked, and limits are shown', async () => {
    const only = (dc: string, prefix: string) =>
      policy(`${dc}-only`, `key_prefix "${prefix}" { policy = "write" }`, { Datacenters: [dc] });
    const limited = await token(
      'limited',
      [await only('dc1', 'one/'), await only('dc2', 'vault/')].map(({ ID }) => ({ ID })),
      {
        ServiceIdentities: [{ ServiceName: 'api', Datacenters: ['dc2'] }],
      },
    );
    await replicated(limited);
    await open(`dc2/acls/tokens/${limited.AccessorID}`);
    await page.type('[name=name]', 'api');
    await page.click('.explain button');
    await shows('Allowed. Matching rule in service identity "api"');
    await shows('These rules apply only in dc1, not in dc2.');
    await inspect('token');
    await page.send('Emulation.setDeviceMetricsOverride', {
      width: 390,
      height: 844,
      deviceScaleFactor: 1,
      mobile: false,
    });
    const topOf = (selector) => page.evaluate(`document.querySelector('.explain ${selector}').offsetTop`);
    expect(await topOf('button')).toBeGreaterThanOrEqual(await topOf('input'));
    await go('dc2/acls/policies');
    await shows('dc2-only');
    await inspect('policies');
  });

  test('says that a single sign-on is valid only in the first one', async () => {
    await openWithSso('dc1/nodes', 'ada');
    await go('dc2/cluster');
    await shows('This sign-in is valid only in dc1');
    expect(await text()).not.toMatch(/not found|operator:read/);
    await inspect('local-sign-in');
  });

  test("is not shown with the first one's members, and the header keeps one row", async () => {
    await open(
      'dc2/cluster',
      (await token('A token with a description of considerable length', MANAGEMENT)).SecretID,
    );
    await shows('is the leader');
    await shows('considerable length');
    await inspect('cluster');
    expect.soft(await page.evaluate(`document.querySelector('.top').offsetHeight`)).toBeLessThan(60);
    await shows('An agent knows only the members of its own datacenter, which is dc1.');
  });
});

describe('the live layer', () => {
  test("a folder's listing holds a blocking query", async () => {
    await open('dc1/nodes');
    await shows('host');
    await page.evaluate(
      `window.intercept = (send, url) => { window.blocks ||= url.includes('keys') && url.includes('index='); }`,
    );
    await go('dc1/kv/vault/');
    await page.until('the blocking query', 'window.blocks');
    await call('kv/vault/added', 1);
    await shows('added');
  });

  test.each([
    ['kv/vault/?export', 'Download'],
    ['timeline/undo?kind=key&key=vault/&max-index=99999', 'No previous value'],
  ])('%s recovers from an outage', async (path, expected) => {
    await open('dc1/nodes');
    await shows('host');
    await page.send('Network.enable');
    await page.send('Network.setBlockedURLs', { urls: ['*/v1/kv/*', '*/v1/undo*'] });
    await go(`dc1/${path}`);
    await shows('Failed to fetch');
    await page.send('Network.setBlockedURLs', { urls: [] });
    await hides('Failed to fetch');
    await shows(expected);
  });

  test('a page whose script was unreachable loads by itself', async () => {
    await open('dc1/services');
    await shows('payments');
    await page.send('Network.enable');
    await page.send('Network.setBlockedURLs', { urls: ['*/on-demand.js*'] });
    await go('dc1/kv/vault/');
    await shows('could not be loaded');
    await page.send('Network.setBlockedURLs', { urls: [] });
    await shows('Delete folder');
  });

  test('a save that waits for a dead server is shown as waiting', async () => {
    await open('dc1/kv/vault/root/edit');
    await page.type('#value', 'later');
    await page.until('the permission', `document.querySelector('form .primary:enabled')`);
    await dc1.servers[0].process.stop('SIGKILL');
    await page.press('Save');
    await shows('No response from the agent. Your change is waiting for a response.');
    await inspect('unreachable');
    await dc1.servers[0].run(CURRENT);
    await shows('Saved vault/root');
  });
});
