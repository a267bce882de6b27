/** What the web UI shows during incidents and bulk changes, in Chromium on one secured cluster. */

import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { eventually } from '../../shared/testing/eventually.ts';
import { type Browser, type BrowserPage, INSECURE_HOST, startBrowser } from '../e2e/browser.ts';
import { hasTool } from '../e2e/tools.ts';
import { startTargetsCluster, type TargetsCluster } from './targets-cluster.ts';

describe.skipIf(!hasTool('chromium'))('the web UI during an incident', () => {
  let site: TargetsCluster;
  let browser: Browser;
  let page: BrowserPage;

  beforeAll(async () => {
    site = await startTargetsCluster();
    browser = await startBrowser();
    page = browser.page;
    await signIn(page, site.gateway.url, site.cluster.token);
  });
  afterAll(() => Promise.all([browser?.close(), site?.cluster[Symbol.asyncDispose]()]));

  const call = (path: string, body?: unknown) => site.cluster.call(site.gateway, path, body);
  const shows = (text: string, on = page) =>
    on.until(text, `document.body?.innerText.includes(${JSON.stringify(text)})`);
  async function signIn(on: BrowserPage, origin: string, token: string) {
    await on.open(`${origin}/ui/robots.txt`);
    await on.until('the origin', `location.origin === '${origin}'`);
    await on.evaluate(`sessionStorage.setItem('proconsul.token', '${token}')`);
  }
  async function open(path: string, text: string) {
    await page.open('about:blank');
    await page.open(`${site.gateway.url}/ui/dc1/${path}`);
    await shows(text);
  }
  const press = (label: string) =>
    page.until(
      `the button ${label}`,
      `[...(document.querySelector('dialog[open]') ?? document).querySelectorAll('button:enabled, a')]
        .filter((each) => each.innerText === ${JSON.stringify(label)}).slice(0, 1).map((each) => each.click()).length`,
    );

  test('six windows on an insecure origin stay live, each with its own token', async () => {
    const origin = site.gateway.url.replace('127.0.0.1', INSECURE_HOST);
    const register = (Port: number) =>
      call('catalog/register', { Node: 'wall', Address: '10.9.9.9', Service: { Service: 'wall', Port } });
    await register(1001);
    const narrow = await site.token(
      'service "from-file" { policy = "read" }\nnode_prefix "" { policy = "read" }',
    );
    const windows: BrowserPage[] = [];
    for (let i = 0; i < 7; i++) {
      const window = await browser.openWindow();
      // Holds every blocking query until its result changes, so that a timeout cannot free a connection.
      await window.send('Page.addScriptToEvaluateOnNewDocument', {
        source: `{
          const [send, later] = [fetch, setTimeout];
          fetch = (url, init) => send(url.replace('wait=55s', 'wait=10m'), init);
          setTimeout = (run, ms) => later(run, ms > 60_000 ? 600_000 : ms);
        }`,
      });
      await signIn(window, origin, i < 6 ? site.cluster.token : narrow);
      let isOpen = false;
      void window.open(`${origin}/ui/dc1/services/wall`).then(() => (isOpen = true));
      await eventually(() => isOpen, `a connection for window ${i + 1}`);
      await shows(i < 6 ? '10.9.9.9:1001' : 'No instances', window);
      windows.push(window);
    }
    const restricted = windows.at(-1) as BrowserPage;
    for (const port of [1002, 1003]) {
      await register(port);
      for (const window of windows.slice(0, 6)) await shows(`10.9.9.9:${port}`, window);
    }
    for (const window of windows)
      expect(await window.evaluate('[document.hidden, isSecureContext]')).toEqual([false, false]);
    expect(await restricted.evaluate('document.body.innerText')).not.toContain('10.9.9.9');
    for (const window of windows) await window.send('Page.close');
  });

  test('a bulk write continues on other pages, and the browser asks before closing', async () => {
    await open('instances/import', 'File encoding');
    const rows = Array.from({ length: 40 }, (_, i) => `pasted\t10.1.0.${i}\t80`);
    await page.type('#cells', ['Name\tAddress\tPort', ...rows].join('\n'));
    await press('Preview');
    await shows('40 to add');
    // Writes wait until the test releases them, and one of them fails.
    await page.evaluate(`{
      const [send, gate] = [fetch, new Promise((resolve) => { window.release = resolve; })];
      fetch = async (url, init) => {
        if (init.method === 'GET') return send(url, init);
        await gate;
        const isRefused = new TextDecoder().decode(init.body).includes('10.1.0.39');
        return isRefused ? new Response('refused', { status: 400 }) : send(url, init);
      };
    }`);
    await press('Apply 40 changes');
    await press('Nodes');
    await shows('server1');
    await shows('Applied 0 of 40 changes');
    const asksBeforeClosing = () =>
      page.evaluate(`!dispatchEvent(new Event('beforeunload', { cancelable: true }))`);
    expect(await asksBeforeClosing()).toBe(true);
    await page.evaluate('release()');
    await shows('pasted-10.1.0.39-80: refused');
    await shows('Applied 39 of 40 changes');
    await eventually(
      async () => ((await call('catalog/service/pasted')) as []).length === 39,
      '39 instances',
    );
    expect(await page.evaluate('location.pathname')).toBe('/ui/dc1/nodes');
    expect(await asksBeforeClosing()).toBe(false);
    await press('Dismiss');
    await page.until('the report to close', `!document.body.innerText.includes('refused')`);
  });
});
