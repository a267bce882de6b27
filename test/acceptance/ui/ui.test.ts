/** The web UI in a real browser, at an agent and through the gateway. */

import { randomUUID } from 'node:crypto';
import { startServer, type TestServer } from 'proconsul/testing';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { startDevAgent } from '../../../launch/dev-agent.ts';
import { startCluster } from '../../../launch/local-cluster.ts';
import { request, requestText } from '../../../shared/testing/request.ts';
import { GREEN_COUNT } from '../../e2e/appearance.ts';
import { type Browser, type BrowserPage, startBrowser, violations } from '../../e2e/browser.ts';
import { FAST_TIMING_FLAGS } from '../../e2e/server-group.ts';
import { hasTool } from '../../e2e/tools.ts';

describe.skipIf(!hasTool('chromium'))('the web UI', () => {
  let registry: TestServer;
  let browser: Browser;
  let page: BrowserPage;

  beforeAll(async () => {
    [registry, browser] = await Promise.all([
      startServer({ gateway: true, args: ['-node=dev1', '-hcl=undo_window = "1h"'] }),
      startBrowser(),
    ]);
    page = browser.page;
  });

  afterAll(async () => {
    await browser?.close();
    await registry?.close();
  });

  const shows = (text: string) =>
    page.until(
      `the page to show ${text}`,
      `document.querySelector('main')?.innerText.includes(${JSON.stringify(text)})`,
    );
  const stored = async (path: string) => (await fetch(`${registry.agentAddress}/v1/kv/${path}?raw`)).text();
  const put = (path: string, body: string) => request(`${registry.agentAddress}/v1/${path}`, { body });
  const button = (label: string) =>
    `[...document.querySelectorAll('button')].find((b) => b.innerText === '${label}')`;
  /** Waits until the button with this label is enabled, and clicks it. */
  const press = async (label: string) => {
    await page.until(`a button ${label}`, `${button(label)} && !${button(label)}.disabled`);
    await page.evaluate(`(() => { const found = ${button(label)}; found.focus(); found.click(); })()`);
  };
  const path = () => page.evaluate<string>('location.pathname');

  test('the root URL redirects to a live service list', async () => {
    const check = '"Check":{"CheckID":"web-ttl","TTL":"1h","Status":"passing"}';
    await put(
      'agent/service/register',
      `{"ID":"web-1","Name":"web","Port":80,"Tags":["<b>v1</b>"],${check}}`,
    );
    await page.open(`${registry.agentAddress}/`);
    await shows('No check is critical.');
    expect(await path()).toBe('/ui/dc1/');
    await page.click('a[href="/ui/dc1/services"]');
    await shows('web');
    await shows('<b>v1</b>');
    expect(await path()).toBe('/ui/dc1/services');
    await put('agent/service/register', '{"Name":"redis","Port":6379}');
    await shows('redis');
    await page.click('a[href="/ui/dc1/services/web"]');
    await shows('127.0.0.1:80');
    await shows('Lookups are counted since');
    expect(await page.evaluate('document.activeElement.innerText')).toBe('web');
    await put('agent/check/update/web-ttl', '{"Status":"critical","Output":"<i>down</i>"}');
    await shows('0/1');
    await shows('<i>down</i>');
    await page.evaluate('history.back()');
    await shows('redis');
    expect(await path()).toBe('/ui/dc1/services');
    expect(await page.evaluate('document.activeElement.innerText')).toBe('web');
    await press('Down 1');
    await page.click('a[href="/ui/dc1/services/web"]');
    await shows('healthy, on 1 node');
    await page.evaluate('history.back()');
    await shows('1 of 3 services');
    await page.click('a[href="/ui/dc1/"]');
    await shows('web down, 0 of 1');
    await shows('<i>down</i>');
    // This page sends the same request as the previous one, but uses the result differently.
    await page.click('a[href="/ui/dc1/cluster"]');
    await shows('dev1 is the leader in term');
  });

  const key = (name: string, init = {}) =>
    page.evaluate(
      `document.activeElement.dispatchEvent(new KeyboardEvent('keydown', ${JSON.stringify({ key: name, bubbles: true, ...init })}))`,
    );

  test('supports keyboard-only navigation', async () => {
    await put('kv/config/limits.json', '{}');
    await page.open(`${registry.agentAddress}/ui/dc1/services`);
    await shows('redis');
    for (const name of ['j', 'j', 'k', 'j']) await key(name);
    expect(await page.evaluate('document.activeElement.innerText')).toBe('consul');
    await key('/');
    expect(await page.evaluate('document.activeElement.placeholder')).toContain('Filter by name');
    await key('k', { ctrlKey: true });
    await page.type('.palette input', 'limits');
    await page.until(
      'the key to be found',
      `document.querySelector('.palette a')?.innerText.includes('limits')`,
    );
    expect(await violations(page)).toEqual([]);
    await page.evaluate(`document.querySelector('.palette form').requestSubmit()`);
    await shows('ModifyIndex');
    expect(await path()).toBe('/ui/dc1/kv/config/limits.json/edit');
    expect(await page.evaluate('document.activeElement.innerText')).toBe('limits.json');
  });

  test('long lists are virtualized, and Back restores the scroll position', async () => {
    await put('catalog/register', '{"Node":"far","Address":"10.0.0.9"}');
    const services = Array.from({ length: 400 }, (_, i) => {
      const name = `many-${i}`;
      return { Service: { Verb: 'set', Node: 'far', Service: { ID: name, Service: name } } };
    });
    for (let from = 0; from < services.length; from += 100)
      await put('txn', JSON.stringify(services.slice(from, from + 100)));
    await page.open(`${registry.agentAddress}/ui/dc1/services?filter=many`);
    await shows('many-0');
    expect(await page.evaluate(`document.querySelectorAll('tbody tr').length`)).toBeLessThan(200);
    await page.evaluate('scrollTo(0, 9000)');
    await page.click('a[href="/ui/dc1/services/many-300"]');
    await shows('10.0.0.9');
    await page.evaluate('history.back()');
    await page.until('the same place', `scrollY === 9000 && document.activeElement.innerText === 'many-300'`);
    await put('catalog/deregister', '{"Node":"far"}');
  });

  test('renders arbitrary names and check output as text', async () => {
    const odd = ['<img src=x onerror=alert(1)>', `long-${'x'.repeat(10_000)}`, '\u202Eturned', '__proto__'];
    for (const [i, name] of odd.entries()) {
      const checks = ['a', 'b'].map((id) => ({
        CheckID: `${id}${i}`,
        Name: name,
        ServiceID: `${i}`,
        Status: 'critical',
        Output: `${name}\0\u001b[31m`,
      }));
      const Service = { ID: `${i}`, Service: name, Tags: [name], Meta: { of: name.slice(0, 500) } };
      await put('catalog/register', JSON.stringify({ Node: 'odd', Address: '::1', Service, Checks: checks }));
    }
    for (const address of ['', 'services', 'nodes/odd', `services/${odd[1]}`, 'timeline']) {
      await page.open(`${registry.agentAddress}/ui/dc1/${address}`);
      await shows('long-xxx');
      expect(await page.evaluate('document.documentElement.scrollWidth <= innerWidth')).toBe(true);
      const heights = `[...document.querySelectorAll('h1, .title, strong')].map((e) => e.offsetHeight)`;
      expect(Math.max(...(await page.evaluate<number[]>(heights)))).toBeLessThan(100);
      expect(await violations(page)).toEqual([]);
    }
    await put('catalog/deregister', '{"Node":"odd"}');
  });

  test('the theme choice persists', async () => {
    const background = () => page.evaluate('getComputedStyle(document.documentElement).backgroundColor');
    const before = await background();
    await page.click('button[title="Toggle theme"]');
    const after = await background();
    expect(after).not.toBe(before);
    expect(await violations(page)).toEqual([]);
    await page.open(`${registry.agentAddress}/ui/dc1/services`);
    await shows('redis');
    expect(await background()).toBe(after);
    await page.click('button[title="Toggle theme"]');
    expect(await background()).toBe(before);
  });

  test('lists nodes and members through the gateway', async () => {
    await page.open(`${registry.address}/ui/dc1/nodes`);
    await page.until(
      'the leader to be marked',
      `document.querySelector('tbody .kind')?.innerText === 'leader'`,
    );
    await page.click('a[href="/ui/dc1/nodes/dev1"]');
    await shows('Serf Health Status');
    await page.open(`${registry.address}/ui/dc1/cluster`);
    await shows('alive');
    await shows('dev1 is the leader in term');
  });

  test('a key is created, changed and deleted through the gateway', async () => {
    await page.open(`${registry.address}/ui/dc1/kv/`);
    await page.click('a[href="/ui/dc1/kv/create"]');
    await page.type('#name', 'app/greeting & more');
    await page.type('#value', 'hello, wörld');
    await press('Create key');
    await shows('ModifyIndex');
    expect(await path()).toBe('/ui/dc1/kv/app/greeting%20%26%20more/edit');
    expect(await stored('app/greeting%20%26%20more')).toBe('hello, wörld');

    await page.type('#value', 'changed');
    await page.type('#flags', '18446744073709551615');
    await press('Save');
    await page.until('the notice', `document.querySelector('.notice').innerText.includes('Saved')`);
    const entry = await (await fetch(`${registry.agentAddress}/v1/kv/app/greeting%20%26%20more`)).text();
    expect(entry).toContain('18446744073709551615');
    await page.until('the saved value to be the stored one', `${button('Save')}.disabled`);

    await press('Delete key');
    await press('Cancel');
    expect(await stored('app/greeting%20%26%20more')).toBe('changed');
    await page.until('the dialog to close', `!document.querySelector('dialog')`);
    await press('Delete key');
    await page.until('the confirmation dialog', `document.querySelector('dialog[open]')`);
    await page.click('dialog .danger:enabled');
    await shows('This folder is empty');
    expect(await path()).toBe('/ui/dc1/kv/app/');
  });

  test('concurrent edits of a key are detected and can be merged', async () => {
    const config = (port: number, pool: number) =>
      `port: ${port}\nhost: a\nuser: b\ntls: true\npool: ${pool}\n`;
    await put('kv/shared', config(1, 1));
    await page.open(`${registry.address}/ui/dc1/kv/shared/edit`);
    await page.type('#value', config(2, 1));
    await put('kv/shared', config(1, 9));
    await shows('the key was changed while you were editing');
    expect(await stored('shared')).toBe(config(1, 9));
    await press('Merge changes');
    await press('Save');
    // The button is disabled while it saves, too.
    await page.until('the notice', `document.querySelector('.notice').innerText.includes('Saved')`);
    expect(await stored('shared')).toBe(config(2, 9));
  });

  test('a lock is found from its key, and released', async () => {
    const { ID } = JSON.parse((await put('session/create', '{"Name":"export"}')).text);
    await put('session/create', '{"Name":"another"}');
    await put(`kv/locked?acquire=${ID}`, 'x');
    await page.open(`${registry.address}/ui/dc1/kv/locked/edit`);
    await page.click(`a[href="/ui/dc1/sessions?filter=id:${ID}"]`);
    await press('Release');
    await page.until(
      'the confirmation dialog',
      `document.querySelector('dialog[open]')?.innerText.includes('This releases it')`,
    );
    await page.click('dialog .danger:enabled');
    await shows('Nothing matches');
    expect(await (await fetch(`${registry.agentAddress}/v1/kv/locked`)).json()).not.toMatchObject([
      { Session: ID },
    ]);
  });

  test('offers no sign-in while ACLs are disabled', async () => {
    await page.open(`${registry.agentAddress}/ui/dc1/services`);
    await shows('redis');
    expect(await page.evaluate(`${button('Sign in')} === undefined`)).toBe(true);
  });

  test.each([
    '',
    'services',
    'services/web',
    'nodes',
    'nodes/dev1',
    'kv/',
    'kv/shared/edit',
    'sessions',
    'timeline',
    'cluster',
  ])('ui/dc1/%s has no accessibility violations', async (address) => {
    await page.open(`${registry.agentAddress}/ui/dc1/${address}`);
    await page.until(
      'the page to be loaded',
      `location.pathname === '/ui/dc1/${address}' && document.querySelector('h1') && !document.querySelector('.loading')`,
    );
    expect(await violations(page)).toEqual([]);
  });

  test('undoes a deletion from its notice, and an overwrite and a deregistration from the timeline', async () => {
    for (const value of ['first', '<b>db1</b>']) await put('kv/prod/db', value);
    await page.open(`${registry.address}/ui/dc1/kv/prod/`);
    await press('Delete folder');
    await page.click('dialog .danger:enabled');
    await page.click('.notice a');
    await shows('<b>db1</b>');
    expect(await stored('prod/db')).toBe('');
    expect(await violations(page)).toEqual([]);
    await press('Undo');
    await shows('It has its previous value again.');
    expect(await stored('prod/db')).toBe('<b>db1</b>');

    for (const value of ['limit = 100', 'limit = 0']) await put('kv/prod/limits', value);
    await put('agent/service/register?cas=0', '{"Name":"mail","Port":25,"Check":{"TTL":"1h"}}');
    await put('agent/service/deregister/mail', '');
    for (const [name, ...texts] of [
      ['prod/limits', 'limit = 100', 'limit = 0'],
      ['mail', 'port: 25'],
    ]) {
      await page.click('a[href="/ui/dc1/timeline"]');
      await page.click(`a[aria-label="Review or undo the change to ${name}"]`);
      for (const text of [...texts, '1 to restore']) await shows(text);
      await press('Undo');
      await shows('0 to restore, 0 left alone, 1 unchanged');
    }
    expect(await stored('prod/limits')).toBe('limit = 100');
    await put('agent/check/pass/service:mail', '');
    await put('agent/service/deregister/mail', '');
  });

  test('the initial assets total less than 80 kB compressed', async () => {
    const sizes = await page.evaluate<number[]>(`Promise.all(
      ['', 'app.js', 'app.css', 'favicon.svg'].map(async (name) => {
        const packed = (await fetch('/ui/' + name)).body.pipeThrough(new CompressionStream('gzip'));
        return (await new Response(packed).arrayBuffer()).byteLength;
      }),
    )`);
    expect(sizes.reduce((sum, size) => sum + size)).toBeLessThan(80_000);
  });

  test('the initial page loads no other script', async () => {
    await page.open(`${registry.agentAddress}/ui/dc1/services`);
    await shows('redis');
    const scripts = `performance.getEntriesByType('resource').flatMap(({ name }) => name.match(/[^/]+\\.js$/) ?? [])`;
    expect(await page.evaluate(scripts)).toEqual(['app.js']);
  });

  test('the browser logged no errors or policy violations', () => {
    // The browser logs the expected 404 of a missing key as an error.
    expect(page.consoleErrors.filter((text) => !text.includes('status of 404'))).toEqual([]);
  });

  test('a page that is not current says why and shows no green', async () => {
    const other = await startDevAgent();
    const recovers = () => page.until('green', `!document.querySelector('.outdated') && ${GREEN_COUNT} > 0`);
    const says = async (reason: string, meanwhile = '0') => {
      const banner = `document.querySelector('.outdated')?.innerText`;
      await page.until(reason, `(${meanwhile}, /${reason}.*Showing data from .* ago/s.test(${banner}))`);
      expect(await page.evaluate(GREEN_COUNT)).toBe(0);
    };
    try {
      await request(`${other.url}/v1/agent/service/register`, {
        body: { Name: 'web', Check: { TTL: '1h', Status: 'passing' } },
      });
      await page.open(`${other.url}/ui/dc1/`);
      await recovers();
      // Changes the responses to one of the page's reads, and moves the wall clock.
      await page.evaluate(`{
        const [send, now] = [fetch, Date.now];
        Object.assign(window, { alter: undefined, skewMs: 0 });
        Date.now = () => now() + skewMs;
        fetch = (url, init) => send(url, init).then((url.includes('/internal/ui/services') && alter) || undefined);
        window.hang = () => new Promise(() => {});
        window.marked = (name, value) => ({ body, headers }) => new Response(body, { headers: [...headers].filter(([other]) => other !== name).concat([[name, value]]) });
        window.switchTabs = () => document.dispatchEvent(new Event('visibilitychange'));
      }`);
      for (const [fault, reason, meanwhile] of [
        [`alter = marked('x-proconsul-stale', 'true'); switchTabs()`, 'The leader has not confirmed'],
        [`alter = marked('x-consul-knownleader', 'false'); switchTabs()`, 'The leader has not confirmed'],
        [`alter = () => new Response('', { status: 500 }); switchTabs()`, 'could not be updated'],
        ['alter = hang; switchTabs()', 'waiting for a response', 'skewMs += 200'],
        [
          `Object.defineProperty(document, 'hidden', { value: true, configurable: true }); switchTabs()`,
          'Updating',
        ],
        // After a suspension, only the jump of the clock starts the request that hangs.
        ['alter = hang; skewMs += 30_000', '(Updating|waiting for a response)'],
      ]) {
        await page.evaluate(fault);
        await says(reason, meanwhile);
        await page.evaluate('alter = undefined; delete document.hidden; switchTabs()');
        await recovers();
      }
      process.kill(other.process.pid, 'SIGSTOP');
      await says('No response from the agent');
      process.kill(other.process.pid, 'SIGCONT');
      await recovers();
    } finally {
      await other.process.stop('SIGKILL');
    }
  });

  test('the overview shows a failed node and the changes that preceded the failure', async () => {
    const pool = await startCluster({
      servers: 1,
      clients: 1,
      hasGateway: false,
      flagsOf: () => ['-ui', ...FAST_TIMING_FLAGS],
    });
    try {
      const [server, client] = pool.agents;
      const register = (Name: string) =>
        request(`${client?.url}/v1/agent/service/register`, { body: { Name } });
      await Promise.all(['web', 'db'].map(register));
      await fetch(`${server?.url}/v1/kv/config/limits`, { method: 'PUT', body: '1' });
      await page.open(`${server?.url}/ui/dc1/`);
      await shows('2 instances without a check');
      await client?.process.stop('SIGKILL');
      await shows('client1 is down');
      await shows('db down, 0 of 1');
      await page.click('.causes summary');
      await shows('Agent not live or unreachable');
      await shows('config/limits');
      await page.until(
        'the chart',
        `document.querySelector('.plot title')?.textContent.endsWith('to 2 critical instances')`,
      );
    } finally {
      await pool.stop();
    }
  });

  test('a permission error names the missing rule', async () => {
    const secret = randomUUID();
    const closed = await startDevAgent({}, [
      `-hcl=acl { enabled = true, tokens { initial_management = "${secret}" } }`,
    ]);
    const set = (what: string, body: object) =>
      requestText(`${closed.url}/v1/acl/${what}`, { token: secret, body });
    await set('policy', { Name: 'no-keys', Rules: 'key_prefix "" { policy = "deny" }' });
    await set('token/00000000-0000-0000-0000-000000000002', { Policies: [{ Name: 'no-keys' }] });
    try {
      await page.open(`${closed.url}/ui/dc1/kv/secret/edit`);
      await shows('Permission denied');
      await press('Why?');
      await shows('Matching rule in no-keys');
      await shows('key "secret" {');

      await page.click('a[href="/ui/dc1/acls"]');
      await shows('Permission denied');
      await page.evaluate(`sessionStorage.setItem('proconsul.token', '${secret}')`);
      await page.open(`${closed.url}/ui/dc1/acls`);
      await shows('Initial Management Token');
      expect(await violations(page)).toEqual([]);
      await page.click('a[href="/ui/dc1/acls/tokens/00000000-0000-0000-0000-000000000002"]');
      await page.type('.explain [name=name]', 'web');
      await press('Check in dc1');
      await shows('the default policy applies');
      await page.click('.tags a');
      await shows('key_prefix "" { policy = "deny" }');
      await shows('Linked tokens');
      expect(await violations(page)).toEqual([]);

      await page.click('a[href="/ui/dc1/acls"]');
      await page.click('a[href="/ui/dc1/acls/tokens/create"]');
      await page.type('.acl-form label input', 'Made by hand');
      await page.click('.acl-form [value=no-keys]');
      expect(await violations(page)).toEqual([]);
      await press('Create token');
      await shows('Made by hand');
      await shows('key_prefix "" { policy = "deny" }');
    } finally {
      await closed.process.stop('SIGKILL');
    }
  });
});
