/**
 * Every page and dialog in Chromium, in front of real Consul, with default-deny ACLs.
 * `UI_SCREENSHOTS` names a directory for a picture of each.
 */

import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { type LocalCluster, startCluster } from '../../../launch/local-cluster.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { type Browser, startBrowser, violations } from '../../e2e/browser.ts';
import { findConsul, hasTool } from '../../e2e/tools.ts';

const consul = findConsul('1.');
const NARROW = `service "db" { policy = "write" } node_prefix "" { policy = "read" }
session_prefix "" { policy = "write" } key_prefix "app/" { policy = "read" }`;
/** Texts that misreport an unsupported operation as an empty result or an error. */
const MISREAD =
  /No changes|holds no key|Sync status unknown|No consumer|No gateway|No caller|not kept|returned an error|undefined/;

function startConsul(): Promise<LocalCluster> {
  return startCluster({
    consul,
    servers: 1,
    isSecured: true,
    settings: { performance: { raft_multiplier: 1 } },
  });
}

describe.runIf(consul && hasTool('chromium'))('in front of Consul', () => {
  const lacking = (subject: string) => `${subject}: not available with Consul`;
  let cluster: LocalCluster;
  let browser: Browser;
  const ids: Record<string, string> = {};
  const tokens: Record<string, string> = {};

  beforeAll(async () => {
    cluster = await startConsul();
    const put = (path: string, body: unknown) => cluster.call(cluster.servers[0], path, body);
    for (const [ID, Status] of [
      ['web-1', 'passing'],
      ['web-2', 'critical'],
      ['db-1', 'passing'],
    ])
      await put('agent/service/register', {
        ID,
        Name: ID.split('-')[0],
        Address: '10.0.0.1',
        Port: 80,
        Check: { TTL: '1h', Status },
      });
    const session = await put('session/create', { Name: 'cron', Node: 'server1', Behavior: 'delete' });
    await put(`kv/app/lock?acquire=${session.ID}`, 1);
    ids.POLICY = (await put('acl/policy', { Name: 'narrow', Rules: NARROW })).ID;
    ids.ROLE = (await put('acl/role', { Name: 'team' })).ID;
    const narrow = await put('acl/token', { Description: 'reader', Policies: [{ Name: 'narrow' }] });
    ids.TOKEN = narrow.AccessorID;
    Object.assign(tokens, { management: cluster.token, narrow: narrow.SecretID });
    // Until its first health check, Consul reports its server as unhealthy with 429, which the browser logs.
    await eventually(
      async () => (await cluster.call(cluster.servers[0], 'operator/autopilot/health')).Healthy,
      'a healthy server',
    );
    browser = await startBrowser();
    const size = { width: 1100, height: 700, deviceScaleFactor: 1, mobile: false };
    await browser.page.send('Emulation.setDeviceMetricsOverride', size);
  });
  afterAll(async () => {
    await browser?.close();
    await cluster?.stop();
  });

  /** Waits until the open dialog, or else the page, has loaded and contains all texts. */
  async function expectShown(name: string, ...texts: string[]): Promise<void> {
    const { page } = browser;
    const shown = await eventually(async () => {
      const text = await page.evaluate<string>(
        `(document.querySelector('dialog[open]') ?? document.querySelector('main'))?.textContent ?? ''`,
      );
      for (const each of texts) expect(text).toContain(each);
      expect(text).not.toMatch(/Loading…|Searching…/);
      return text;
    }, name);
    expect(shown, name).not.toMatch(MISREAD);
    const folder = process.env.UI_SCREENSHOTS;
    if (folder === undefined) return;
    mkdirSync(folder, { recursive: true });
    const { data } = await page.send('Page.captureScreenshot');
    writeFileSync(join(folder, `${name}.png`.replace(/[^\w.]+/g, '-')), data, 'base64');
  }

  /** Navigates as a link does, without reloading. */
  async function visit(who: string, path: string, ...texts: string[]): Promise<void> {
    const url = `/ui/dc1/${path.replace(/[A-Z]{4,}/, (name) => ids[name])}`;
    await browser.page.evaluate(`document.querySelector('dialog[open]')?.close();
        history.pushState(null, '', '${url}');
        dispatchEvent(new PopStateEvent('popstate'));
        new Promise((resolve) => requestAnimationFrame(resolve))`);
    await expectShown(`${who} ${path}`, ...texts);
  }

  async function signIn(who: string): Promise<void> {
    const { page } = browser;
    await page.open(`${cluster.firstGateway.url}/ui/dc1/nodes`);
    await page.until('the sign-in', `document.querySelector('#token, .who')`);
    await page.evaluate(`document.querySelector('.who')?.click()`);
    await page.type('#token', tokens[who]);
    await expectShown(`${who} sign-in`, 'Use token');
    await page.press('Use token');
    await page.until('the account', `!document.querySelector('#token') && document.querySelector('.who')`);
  }

  describe.each(['management', 'narrow'])('with the %s token', (who) => {
    const isNarrow = who === 'narrow';
    const service = isNarrow ? 'db' : 'web';
    const orDenied = (text: string) => (isNarrow ? 'could not be read' : text);
    beforeAll(() => signIn(who));

    test('the overview, services and nodes', async () => {
      const { Config } = await cluster.call(cluster.servers[0], 'agent/self');
      // Consul 1.8 does not report that ACLs have filtered the checks.
      const calm = Config.Version.startsWith('1.8.')
        ? 'that the token can read is critical'
        : 'No visible problems';
      await visit(
        who,
        '',
        isNarrow ? calm : 'Causes',
        orDenied('leader server1'),
        lacking('statuses'),
        'Past failures, recent changes',
        'outdated statuses: not available with Consul',
      );
      const overview = await browser.page.evaluate<string>(`document.querySelector('main').textContent`);
      expect(overview.split('not available with Consul')).toHaveLength(2);
      expect(await violations(browser.page)).toEqual([]);
      await visit(who, 'services', 'db', lacking('Removed services'));
      await visit(who, `services/${service}`, `${service}-1`, lacking('Consumers'), 'Registration warnings');
      await visit(who, 'services/none', 'No instances', lacking('Removed instances'));
      await visit(who, 'nodes', 'server1');
      await visit(who, 'nodes/server1', 'db-1', 'Sync status: not available with Consul');
    });

    test('instances and the timeline', async () => {
      for (const path of ['', '/new', '/import', '/edit/db-1/server1', '/clone/db-1/server1']) {
        await visit(who, 'nodes', 'server1');
        await visit(who, `instances${path}`, 'Not available with Consul');
      }
      expect(await violations(browser.page)).toEqual([]);
      await visit(who, 'instances/prometheus', 'consul_sd_configs');
      await visit(who, 'timeline', 'Not available with Consul');
      await visit(who, 'timeline/undo?max-index=9', 'Not available with Consul');
    });

    test('a session that holds a lock', async () => {
      await visit(who, 'sessions', 'cron', 'Locks and ages: not available with Consul');
      await browser.page.press('Release');
      await expectShown(`${who} release`, 'It may hold keys. This deletes them', 'Release and delete');
    });

    test('keys', async () => {
      await visit(who, 'kv/app/?export', 'Download 1 key');
      await visit(who, 'kv/app/?import', 'Import');
      await visit(who, 'kv/app/create', 'New key');
      await visit(who, 'kv/app/lock/edit', 'cron on server1', lacking('Previous versions'));
      if (isNarrow) return expectShown(`${who} read-only key`, 'Read-only. The token lacks key:write');
      await browser.page.press('Delete key');
      await expectShown(`${who} delete key`, 'needs a backup');
      await visit(who, 'kv/app/', lacking('Deleted keys'));
      await browser.page.press('Delete folder');
      await expectShown(`${who} delete folder`, 'needs a backup');
    });

    test('the cluster, access and the search', async () => {
      await visit(who, 'cluster', orDenied('is the leader'), lacking('gateways'), lacking('load'));
      for (const [path, text] of [
        ['', 'reader'],
        ['/tokens/TOKEN', 'narrow'],
        ['/policies', 'global-management'],
        ['/roles', 'team'],
        ['/roles/ROLE', 'No token links'],
        ['/auth-methods', 'No auth methods'],
        ['/binding-rules', 'No binding rules'],
        ['/policies/POLICY', 'Linked tokens'],
      ])
        await visit(who, `acls${path}`, orDenied(text));
      if (!isNarrow) {
        await browser.page.press('Delete');
        await expectShown(`${who} delete policy`, 'Delete the');
        for (const kind of ['tokens', 'policies', 'roles']) await visit(who, `acls/${kind}/create`, 'Cancel');
      }
      await visit(who, 'acls/explain', 'Permission checks: not available with Consul');
      await browser.page.click('button.find');
      await browser.page.type('dialog input', 'db');
      await expectShown(`${who} search`, 'service', lacking('Instance addresses'));
    });
  });

  test('keys are created, merged, imported and deleted, and a node goes into maintenance', async () => {
    const { page } = browser;
    const call = (path: string, body?: unknown) => cluster.call(cluster.servers[0], path, body);
    const stored = async (key: string) => (await cluster.fetch(cluster.servers[0], `kv/${key}?raw`)).text();
    await signIn('management');
    await visit('writer', 'kv/w/create', 'New key');
    await page.type('#name', 'k');
    await page.type('#value', 'a\nb\nc\n');
    await page.press('Create key');
    await expectShown('created key', 'ModifyIndex');
    await page.type('#value', 'A\nb\nc\n');
    await cluster.fetch(cluster.servers[0], 'kv/w/k', { method: 'PUT', body: 'a\nb\nC\n' });
    await page.press('Merge changes');
    await page.press('Save');
    await expect.poll(() => stored('w/k')).toBe('A\nb\nC\n');
    const path = join(cluster.folder, 'keys.json');
    writeFileSync(path, JSON.stringify(['w/k', 'w//odd'].map((key) => ({ key, value: btoa('1') }))));
    await visit('writer', 'kv/w/?import', 'Import');
    await page.choose('#file', path);
    await page.press('Preview');
    await page.press('Apply 2 changes');
    await page.press('Delete folder');
    expect((await call('kv/w/?recurse')).map(({ Value }) => atob(Value))).toEqual(['1', '1']);
    await page.press('Delete folder');
    await expect.poll(() => stored('w/k')).toBe('');

    const reason = async () => (await call('agent/checks'))._node_maintenance?.Notes;
    await visit('writer', 'nodes/server1', 'Start maintenance');
    await page.press('Start maintenance');
    await page.type('#reason', 'disk');
    await page.type('#for', '1h');
    await page.press('Start');
    await page.until('the refusal', `document.body.innerText.includes('would never end it')`);
    expect(await reason()).toBeUndefined();
    await page.press('Start maintenance');
    await page.type('#for', '');
    await page.press('Start');
    await expect.poll(reason).toBe('disk');
    await page.press('End maintenance');
    await expect.poll(reason).toBeUndefined();
  });

  test('a token, a policy and a role are created, and saved without undoing a concurrent change', async () => {
    const { page } = browser;
    const call = (path: string, body?: unknown) => cluster.call(cluster.servers[0], `acl/${path}`, body);
    await signIn('management');
    for (const [kind, list, theirs] of [
      ['policy', 'policies', { Rules: 'key "a" { policy = "deny" }' }],
      ['role', 'roles', { ServiceIdentities: [{ ServiceName: 'web', Datacenters: ['dc1'] }] }],
      ['token', 'tokens', { Policies: [{ ID: ids.POLICY, Name: 'narrow' }] }],
    ]) {
      await visit('management', `acls/${list}/create`, 'Cancel');
      await page.type('.acl-form label input', `new-${kind}`);
      await page.press(`Create ${kind}`);
      await page.press('Edit');
      await page.type('[name=Description]', 'mine');
      const path = `${kind}/${await page.evaluate(`location.pathname.split('/').at(-1)`)}`;
      await call(path, { ...(await call(path)), ...theirs });
      await page.press('Save');
      await page.press('Merge changes');
      await page.press('Save');
      await page.until('the end of the form', `!document.querySelector('.acl-form')`);
      expect(await call(path)).toMatchObject({ ...theirs, Description: 'mine' });
    }
  });

  test('no page threw an error', () => {
    expect(
      browser.page.consoleErrors.filter((text) => !/status of 40[034]|status of 409.*\/txn/.test(text)),
    ).toEqual([]);
  });
});
